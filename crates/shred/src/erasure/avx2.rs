//! Multiplies 32 erasure shards by a matrix over GF(2^8) with AVX2, for Reed-Solomon recovery.
//!
//! The Reed-Solomon library splits a shard's bytes into nibbles and writes a partial sum to memory for every matrix
//! element. This code is faster because it splits each shard once and keeps the sums in registers.

use {
    super::{BLOCK_BYTES, HALF, Rows},
    reed_solomon_erasure::galois_8::{MUL_TABLE_HIGH, MUL_TABLE_LOW},
    std::{arch::x86_64::*, mem::transmute},
};

/// Multiplies 32 shards by `matrix` like `Rows::multiply_portably`. Returns `None` if the processor lacks AVX2.
pub(super) fn multiply(rows: &Rows, matrix: &[[u8; HALF]]) -> Option<Vec<u8>> {
    // SAFETY: the processor has AVX2.
    is_x86_feature_detected!("avx2").then(|| unsafe { multiply_blocks(rows, matrix) })
}

#[target_feature(enable = "avx2")]
fn multiply_blocks(rows: &Rows, matrix: &[[u8; HALF]]) -> Vec<u8> {
    let (mut products, mask) = (vec![0; matrix.len() * rows.stride], _mm256_set1_epi8(15));
    // The nibbles of one block of all shards take 16 KiB, and so stay in the first cache.
    let mut nibbles = [[[_mm256_setzero_si256(); 2]; VECTORS]; HALF];
    for start in (0..rows.stride).step_by(BLOCK_BYTES) {
        for (nibbles, row) in nibbles.iter_mut().zip(rows.bytes.chunks_exact(rows.stride)) {
            for (nibbles, bytes) in nibbles.iter_mut().zip(row[start..][..BLOCK_BYTES].as_chunks().0) {
                // SAFETY: any 32 bytes are a valid vector.
                let bytes = unsafe { transmute::<[u8; 32], __m256i>(*bytes) };
                *nibbles = [_mm256_and_si256(bytes, mask), _mm256_and_si256(_mm256_srli_epi64::<4>(bytes), mask)];
            }
        }
        for (factors, product) in matrix.iter().zip(products.chunks_exact_mut(rows.stride)) {
            let mut sums = [_mm256_setzero_si256(); VECTORS];
            for (factor, nibbles) in factors.iter().map(|factor| usize::from(*factor)).zip(&nibbles) {
                let (by_low, by_high) = (table(MUL_TABLE_LOW[factor]), table(MUL_TABLE_HIGH[factor]));
                for (sum, [low, high]) in sums.iter_mut().zip(nibbles) {
                    let term = _mm256_xor_si256(_mm256_shuffle_epi8(by_low, *low), _mm256_shuffle_epi8(by_high, *high));
                    *sum = _mm256_xor_si256(*sum, term);
                }
            }
            // SAFETY: vectors are plain bytes, and `transmute` checks the size.
            let bytes = unsafe { transmute::<[__m256i; VECTORS], [u8; BLOCK_BYTES]>(sums) };
            product[start..][..BLOCK_BYTES].copy_from_slice(&bytes);
        }
    }
    products
}

#[inline]
#[target_feature(enable = "avx2")]
fn table(products: [u8; 16]) -> __m256i {
    // SAFETY: any 16 bytes are a valid vector.
    _mm256_broadcastsi128_si256(unsafe { transmute::<[u8; 16], __m128i>(products) })
}

const VECTORS: usize = BLOCK_BYTES / 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simd_backend_needs_avx2_multiplies_every_byte_by_every_factor_as_the_library_does() {
        let shards = Vec::from_iter((0..HALF).map(|row| Vec::from_iter((0..987).map(|at| (at * 7 + row * 31) as u8))));
        let rows = Rows::of(shards.iter().map(Vec::as_slice), 987);
        let factors = Vec::from_iter(0..=u8::MAX);
        let products = multiply(&rows, factors.as_chunks().0).expect("this processor has AVX2");
        assert_eq!(products, rows.multiply_portably(factors.as_chunks().0));
    }
}
