//! The block engine's protobuf messages and gRPC method paths. Fields that the validator does not trust are omitted.
#![allow(missing_docs, reason = "the names are those of the protocol")]

use prost::Message;

/// The gRPC method that returns the challenge that a validator signs to log in.
pub const GENERATE_CHALLENGE: &str = "/auth.AuthService/GenerateAuthChallenge";
/// The gRPC method that exchanges a signed challenge for an access token and a refresh token.
pub const GENERATE_TOKENS: &str = "/auth.AuthService/GenerateAuthTokens";
pub const REFRESH_TOKEN: &str = "/auth.AuthService/RefreshAccessToken";
/// The gRPC method that lists the block engine's regions. It needs no access token.
pub const GET_ENDPOINTS: &str = "/block_engine.BlockEngineValidator/GetBlockEngineEndpoints";
/// The gRPC method that returns the block builder's account and its percentage of the tips.
pub const GET_BUILDER_FEE: &str = "/block_engine.BlockEngineValidator/GetBlockBuilderFeeInfo";
/// The gRPC method that streams transactions that are not in bundles.
pub const SUBSCRIBE_PACKETS: &str = "/block_engine.BlockEngineValidator/SubscribePackets";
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
    /// The whole signed login text: the validator identity followed by the server's challenge.
    #[prost(string, tag = "1")]
    pub challenge: String,
    #[prost(bytes = "vec", tag = "2")]
    pub client_pubkey: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub signed_challenge: Vec<u8>,
}

/// The block engine's reply to a login. The reply to a token refresh is the same, without the refresh token.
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

/// One serialized transaction, as it would arrive over QUIC.
#[derive(Clone, Message)]
pub struct Packet {
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}
