//! Fuzzes shred parsing, and the recovery of an FEC set into which a malicious leader has put one arbitrary shred.
//!
//! An input has a 64-bit mask of the shreds that arrive, the position of the arbitrary shred, and that shred.

use {
    crate::{
        Target,
        fixtures::{hash, noise, repository_file, round_trip, sign, take},
    },
    sha2::{Digest, Sha256},
    std::{convert::Infallible, sync::LazyLock},
    tandem_shred::{Cursor, Deshredder, Shred, Shredder, check_and_recover, erasure, peek, recover},
    tandem_types::BlockId,
};

pub static TARGET: Target = Target { name: "shreds", check, seeds, heap_bytes_max: 2 << 20 };

/// The payloads of a valid FEC set, data shreds first.
static FEC_SET: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let (shredder, cursor) = (Shredder::new(7, 6, 1, 0).unwrap(), Cursor::start(BlockId(hash(6))));
    let set =
        shredder.make(|root| Ok::<_, Infallible>(sign(root.as_ref())), cursor, &noise(&[], 3_000), false).unwrap();
    set.data.iter().chain(&set.code).map(|shred| shred.payload().to_vec()).collect()
});

fn check(mut input: &[u8]) -> bool {
    let (arrived, [position]) = (u64::from_le_bytes(take(&mut input)), take(&mut input));
    let shred = round_trip(input, Shred::parse_slice, |shred| shred.payload().to_vec());
    if let Some(shred) = &shred {
        assert_eq!(peek(input).as_ref(), Some(shred.header()));
        assert!(input.starts_with(shred.payload()) && !shred.conflicts_with(shred));
        assert!(shred.parent_slot().is_none_or(|parent| parent <= shred.slot()));
        if let Ok(Some(component)) = Deshredder::starting_at(shred.index()).push(shred) {
            assert_eq!(component.bytes, shred.data());
        }
    }
    shred.is_some()
        & (arrived.count_ones() < 31 || check_recovery(&set_with(usize::from(position % 64), input), arrived))
}

/// Asserts that erasure recovery from the shreds in the bit mask `arrived` fails, or yields only valid shreds of `set`.
fn check_recovery(set: &[Vec<u8>], arrived: u64) -> bool {
    let present = (0..64).filter(|index| arrived >> index & 1 == 1);
    let present = Vec::from_iter(present.filter_map(|index| Shred::parse_slice(&set[index]).ok()));
    let results = [recover(&present), check_and_recover(&present)];
    for shred in results.iter().flatten().flatten() {
        assert!(set.iter().any(|made| made[SIGNATURE_BYTES..] == shred.payload()[SIGNATURE_BYTES..]));
        assert_eq!(Shred::parse_slice(shred.payload()).as_ref(), Ok(shred));
    }
    results.iter().all(Result::is_ok)
}

/// Replaces one shred of the FEC set, and computes the erasure code and the Merkle proofs again.
fn set_with(position: usize, payload: &[u8]) -> Vec<Vec<u8>> {
    let mut set = FEC_SET.clone();
    let length = payload.len().min(set[position].len());
    set[position][..length].copy_from_slice(&payload[..length]);
    if position < 32 {
        let (data, code) = set.split_at_mut(32);
        let data = Vec::from_iter(data.iter().map(|shred| &shred[SIGNATURE_BYTES..][..SHARD_BYTES]));
        let mut code = Vec::from_iter(code.iter_mut().map(|shred| &mut shred[CODE_HEADER_BYTES..][..SHARD_BYTES]));
        erasure::encode(&data, &mut code);
    }
    let node =
        |prefix: &[u8], bytes: &[u8]| Sha256::new_with_prefix(prefix).chain_update(bytes).finalize()[..20].to_vec();
    set.iter_mut().for_each(|shred| shred.truncate(shred.len() - PROOF_BYTES));
    let mut level =
        Vec::from_iter(set.iter().map(|shred| node(b"\0SOLANA_MERKLE_SHREDS_LEAF", &shred[SIGNATURE_BYTES..])));
    for height in 0..6 {
        set.iter_mut().enumerate().for_each(|(index, shred)| shred.extend(&level[(index >> height) ^ 1]));
        level = level.chunks(2).map(|pair| node(b"\x01SOLANA_MERKLE_SHREDS_NODE", &pair.concat())).collect();
    }
    set
}

fn seeds() -> Vec<Vec<u8>> {
    let seed = |arrived: u64, position: u8, payload: &[u8]| [&arrived.to_le_bytes()[..], &[position], payload].concat();
    let captured = ["data", "code", "data-resigned", "code-resigned"]
        .map(|name| seed(0, 0, &repository_file(&format!("crates/fuzz/testdata/shred-{name}.bin"))));
    let in_set = [0, 3, 31, 32].map(|position| seed(0x5555_5555_5555_5555, position, &FEC_SET[usize::from(position)]));
    [captured, in_set].concat()
}

const SIGNATURE_BYTES: usize = 64;
const CODE_HEADER_BYTES: usize = 89;
const SHARD_BYTES: usize = 987;
const PROOF_BYTES: usize = 6 * 20;
