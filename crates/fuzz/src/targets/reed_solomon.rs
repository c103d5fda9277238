//! Compares our Reed-Solomon code with the library that agave uses.
//!
//! An input has a 64-bit mask of the shards that arrive, the size of a shard, and the start of the data.

use {
    crate::{
        Target,
        fixtures::{noise, take},
    },
    reed_solomon_erasure::galois_8::ReedSolomon,
    std::sync::LazyLock,
    tandem_shred::{CODE_PAYLOAD_BYTES, erasure},
};

pub static TARGET: Target = Target { name: "reed_solomon", check, seeds, heap_bytes_max: 4 << 20 };

static LIBRARY: LazyLock<ReedSolomon> = LazyLock::new(|| ReedSolomon::new(32, 32).unwrap());

fn check(mut input: &[u8]) -> bool {
    let arrived = u64::from_le_bytes(take(&mut input));
    let size = (usize::from(u16::from_le_bytes(take(&mut input))) % CODE_PAYLOAD_BYTES).max(1);
    let mut expected = [input, &noise(input, 64 * size)].concat();
    expected.truncate(64 * size);
    let mut ours = expected.clone();
    LIBRARY.encode(Vec::from_iter(expected.chunks_mut(size))).unwrap();
    let (data, code) = ours.split_at_mut(32 * size);
    erasure::encode(&Vec::from_iter(data.chunks(size)), &mut Vec::from_iter(code.chunks_mut(size)));
    assert!(ours == expected, "the coding shards differ");

    let mut shards = Vec::from_iter(ours.chunks_mut(size).zip((0..64).map(|index| arrived >> index & 1 == 1)));
    shards.iter_mut().filter(|(_, is_present)| !is_present).for_each(|(shard, _)| shard.fill(0xa5));
    let is_recovered = erasure::reconstruct(&mut shards);
    assert_eq!(is_recovered, arrived.count_ones() >= 32);
    assert!(!is_recovered || ours == expected, "the recovered shards differ");
    is_recovered
}

fn seeds() -> Vec<Vec<u8>> {
    let cases = [(u64::MAX << 32, 987_u16), (u64::MAX >> 32, 923), (0x5555_5555_5555_5555, 65), (!0x1_0000_0101, 31)];
    cases.map(|(arrived, size)| [&arrived.to_le_bytes()[..], &size.to_le_bytes(), b"data"].concat()).to_vec()
}
