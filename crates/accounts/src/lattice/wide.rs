//! Computes 2 KiB of BLAKE3 output with AVX2, eight output blocks at a time.
//!
//! A long output repeats the last compression with a rising counter (section 2.6 of the BLAKE3 paper). Without AVX-512
//! the `blake3` crate computes these blocks one by one, which costs nearly half of a snapshot load.

mod batch;

pub(crate) use batch::Batch;

use {
    super::LtHash,
    blake3::{
        CHUNK_LEN, Hasher,
        hazmat::{HasherExt, left_subtree_len},
    },
    std::arch::x86_64::{
        __m256i, _mm256_add_epi32, _mm256_or_si256, _mm256_permute2x128_si256, _mm256_set1_epi32, _mm256_setr_epi32,
        _mm256_slli_epi32, _mm256_srli_epi32, _mm256_storeu_si256, _mm256_unpackhi_epi32, _mm256_unpackhi_epi64,
        _mm256_unpacklo_epi32, _mm256_unpacklo_epi64, _mm256_xor_si256,
    },
};

macro_rules! round {
    ($state:ident, $block:ident, $order:expr) => {
        mix!($state, $block, $order, COLUMNS, 0, 16, 12);
        mix!($state, $block, $order, COLUMNS, 1, 8, 7);
        mix!($state, $block, $order, DIAGONALS, 8, 16, 12);
        mix!($state, $block, $order, DIAGONALS, 9, 8, 7);
    };
}

/// Applies half of BLAKE3's function G to four columns or diagonals, which are independent of each other.
macro_rules! mix {
    ($state:ident, $block:ident, $order:expr, $words:ident, $first:literal, $turn_d:literal, $turn_b:literal) => {
        let [a, b, c, d] = $words;
        for at in 0..4 {
            let word = $block(usize::from($order[$first + 2 * at]));
            $state[a[at]] = _mm256_add_epi32(_mm256_add_epi32($state[a[at]], $state[b[at]]), word);
        }
        for at in 0..4 {
            $state[d[at]] = rotate_right!(_mm256_xor_si256($state[d[at]], $state[a[at]]), $turn_d);
        }
        for at in 0..4 {
            $state[c[at]] = _mm256_add_epi32($state[c[at]], $state[d[at]]);
        }
        for at in 0..4 {
            $state[b[at]] = rotate_right!(_mm256_xor_si256($state[b[at]], $state[c[at]]), $turn_b);
        }
    };
}

macro_rules! rotate_right {
    ($words:expr, $bits:literal) => {{
        let words = $words;
        _mm256_or_si256(_mm256_srli_epi32::<$bits>(words), _mm256_slli_epi32::<{ 32 - $bits }>(words))
    }};
}

/// Returns the lattice hash of the concatenated parts, or `None` if AVX2 is disabled or not faster on this CPU.
pub(super) fn hash(parts: [&[u8]; 3]) -> Option<LtHash> {
    // SAFETY: `is_faster` has checked that the processor has AVX2.
    is_faster().then(|| unsafe { hash_eight_wide(parts) })
}

fn is_faster() -> bool {
    !tandem_types::is_portable_crypto() && is_x86_feature_detected!("avx2") && !is_x86_feature_detected!("avx512vl")
}

#[target_feature(enable = "avx2")]
fn hash_eight_wide(parts: [&[u8]; 3]) -> LtHash {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if length > CHUNK_LEN {
        return output(&IV.map(|word| splat(word)), &words(&root_block(parts, length)), BLOCK_BYTES, PARENT);
    }
    let mut chunk = [0; CHUNK_LEN];
    let mut free = &mut chunk[..];
    for part in parts {
        let (here, rest) = free.split_at_mut(part.len());
        here.copy_from_slice(part);
        free = rest;
    }
    // The last block is empty only if the whole message is.
    let last = length.saturating_sub(1) / BLOCK_BYTES;
    let blocks = chunk.as_chunks::<BLOCK_BYTES>().0;
    let mut chained = IV.map(|word| splat(word));
    let mut flags = CHUNK_START;
    for block in &blocks[..last] {
        let words = words(block);
        let state = compress(&chained, |at| splat(words[at]), splat(0), splat(BLOCK_BYTES as u32), flags);
        chained.copy_from_slice(&state[..8]);
        flags = 0;
    }
    output(&chained, &words(&blocks[last]), length - last * BLOCK_BYTES, flags | CHUNK_END)
}

/// Returns the input of BLAKE3's root node for a message of over 1 KiB: the hashes of its two subtrees.
fn root_block(parts: [&[u8]; 3], length: usize) -> [u8; BLOCK_BYTES] {
    let middle = left_subtree_len(length as u64);
    let (mut left, mut right) = (Hasher::new(), Hasher::new());
    right.set_input_offset(middle);
    for part in parts {
        let room = (middle - left.count()).min(part.len() as u64) as usize;
        left.update(&part[..room]);
        right.update(&part[room..]);
    }
    let mut block = [0; BLOCK_BYTES];
    block[..32].copy_from_slice(&left.finalize_non_root());
    block[32..].copy_from_slice(&right.finalize_non_root());
    block
}

fn words(block: &[u8; BLOCK_BYTES]) -> [u32; 16] {
    std::array::from_fn(|at| u32::from_le_bytes(block.as_chunks::<4>().0[at]))
}

/// Computes all 2 KiB of output from the last block of BLAKE3's root node.
#[target_feature(enable = "avx2")]
fn output(chained: &[__m256i; 8], block: &[u32; 16], block_bytes: usize, flags: u32) -> LtHash {
    let mut hash = LtHash::identity();
    let mut counters = _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7);
    for eight_blocks in hash.0.as_chunks_mut::<{ 8 * 32 }>().0 {
        let state = compress(chained, |at| splat(block[at]), counters, splat(block_bytes as u32), flags | ROOT);
        for (half, lanes) in state.as_chunks::<8>().0.iter().enumerate() {
            for (row, block) in transpose(*lanes).into_iter().zip(eight_blocks.as_chunks_mut::<32>().0) {
                store(row, &mut block.as_chunks_mut::<16>().0[half]);
            }
        }
        counters = _mm256_add_epi32(counters, splat(8));
    }
    hash
}

/// Runs one BLAKE3 compression (section 2.2 of its paper) in each of eight SIMD lanes. `block` yields message words.
#[target_feature(enable = "avx2")]
#[inline]
fn compress(
    chained: &[__m256i; 8],
    block: impl Fn(usize) -> __m256i,
    counters: __m256i,
    block_bytes: __m256i,
    flags: u32,
) -> [__m256i; 16] {
    let mut state = [splat(0); 16];
    state[..8].copy_from_slice(chained);
    for (word, iv) in state[8..12].iter_mut().zip(IV) {
        *word = splat(iv);
    }
    state[12] = counters;
    state[14] = block_bytes;
    state[15] = splat(flags);
    // Macros unroll the rounds. With loops or calls the state leaves the registers, which is three times slower.
    round!(state, block, &ORDER[0]);
    round!(state, block, &ORDER[1]);
    round!(state, block, &ORDER[2]);
    round!(state, block, &ORDER[3]);
    round!(state, block, &ORDER[4]);
    round!(state, block, &ORDER[5]);
    round!(state, block, &ORDER[6]);
    for at in 0..8 {
        state[at] = _mm256_xor_si256(state[at], state[at + 8]);
        state[at + 8] = _mm256_xor_si256(state[at + 8], chained[at]);
    }
    state
}

/// Transposes an 8 x 8 matrix of words, so that row `n` of the result holds lane `n` of each input.
#[target_feature(enable = "avx2")]
#[inline]
fn transpose(from: [__m256i; 8]) -> [__m256i; 8] {
    let mut pairs = from;
    for at in [0, 2, 4, 6] {
        pairs[at] = _mm256_unpacklo_epi32(from[at], from[at + 1]);
        pairs[at + 1] = _mm256_unpackhi_epi32(from[at], from[at + 1]);
    }
    let mut fours = pairs;
    for (at, to) in [(0, 0), (1, 2), (4, 4), (5, 6)] {
        fours[to] = _mm256_unpacklo_epi64(pairs[at], pairs[at + 2]);
        fours[to + 1] = _mm256_unpackhi_epi64(pairs[at], pairs[at + 2]);
    }
    let mut rows = fours;
    for at in 0..4 {
        rows[at] = _mm256_permute2x128_si256::<0x20>(fours[at], fours[at + 4]);
        rows[at + 4] = _mm256_permute2x128_si256::<0x31>(fours[at], fours[at + 4]);
    }
    rows
}

#[target_feature(enable = "avx2")]
#[inline]
fn splat(word: u32) -> __m256i {
    _mm256_set1_epi32(word.cast_signed())
}

#[target_feature(enable = "avx2")]
#[inline]
fn store(row: __m256i, counters: &mut [u16; 16]) {
    // SAFETY: `counters` has as many bytes as `row`, and this store needs no alignment.
    unsafe { _mm256_storeu_si256(counters.as_mut_ptr().cast(), row) }
}

const BLOCK_BYTES: usize = 64;

// These constants are from section 2.2 of the BLAKE3 paper.
const CHUNK_START: u32 = 1 << 0;
const CHUNK_END: u32 = 1 << 1;
const PARENT: u32 = 1 << 2;
const ROOT: u32 = 1 << 3;
const IV: [u32; 8] =
    [0x6A09_E667, 0xBB67_AE85, 0x3C6E_F372, 0xA54F_F53A, 0x510E_527F, 0x9B05_688C, 0x1F83_D9AB, 0x5BE0_CD19];
/// The state indexes of the words a, b, c and d for each of BLAKE3's four columns.
const COLUMNS: [[usize; 4]; 4] = [[0, 1, 2, 3], [4, 5, 6, 7], [8, 9, 10, 11], [12, 13, 14, 15]];
const DIAGONALS: [[usize; 4]; 4] = [[0, 1, 2, 3], [5, 6, 7, 4], [10, 11, 8, 9], [15, 12, 13, 14]];
/// The order in which each BLAKE3 round reads the message words.
const ORDER: [[u8; 16]; 7] = {
    let permutation = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];
    let mut order = [[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]; 7];
    let mut round = 1;
    while round < 7 {
        let mut at = 0;
        while at < 16 {
            order[round][at] = order[round - 1][permutation[at]];
            at += 1;
        }
        round += 1;
    }
    order
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_portable_switch_turns_this_backend_off_and_changes_no_hash() {
        let parts: [&[u8]; 3] = [b"lamports", b"data", b"owner"];
        let before = LtHash::of(parts);
        tandem_types::use_portable_crypto();
        assert_eq!(hash(parts), None);
        assert_eq!(LtHash::of(parts), before);
    }

    #[test]
    fn simd_backend_needs_avx2_matches_blake3_at_every_length_and_split() {
        assert!(is_x86_feature_detected!("avx2"), "this processor lacks the instructions");
        let message: Vec<u8> = (0..70_000_u64).map(|at| (at * at / 251) as u8).collect();
        for length in (0..=2 * CHUNK_LEN + 1).chain([3 * CHUNK_LEN, 4 * CHUNK_LEN + 64, 16_384, 65_537, 70_000]) {
            let message = &message[..length];
            let expected = LtHash::from_output(Hasher::new().update(message).finalize_xof());
            for (first, second) in [(0, 0), (length.min(8), length), (length / 3, length / 2), (length, length)] {
                let parts = [&message[..first], &message[first..second], &message[second..]];
                // SAFETY: the processor has AVX2, as checked above.
                let hash = unsafe { hash_eight_wide(parts) };
                assert!(hash == expected, "{length} bytes, cut at {first} and {second}");
            }
        }
    }
}
