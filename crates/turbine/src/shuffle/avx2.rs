//! Computes Turbine's weighted shuffles for several shreds at once with AVX2.
//!
//! Within one shuffle each step needs the result of the previous one, which leaves the CPU partly idle. Interleaving
//! independent shuffles uses that idle time.

use {
    super::{BEHIND, BRANCHES, Order, Sums},
    std::{arch::x86_64::*, num::NonZero},
};

fn is_available() -> bool {
    is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("popcnt")
        && is_x86_feature_detected!("lzcnt")
        && is_x86_feature_detected!("bmi2")
}

/// Draws items for all shuffles until some `orders[i]` has `lens[i]` of them. It leaves all work to the scalar code
/// unless the CPU has AVX2, there are 65 to 32,768 staked nodes, and the total stake fits an `i64`.
pub(super) fn draw<const N: usize>(orders: [&mut Order; N], lens: [usize; N]) {
    let levels = orders[0].shuffle.levels;
    assert!(orders.iter().all(|order| order.shuffle.levels == levels), "all orders are of one cluster");
    if !is_available() || orders.iter().any(|order| i64::try_from(order.shuffle.total).is_err()) {
        return;
    }
    // SAFETY: the processor has these instructions.
    unsafe {
        match levels {
            3 => draw_by::<N, 3>(orders, lens),
            4 => draw_by::<N, 4>(orders, lens),
            5 => draw_by::<N, 5>(orders, lens),
            _ => {}
        }
    }
}

#[target_feature(enable = "avx2,popcnt,lzcnt,bmi2")]
fn draw_by<const N: usize, const LEVELS: usize>(orders: [&mut Order; N], lens: [usize; N]) {
    let wanted = orders.iter().zip(lens).map(|(order, len)| len.saturating_sub(order.drawn.len())).min();
    let mut lanes = orders.map(|Order { shuffle, rng, drawn }| {
        (&mut shuffle.nodes[..], &mut shuffle.weights[..], &mut shuffle.total, rng, drawn)
    });
    let first_item = (BRANCHES.pow(LEVELS as u32) - 1) / (BRANCHES - 1);
    for _ in 0..wanted.unwrap_or(0) {
        if lanes.iter().any(|(_, _, total, ..)| **total == 0) {
            return;
        }
        let (mut rest, mut at) = ([_mm256_setzero_si256(); N], [0; N]);
        for ((_, _, total, rng, _), rest) in lanes.iter_mut().zip(&mut rest) {
            *rest = broadcast(rng.uniform_unpredictable(NonZero::new(**total).unwrap_or(NonZero::<u64>::MIN)));
        }
        for _ in 0..LEVELS {
            for (((nodes, ..), rest), at) in lanes.iter().zip(&mut rest).zip(&mut at) {
                let before = &nodes[*at].0;
                let [low, high] = load(before);
                let behind = _mm256_packs_epi32(_mm256_cmpgt_epi64(low, *rest), _mm256_cmpgt_epi64(high, *rest));
                let branch = !(_mm256_movemask_ps(_mm256_castsi256_ps(behind)).count_ones() as usize) % BRANCHES;
                *rest = _mm256_sub_epi64(*rest, broadcast(before[branch]));
                *at = *at * BRANCHES + 1 + branch;
            }
        }
        for ((nodes, weights, total, _, drawn), mut at) in lanes.iter_mut().zip(at) {
            let weight = std::mem::take(&mut weights[at - first_item]);
            **total -= weight;
            drawn.push(at - first_item);
            for _ in 0..LEVELS {
                let branch = (at - 1) % BRANCHES;
                at = (at - 1) / BRANCHES;
                subtract(&mut nodes[at], branch, broadcast(weight));
            }
        }
    }
}

/// Subtracts `weight` from a tree node's prefix sums for all branches after `branch`.
#[inline]
#[target_feature(enable = "avx2")]
fn subtract(sums: &mut Sums, branch: usize, weight: __m256i) {
    let (before, masks) = (load(&sums.0), load(&BEHIND[branch]));
    for half in 0..2 {
        let after = _mm256_sub_epi64(before[half], _mm256_and_si256(masks[half], weight));
        // SAFETY: the sums are two vectors long.
        unsafe { _mm256_storeu_si256(sums.0.as_mut_ptr().cast::<__m256i>().add(half), after) };
    }
}

#[inline]
#[target_feature(enable = "avx2")]
fn load(words: &[u64; BRANCHES]) -> [__m256i; 2] {
    // SAFETY: the words are two vectors long.
    unsafe { [_mm256_loadu_si256(words.as_ptr().cast()), _mm256_loadu_si256(words[4..].as_ptr().cast())] }
}

#[inline]
#[target_feature(enable = "avx2")]
fn broadcast(word: u64) -> __m256i {
    _mm256_set1_epi64x(word.cast_signed())
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            rng::{Cipher, TurbineRng},
            shuffle::WeightedShuffle,
        },
    };

    #[test]
    fn simd_backend_needs_avx2_draws_what_the_portable_code_draws() {
        assert!(is_available(), "this processor lacks the instructions");
        // The counts give trees of three, four and five levels. With small weights, draws often equal a sum.
        for (count, largest) in [(500, 500), (3_000, u64::MAX / 18), (5_000, 1 << 40)] {
            let shuffle = WeightedShuffle::new((1..=count as u64).map(|rank| largest / rank));
            let begin = |seed: u8| {
                let mut order = Order::default();
                order.begin(&shuffle, None, TurbineRng::new(Cipher::ChaCha8, [seed; 32]));
                order
            };
            let (mut simd, mut portable) = ([0, 1, 2, 3].map(begin), [0, 1, 2, 3].map(begin));
            draw(simd.each_mut(), [count + 1; 4]);
            for (simd, portable) in simd.iter().zip(&mut portable) {
                portable.draw_to(count);
                assert!(simd.drawn.len() == count && simd.drawn == portable.drawn, "{count} items");
            }
        }
    }
}
