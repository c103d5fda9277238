//! Fuzzes the parsing of responses from Jito's block engine, from BAM nodes, and from the registry of BAM nodes.

use {
    super::entries::check_transaction,
    crate::{
        Target,
        fixtures::{hash, pubkey, round_trip, transfer},
    },
    prost::Message,
    tandem_block_engine::{
        EngineUrl, bam,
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
    let down = decode::<bam::messages::DownEnvelope>(input).map(check_batches);
    packets.is_some()
        | down.is_some()
        | decode::<bam::messages::ConfigResponse>(input).is_some()
        | str::from_utf8(input).is_ok_and(|document| bam::parse_registry(document).is_ok())
        | bundles.is_some()
        | endpoints.is_some()
        | decode::<ChallengeResponse>(input).is_some()
        | decode::<TokensResponse>(input).is_some()
        | decode::<BuilderFeeResponse>(input).is_some()
}

/// Asserts that each transaction batch from a BAM node gets exactly one result, however malformed it is.
fn check_batches(envelope: bam::messages::DownEnvelope) {
    let Some(bam::messages::Down::Batches(list)) = envelope.v0.and_then(|body| body.message) else { return };
    let (results, mut sent) = tokio::sync::mpsc::channel(2);
    for batch in list.batches {
        let (seq_id, batch) = (batch.seq_id, bam::Batch::new(batch, results.clone()));
        assert!(batch.packets.iter().all(|packets| packets.len() == 1 || (batch.is_atomic && packets.len() <= 5)));
        drop(batch);
        assert!(sent.try_recv().is_ok_and(|result| result.seq_id == seq_id) && sent.is_empty());
    }
}

fn decode<M: Message + Default>(input: &[u8]) -> Option<M> {
    round_trip(input, |bytes| M::decode(bytes).map(|message| message.encode_to_vec()), Vec::clone)?;
    M::decode(input).ok()
}

fn check_packet(packet: &Packet) {
    wincode::deserialize_exact(&packet.data).iter().for_each(check_transaction);
}

/// Asserts that a block engine URL that was parsed and printed can be parsed again, and then prints the same.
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
    let packet = bam::messages::Packet { data: packets[0].data.clone(), meta: None };
    let batches = vec![bam::messages::Batch { seq_id: 1, max_schedule_slot: 9, packets: vec![packet] }];
    let message = Some(bam::messages::Down::Batches(bam::messages::Batches { batches }));
    vec![
        bam::messages::DownEnvelope { v0: Some(bam::messages::DownBody { message }) }.encode_to_vec(),
        br#"{"nodes":[{"ip":"203.0.113.1","grpc_port":50056,"region":"fra"}]}"#.to_vec(),
        ChallengeResponse { challenge: "challenge".into() }.encode_to_vec(),
        TokensResponse { access_token: token.clone(), refresh_token: token }.encode_to_vec(),
        EndpointsResponse { global, regions }.encode_to_vec(),
        BuilderFeeResponse { pubkey: pubkey(2).to_string(), commission: 5 }.encode_to_vec(),
        PacketsResponse { batch: Some(PacketBatch { packets: packets.clone() }) }.encode_to_vec(),
        BundlesResponse { bundles: vec![BundleUuid { bundle: Some(Bundle { packets }) }] }.encode_to_vec(),
    ]
}
