//! Computes Turbine's weighted shuffles for two shreds at once with AVX-512. Within one shuffle each step waits for the
//! previous one, which leaves the CPU partly idle, so two interleaved shuffles take hardly longer than one.

use {
    super::{BRANCHES, Order, Sums},
    crate::rng::uniform,
    std::{arch::x86_64::*, mem::transmute, num::NonZero},
};

/// Returns whether weighted shuffles should use the AVX-512 code.
pub(super) fn is_selected() -> bool {
    !tandem_types::is_portable_crypto() && is_available()
}

fn is_available() -> bool {
    is_x86_feature_detected!("avx512dq")
        && is_x86_feature_detected!("popcnt")
        && is_x86_feature_detected!("lzcnt")
        && is_x86_feature_detected!("bmi2")
}

/// Draws items for both shuffles until some `orders[i]` has `lens[i]` of them. It leaves all work to the scalar code
/// unless the CPU has AVX-512 and there are 65 to 32,768 staked nodes.
pub(super) fn draw(orders: [&mut Order; 2], lens: [usize; 2]) {
    let levels = orders[0].shuffle.levels;
    assert_eq!(levels, orders[1].shuffle.levels, "both are of one cluster");
    if !is_available() {
        return;
    }
    // SAFETY: the processor has these instructions.
    unsafe {
        match levels {
            3 => draw_by::<3>(orders, lens),
            4 => draw_by::<4>(orders, lens),
            5 => draw_by::<5>(orders, lens),
            _ => {}
        }
    }
}

#[target_feature(enable = "avx512f,avx512dq,popcnt,lzcnt,bmi2")]
fn draw_by<const LEVELS: usize>(mut orders: [&mut Order; 2], lens: [usize; 2]) {
    let wanted = |which: usize| lens[which].saturating_sub(orders[which].drawn.len());
    for _ in 0..wanted(0).min(wanted(1)) {
        let [Some(one), Some(other)] = [0, 1].map(|which| NonZero::new(orders[which].shuffle.total)) else { return };
        let mut rest = [uniform(&mut orders[0].rng, one), uniform(&mut orders[1].rng, other)];
        // `ways` records each visited node, with a mask of the branches after the chosen one.
        let (mut at, mut ways) = ([0; 2], [[(0, 0); LEVELS]; 2]);
        for level in 0..LEVELS {
            for (which, way) in ways.iter_mut().enumerate() {
                let before = &orders[which].shuffle.nodes[at[which]];
                let behind = _mm512_cmpgt_epu64_mask(vector(before), _mm512_set1_epi64(rest[which].cast_signed()));
                let branch = (BRANCHES - 1 - behind.count_ones() as usize) % BRANCHES;
                way[level] = (at[which], behind);
                rest[which] -= before.0[branch];
                at[which] = at[which] * BRANCHES + 1 + branch;
            }
        }
        for (which, Order { shuffle, drawn, .. }) in orders.iter_mut().enumerate() {
            let index = at[which] - shuffle.first_item;
            let weight = std::mem::take(&mut shuffle.weights[index]);
            shuffle.total -= weight;
            for (node, behind) in ways[which] {
                let before = vector(&shuffle.nodes[node]);
                let less = _mm512_mask_sub_epi64(before, behind, before, _mm512_set1_epi64(weight.cast_signed()));
                // SAFETY: both types have 64 bytes, and every bit pattern is valid for them.
                shuffle.nodes[node] = unsafe { transmute::<__m512i, Sums>(less) };
            }
            drawn.push(index);
        }
    }
}

#[inline]
#[target_feature(enable = "avx512f")]
fn vector(sums: &Sums) -> __m512i {
    // SAFETY: `Sums` has 64 bytes and is aligned to 64. (A copy by value would go through the stack.)
    unsafe { _mm512_load_si512(std::ptr::from_ref(sums).cast()) }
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
    fn the_portable_switch_turns_this_backend_off() {
        assert_eq!(is_selected(), is_available());
        tandem_types::use_portable_crypto();
        assert!(!is_selected());
    }

    #[test]
    fn simd_backend_needs_avx512dq_draws_what_the_portable_code_draws() {
        assert!(is_available(), "this processor lacks the instructions");
        // These counts give trees of three, four and five levels.
        for count in [500, 3_000, 5_000] {
            let shuffle = WeightedShuffle::new((1..=count as u64).map(|rank| u64::MAX / 16 / rank));
            let begin = |seed: u8| {
                let mut order = Order::default();
                order.begin(&shuffle, None, TurbineRng::new(Cipher::ChaCha8, [seed; 32]));
                order
            };
            let (mut simd, mut portable) = ([0, 1].map(begin), [0, 1].map(begin));
            draw(simd.each_mut(), [count; 2]);
            for (simd, portable) in simd.iter().zip(&mut portable) {
                portable.draw_to(count);
                assert!(simd.drawn.len() == count && simd.drawn == portable.drawn, "{count} items");
            }
        }
    }
}
