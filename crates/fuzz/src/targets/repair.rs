//! Fuzzes the parsing of repair requests and responses, and the Merkle proofs in responses to repair by block id.

use {
    crate::{
        Target,
        fixtures::{KEYPAIR, hash, pubkey, round_trip, sign},
    },
    tandem_shred::{BlockTree, proves_parent, proves_set_root},
    tandem_types::{BlockId, Signer, UnixMillis},
    tandem_wire::{
        ping::{Ping, Pong},
        repair::{AncestorHashesResponse, BlockIdResponse, RepairRequest, RepairResponse, RequestHeader, RequestKind},
    },
};

pub static TARGET: Target = Target { name: "repair", check, seeds, heap_bytes_max: 1 << 20 };

fn check(input: &[u8]) -> bool {
    round_trip(input, RepairRequest::decode, RepairRequest::encode).is_some()
        | round_trip(input, RepairResponse::decode, RepairResponse::encode).is_some()
        | round_trip(input, AncestorHashesResponse::decode, AncestorHashesResponse::encode).is_some()
        | round_trip(input, BlockIdResponse::decode, BlockIdResponse::encode).inspect(check_proof).is_some()
}

/// Asserts that a repair response's Merkle proof verifies only for the block's real parent, FEC set count or roots.
fn check_proof(response: &BlockIdResponse) {
    let block = block();
    match response {
        BlockIdResponse::ParentFecSetCount { fec_set_count, parent, parent_id, proof } => {
            if proves_parent(block.id(), (*parent, *parent_id), *fec_set_count, proof) {
                assert_eq!(((*parent, *parent_id), *fec_set_count), (block.parent(), block.set_count()));
            }
        }
        BlockIdResponse::FecSetRoot { root, proof } => {
            for set in (0..8).filter(|set| proves_set_root(block.id(), root, *set, block.set_count(), proof)) {
                assert_eq!(*root, block.set_root(set).unwrap().0);
            }
        }
        BlockIdResponse::Ping(_) => {}
    }
}

fn block() -> BlockTree {
    BlockTree::new(&[1, 2, 3, 4].map(hash), 6, BlockId(hash(6)))
}

fn seeds() -> Vec<Vec<u8>> {
    let (tree, sender) = (block(), KEYPAIR.pubkey());
    let (slot, block, (parent, parent_id), (root, proof)) = (7, tree.id(), tree.parent(), tree.set_root(1).unwrap());
    let header = RequestHeader { sender, recipient: pubkey(2), timestamp: UnixMillis(1_700_000_000_000), nonce: 1 };
    let kinds = [
        RequestKind::WindowIndex { slot, shred_index: 3 },
        RequestKind::HighestWindowIndex { slot, shred_index: 3 },
        RequestKind::Orphan { slot },
        RequestKind::AncestorHashes { slot },
        RequestKind::ParentAndFecSetCount { slot, block },
        RequestKind::FecSetRoot { slot, block, fec_set_index: 32 },
        RequestKind::WindowIndexForBlockId { slot, shred_index: 3, block },
    ];
    let ping = Ping::signed(sender, [1; 8], |message| sign(message));
    let mut seeds = kinds.map(|kind| RepairRequest::ask(header, kind, |message| sign(message)).encode()).to_vec();
    seeds.extend([
        RepairRequest::Pong(Pong::answering(&ping, sender, |message| sign(message))).encode(),
        RepairResponse::Ping(ping).encode(),
        AncestorHashesResponse::Hashes(vec![(6, hash(6)), (5, hash(5))]).encode(),
        BlockIdResponse::ParentFecSetCount { fec_set_count: 4, parent, parent_id, proof: tree.parent_proof() }.encode(),
        BlockIdResponse::FecSetRoot { root, proof }.encode(),
    ]);
    seeds
}
