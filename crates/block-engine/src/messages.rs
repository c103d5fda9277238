//! The protobuf messages and method paths that a validator uses. Fields that it does not believe are left out.
#![allow(missing_docs, reason = "the names are those of the protocol")]

use prost::Message;

/// Asks for a text to sign.
pub const GENERATE_CHALLENGE: &str = "/auth.AuthService/GenerateAuthChallenge";
/// Exchanges the signed text for tokens.
pub const GENERATE_TOKENS: &str = "/auth.AuthService/GenerateAuthTokens";
/// Exchanges the refresh token for a new access token.
pub const REFRESH_TOKEN: &str = "/auth.AuthService/RefreshAccessToken";
/// Lists the engine's regions. It needs no token.
pub const GET_ENDPOINTS: &str = "/block_engine.BlockEngineValidator/GetBlockEngineEndpoints";
/// Returns the builder's account and percent.
pub const GET_BUILDER_FEE: &str = "/block_engine.BlockEngineValidator/GetBlockBuilderFeeInfo";
/// Streams ordinary transactions.
pub const SUBSCRIBE_PACKETS: &str = "/block_engine.BlockEngineValidator/SubscribePackets";
/// Streams bundles.
pub const SUBSCRIBE_BUNDLES: &str = "/block_engine.BlockEngineValidator/SubscribeBundles";

/// The value of `ChallengeRequest::role` for a validator.
pub const VALIDATOR_ROLE: i32 = 2;

#[derive(Clone, Message)]
pub struct ChallengeRequest {
    #[prost(int32, tag = "1")]
    pub role: i32,
    #[prost(bytes = "vec", tag = "2")]
    pub pubkey: Vec<u8>,
}

#[derive(Clone, Message)]
pub struct ChallengeResponse {
    #[prost(string, tag = "1")]
    pub challenge: String,
}

#[derive(Clone, Message)]
pub struct TokensRequest {
    /// Holds the whole signed text, which begins with the identity.
    #[prost(string, tag = "1")]
    pub challenge: String,
    #[prost(bytes = "vec", tag = "2")]
    pub client_pubkey: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub signed_challenge: Vec<u8>,
}

/// Answers a login. The answer to a refresh has the same form, without the refresh token.
#[derive(Clone, Message)]
pub struct TokensResponse {
    #[prost(message, optional, tag = "1")]
    pub access_token: Option<Token>,
    #[prost(message, optional, tag = "2")]
    pub refresh_token: Option<Token>,
}

#[derive(Clone, Message)]
pub struct RefreshRequest {
    #[prost(string, tag = "1")]
    pub refresh_token: String,
}

#[derive(Clone, Message)]
pub struct Token {
    #[prost(string, tag = "1")]
    pub value: String,
    #[prost(message, optional, tag = "2")]
    pub expires_at_utc: Option<Timestamp>,
}

#[derive(Clone, Message)]
pub struct Timestamp {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
}

#[derive(Clone, Message)]
pub struct EndpointsResponse {
    #[prost(message, optional, tag = "1")]
    pub global: Option<Endpoint>,
    #[prost(message, repeated, tag = "2")]
    pub regions: Vec<Endpoint>,
}

#[derive(Clone, Message)]
pub struct Endpoint {
    #[prost(string, tag = "1")]
    pub url: String,
    #[prost(string, tag = "2")]
    pub shred_receiver: String,
}

#[derive(Clone, Message)]
pub struct BuilderFeeResponse {
    #[prost(string, tag = "1")]
    pub pubkey: String,
    #[prost(uint64, tag = "2")]
    pub commission: u64,
}

#[derive(Clone, Message)]
pub struct PacketsResponse {
    #[prost(message, optional, tag = "2")]
    pub batch: Option<PacketBatch>,
}

#[derive(Clone, Message)]
pub struct PacketBatch {
    #[prost(message, repeated, tag = "1")]
    pub packets: Vec<Packet>,
}

#[derive(Clone, Message)]
pub struct BundlesResponse {
    #[prost(message, repeated, tag = "1")]
    pub bundles: Vec<BundleUuid>,
}

#[derive(Clone, Message)]
pub struct BundleUuid {
    #[prost(message, optional, tag = "1")]
    pub bundle: Option<Bundle>,
}

#[derive(Clone, Message)]
pub struct Bundle {
    #[prost(message, repeated, tag = "3")]
    pub packets: Vec<Packet>,
}

/// Holds one transaction, as it would come over QUIC.
#[derive(Clone, Message)]
pub struct Packet {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}
