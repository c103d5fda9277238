//! Compares the SIMD field operations with big integers, at the limb bounds that the `Field` trait states.
//! Random signatures never reach these bounds, so an overflow there would pass every other test.

use {
    super::{Avx2Field, Field, IfmaField, Number},
    num_bigint::BigUint,
    std::array,
};

/// Gives the tests access to the limbs of a backend's `N` field elements, which have `L` limbs each.
pub trait Limbs<const N: usize, const L: usize>: Field<N> {
    const WIDTHS: [u32; L];

    /// Returns the largest value of limb `index` in a sum of `terms` field elements whose carries were propagated.
    fn limb_max(index: usize, terms: u64) -> u64;
    fn from_limbs(lanes: [[u64; L]; N]) -> Self;
    fn to_limbs(&self) -> [[u64; L]; N];
}

#[test]
fn simd_backend_needs_avx2_field_matches_big_integers_at_the_limb_bounds() {
    check_backend::<Avx2Field, 4, 10>();
}

#[test]
fn simd_backend_needs_avx512ifma_field_matches_big_integers_at_the_limb_bounds() {
    check_backend::<IfmaField, 8, 5>();
}

/// The limb bounds of a field operation, each as a multiple of the bound of a reduced element.
struct Terms {
    left: u64,
    right: u64,
    result: u64,
}

fn check_backend<F: Limbs<N, L>, const N: usize, const L: usize>() {
    assert!(F::is_available(), "this processor lacks the instructions");
    let terms = |left, right, result| Terms { left, right, result };
    let modulus = modulus();
    let difference = |a: &BigUint, b: &BigUint| a + &modulus - b % &modulus;
    check::<F, N, L>("plus", terms(7, 3, 10), F::plus, |a, b| a + b);
    check::<F, N, L>("minus", terms(8, 1, 10), F::minus, difference);
    check::<F, N, L>("minus", terms(1, 1, 3), F::minus, difference);
    check::<F, N, L>("minus_long", terms(6, 3, 10), F::minus_long, difference);
    check::<F, N, L>("times", terms(10, 3, 1), F::times, |a, b| a * b);
    check::<F, N, L>("square", terms(3, 1, 1), |a, _| a.square(), |a, _| a * a);
    check::<F, N, L>("shortened", terms(10, 1, 1), |a, _| a.shortened(), |a, _| a.clone());
    let repack = |a: &F, _: &F| F::unpacked(a.packed().each_ref());
    check::<F, N, L>("packed and unpacked", terms(10, 1, 10), repack, |a, _| a.clone());
    check_conversions::<F, N, L>();
}

/// Checks the value, the limb bounds and the canonical form of each result. Every lane gets different operands.
fn check<F: Limbs<N, L>, const N: usize, const L: usize>(
    name: &str,
    terms: Terms,
    operation: impl Fn(&F, &F) -> F,
    expected: impl Fn(&BigUint, &BigUint) -> BigUint,
) {
    let modulus = modulus();
    for pairs in operand_pairs::<F, N, L>(&terms).as_chunks::<N>().0 {
        let result = operation(&F::from_limbs(pairs.map(|pair| pair.0)), &F::from_limbs(pairs.map(|pair| pair.1)));
        for (((left, right), limbs), number) in pairs.iter().zip(result.to_limbs()).zip(result.numbers()) {
            let expected = expected(&value(left, F::WIDTHS), &value(right, F::WIDTHS)) % &modulus;
            assert_eq!(value(&limbs, F::WIDTHS) % &modulus, expected, "{name} of {left:x?} and {right:x?}");
            assert_eq!(big(number), expected, "the canonical form of {limbs:x?}");
            let is_in_bounds = (0..L).all(|index| limbs[index] <= F::limb_max(index, terms.result));
            assert!(is_in_bounds, "{name} of {left:x?} and {right:x?} exceeds the limb bounds: {limbs:x?}");
        }
    }
}

/// Checks the numbers around 0, the modulus and 2^255, where the canonical form wraps. Bit 255 must be ignored.
fn check_conversions<F: Limbs<N, L>, const N: usize, const L: usize>() {
    let high_max = u128::MAX >> 1;
    let near_ends = |offset| [[offset, 0], [u128::MAX - offset, high_max], [u128::MAX - offset, u128::MAX]];
    let numbers: Vec<Number> = (0..40).flat_map(near_ends).collect();
    for lanes in numbers.as_chunks::<N>().0 {
        for ([low, high], canonical) in lanes.iter().zip(F::of(*lanes).numbers()) {
            assert_eq!(big(canonical), big([*low, high & high_max]) % modulus(), "{high:x} {low:x}");
        }
    }
}

/// Returns operand pairs that are likely to overflow a field operation: first those whose limbs are each 0 or at their
/// maximum, then pseudo-random ones with limbs near the maximum or near the value that causes a carry.
fn operand_pairs<F: Limbs<N, L>, const N: usize, const L: usize>(terms: &Terms) -> Vec<([u64; L], [u64; L])> {
    let corner = |mask: usize, terms| array::from_fn(|index| F::limb_max(index, terms) * (mask >> index & 1) as u64);
    let all = (1 << L) - 1;
    let masks = (0..=all).flat_map(|mask| [(mask, all), (all, mask), (mask, 0), (0, mask), (mask, mask)]);
    let mut pairs: Vec<_> = masks.map(|(left, right)| (corner(left, terms.left), corner(right, terms.right))).collect();

    let mut state = 1u64;
    let mut edges = |terms| {
        array::from_fn(|index| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let (full, max) = ((1 << F::WIDTHS[index]) - 1, F::limb_max(index, terms));
            [0, 1, full - 18, full, full + 1, max - 1, max, (state >> 8) % max][(state >> 61) as usize]
        })
    };
    pairs.extend((0..8_000).map(|_| (edges(terms.left), edges(terms.right))));
    pairs
}

fn value<const L: usize>(limbs: &[u64; L], widths: [u32; L]) -> BigUint {
    limbs.iter().zip(widths).rev().fold(BigUint::ZERO, |sum, (limb, width)| (sum << width) + *limb)
}

fn big([low, high]: Number) -> BigUint {
    (BigUint::from(high) << 128u32) + low
}

fn modulus() -> BigUint {
    (BigUint::from(1u8) << 255u32) - 19u8
}
