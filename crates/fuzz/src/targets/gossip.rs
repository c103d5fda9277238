//! Fuzzes the parsing of gossip packets with their CRDS values, and of the IP echo messages on the gossip port.

use {
    crate::{
        Target,
        fixtures::{KEYPAIR, hash, pubkey, repository_file, round_trip, sign},
    },
    std::{collections::BTreeMap, sync::Arc},
    tandem_types::{Signer, UnixMillis},
    tandem_wire::{
        crds::{CrdsData, CrdsValue, SnapshotHashes},
        duplicate_shred::DuplicateProof,
        epoch_slots::SLOTS_MAX,
        gossip::{Protocol, PruneData},
        ip_echo::{Request, Response},
    },
};

/// The fuzz target for gossip. Its heap limit allows for the SDK preallocating 65,535 items per list in a transaction.
pub static TARGET: Target = Target { name: "gossip", check, seeds, heap_bytes_max: 8 << 20 };

fn check(input: &[u8]) -> bool {
    if let Some(Ok(request)) = input.first_chunk().map(Request::decode) {
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    round_trip(input, Response::decode, |response| response.encode().to_vec());
    let Some(message) = round_trip(input, Protocol::decode, Protocol::encode) else { return false };
    match message {
        Protocol::PullRequest(filter, caller) => {
            // The node looks up its own values in the peer's Bloom filter.
            std::hint::black_box(filter.bloom.contains(caller.hash()));
            let prefix = tandem_wire::bloom::hash_prefix(caller.hash());
            assert_eq!(filter.covers(caller.hash()), filter.prefix_range().contains(&prefix));
            check_value(&caller);
        }
        Protocol::PullResponse(_, values) | Protocol::PushMessage(_, values) => {
            values.iter().for_each(|value| check_value(value));
        }
        Protocol::PruneMessage(_) | Protocol::PingMessage(_) | Protocol::PongMessage(_) => {}
    }
    true
}

fn check_value(value: &CrdsValue) {
    assert_eq!(CrdsData::decode(&value.data().encode()).as_ref(), Ok(value.data()));
    match value.data() {
        CrdsData::ContactInfo(contact) => {
            let mut filtered = contact.clone();
            filtered.keep_sockets(|address| address.port() % 2 == 0);
            assert!(filtered.sockets().all(|kept| contact.sockets().any(|socket| socket == kept)));
        }
        CrdsData::EpochSlots(_, slots) => {
            for set in &slots.sets {
                assert!(set.slots(0).iter().all(|slot| slot - set.first_slot() < SLOTS_MAX));
            }
        }
        CrdsData::DuplicateShred(_, part) => {
            let chunks = BTreeMap::from([(part.chunk_index, part.chunk.clone())]);
            if let Ok(proof) = DuplicateProof::join(part.num_chunks, &chunks) {
                assert!(proof.shred1.len() + proof.shred2.len() < part.chunk.len());
            }
        }
        CrdsData::Vote(_, vote) => assert_eq!(vote.slot(), vote.parsed.last_slot()),
        CrdsData::LowestSlot(_)
        | CrdsData::SnapshotHashes(_)
        | CrdsData::RestartLastVotedForkSlots(_)
        | CrdsData::RestartHeaviestFork(_) => {}
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let captured = ["ping", "pong", "pull_request", "pull_response-lowestslot", "push-epochslots", "push-vote"];
    let mut seeds =
        captured.map(|name| repository_file(&format!("crates/wire/testdata/agave-4.4.0/{name}.bin"))).to_vec();
    let (from, wallclock) = (KEYPAIR.pubkey(), UnixMillis(1_700_000_000_000));
    let proof = DuplicateProof { shred1: vec![1; 90], shred2: vec![2; 90] };
    let values = [
        CrdsData::DuplicateShred(0, proof.chunks(from, wallclock, 7).remove(0)),
        CrdsData::SnapshotHashes(SnapshotHashes {
            from,
            full: (5, hash(1)),
            incremental: vec![(9, hash(2))],
            wallclock,
        }),
    ];
    let values = values.map(|data| Arc::new(CrdsValue::signed(data, |message| sign(message))));
    let prune = PruneData::signed(from, vec![pubkey(2)], pubkey(3), wallclock, |message| sign(message));
    seeds.extend([Protocol::PushMessage(from, values.to_vec()).encode(), Protocol::PruneMessage(prune).encode()]);
    seeds
}
