//! The block engine's protobuf responses, with the URLs and transactions in them.

use {
    super::entries::check_transaction,
    crate::{
        Target,
        fixtures::{hash, pubkey, round_trip, transfer},
    },
    prost::Message,
    tandem_block_engine::{
        EngineUrl,
        messages::{
            BuilderFeeResponse, Bundle, BundleUuid, BundlesResponse, ChallengeResponse, Endpoint, EndpointsResponse,
            Packet, PacketBatch, PacketsResponse, Timestamp, Token, TokensResponse,
        },
    },
};

pub static TARGET: Target = Target { name: "block_engine", check, seeds, heap_bytes_max: 8 << 20 };

fn check(input: &[u8]) -> bool {
    let packets = decode::<PacketsResponse>(input).inspect(|response| {
        response.batch.iter().flat_map(|batch| &batch.packets).for_each(check_packet);
    });
    let bundles = decode::<BundlesResponse>(input).inspect(|response| {
        response
            .bundles
            .iter()
            .flat_map(|named| &named.bundle)
            .flat_map(|bundle| &bundle.packets)
            .for_each(check_packet);
    });
    let endpoints = decode::<EndpointsResponse>(input).inspect(|response| {
        response.global.iter().chain(&response.regions).for_each(check_url);
    });
    packets.is_some()
        | bundles.is_some()
        | endpoints.is_some()
        | decode::<ChallengeResponse>(input).is_some()
        | decode::<TokensResponse>(input).is_some()
        | decode::<BuilderFeeResponse>(input).is_some()
}

fn decode<M: Message + Default>(input: &[u8]) -> Option<M> {
    round_trip(input, |bytes| M::decode(bytes).map(|message| message.encode_to_vec()), Vec::clone)?;
    M::decode(input).ok()
}

fn check_packet(packet: &Packet) {
    wincode::deserialize_exact(&packet.data).iter().for_each(check_transaction);
}

/// Asserts that the URL that the node shows to the operator is valid and means the same engine.
fn check_url(endpoint: &Endpoint) {
    let shown = |text: &str| text.parse::<EngineUrl>().map(|url| url.to_string());
    if let Ok(url) = shown(&endpoint.url) {
        assert_eq!(shown(&url), Ok(url), "{:?}", endpoint.url);
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let packets = vec![Packet { data: wincode::serialize(&transfer(1, hash(1))).unwrap() }; 2];
    let token = Some(Token { value: "token".into(), expires_at_utc: Some(Timestamp { seconds: 1_700_000_000 }) });
    let endpoint = |url: &str| Endpoint { url: url.into(), shred_receiver: "127.0.0.1:1002".into() };
    let (global, regions) = (Some(endpoint("https://engine.example")), vec![endpoint("http://user@[::1]:1003/a")]);
    vec![
        ChallengeResponse { challenge: "challenge".into() }.encode_to_vec(),
        TokensResponse { access_token: token.clone(), refresh_token: token }.encode_to_vec(),
        EndpointsResponse { global, regions }.encode_to_vec(),
        BuilderFeeResponse { pubkey: pubkey(2).to_string(), commission: 5 }.encode_to_vec(),
        PacketsResponse { batch: Some(PacketBatch { packets: packets.clone() }) }.encode_to_vec(),
        BundlesResponse { bundles: vec![BundleUuid { bundle: Some(Bundle { packets }) }] }.encode_to_vec(),
    ]
}
