//! The AVX-512 IFMA backend, which holds eight field elements.
//!
//! An element has five limbs of 51 bits, with one vector for each limb. IFMA multiplies only the low 52 bits, which a
//! sum of two limbs may exceed. Every operation therefore carries, and no limb reaches 2^51 + 2^18.

use {
    super::{Number, field, reduced},
    std::{arch::x86_64::*, array, mem::transmute},
};

#[derive(Clone, Copy)]
pub struct IfmaField([__m512i; 5]);

type Digits = [u64; 5];

field!(IfmaField, 8, Digits, "avx512f" "avx512ifma");

impl IfmaField {
    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn of(numbers: [Number; 8]) -> Self {
        Self::unpacked(numbers.map(digits).each_ref())
    }

    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn unpacked([a, b, c, d, e, f, g, h]: [&Digits; 8]) -> Self {
        let mut digits = [[0; 8]; 5];
        for (at, digit) in digits.iter_mut().enumerate() {
            *digit = [a[at], b[at], c[at], d[at], e[at], f[at], g[at], h[at]];
        }
        // SAFETY: a vector is eight words, whatever their bits are.
        Self(unsafe { transmute::<[[u64; 8]; 5], [__m512i; 5]>(digits) })
    }

    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn packed(&self) -> [Digits; 8] {
        // SAFETY: as above.
        let [a, b, c, d, e] = unsafe { transmute::<[__m512i; 5], [[u64; 8]; 5]>(self.0) };
        array::from_fn(|lane| [a[lane], b[lane], c[lane], d[lane], e[lane]])
    }

    #[target_feature(enable = "avx512ifma")]
    fn numbers(&self) -> [Number; 8] {
        self.packed().map(number)
    }

    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn plus(&self, other: &Self) -> Self {
        let mut digits = self.0;
        for (digit, other) in digits.iter_mut().zip(&other.0) {
            *digit = _mm512_add_epi64(*digit, *other);
        }
        carried(digits)
    }

    /// Subtracts `other`, after adding twice the modulus so that no limb becomes negative.
    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn minus(&self, other: &Self) -> Self {
        let mut digits = self.0;
        for (place, (digit, other)) in digits.iter_mut().zip(&other.0).enumerate() {
            let largest = (1 << BITS) - if place == 0 { 19 } else { 1 };
            *digit = _mm512_sub_epi64(_mm512_add_epi64(*digit, _mm512_set1_epi64(2 * largest)), *other);
        }
        carried(digits)
    }

    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn minus_long(&self, other: &Self) -> Self {
        self.minus(other)
    }

    /// Multiplies lane by lane. IFMA splits products at bit 52, but limbs have 51 bits, so high halves are doubled.
    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn times(&self, other: &Self) -> Self {
        let (f, g) = (&self.0, &other.0);
        let mut sums = [_mm512_setzero_si512(); 10];
        for i in 0..5 {
            for j in 0..5 {
                sums[i + j + 1] = _mm512_madd52hi_epu64(sums[i + j + 1], f[i], g[j]);
            }
        }
        double(&mut sums);
        for i in 0..5 {
            for j in 0..5 {
                sums[i + j] = _mm512_madd52lo_epu64(sums[i + j], f[i], g[j]);
            }
        }
        folded(sums)
    }

    /// Squares each lane. Partial products need factors of 4, 2 or 1, so the sum is doubled between those groups.
    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn square(&self) -> Self {
        const PAIRS: [(usize, usize); 10] =
            [(0, 1), (0, 2), (0, 3), (0, 4), (1, 2), (1, 3), (1, 4), (2, 3), (2, 4), (3, 4)];
        let f = &self.0;
        let mut sums = [_mm512_setzero_si512(); 10];
        for &(i, j) in &PAIRS {
            sums[i + j + 1] = _mm512_madd52hi_epu64(sums[i + j + 1], f[i], f[j]);
        }
        double(&mut sums);
        for &(i, j) in &PAIRS {
            sums[i + j] = _mm512_madd52lo_epu64(sums[i + j], f[i], f[j]);
        }
        for i in 0..5 {
            sums[2 * i + 1] = _mm512_madd52hi_epu64(sums[2 * i + 1], f[i], f[i]);
        }
        double(&mut sums);
        for i in 0..5 {
            sums[2 * i] = _mm512_madd52lo_epu64(sums[2 * i], f[i], f[i]);
        }
        folded(sums)
    }

    #[target_feature(enable = "avx512ifma")]
    #[inline]
    fn shortened(&self) -> Self {
        *self
    }

    #[target_feature(enable = "avx512ifma")]
    fn or(&self, other: &Self, from_other: [bool; 8]) -> Self {
        let mask = from_other.iter().rev().fold(0, |mask, is_other| mask << 1 | u8::from(*is_other));
        Self(array::from_fn(|place| _mm512_mask_blend_epi64(mask, self.0[place], other.0[place])))
    }
}

#[target_feature(enable = "avx512ifma")]
#[inline]
fn double(sums: &mut [__m512i; 10]) {
    for sum in sums {
        *sum = _mm512_add_epi64(*sum, *sum);
    }
}

/// Reduces a product's ten limbs of up to 56 bits to five limbs, using 2^255 ≡ 19, and propagates carries.
#[target_feature(enable = "avx512ifma")]
#[inline]
fn folded(sums: [__m512i; 10]) -> IfmaField {
    let mut digits = [_mm512_setzero_si512(); 5];
    for (place, digit) in digits.iter_mut().enumerate() {
        let once = sums[place + 5];
        let twice = opaque(_mm512_add_epi64(once, once));
        let by_18 = _mm512_add_epi64(twice, opaque(_mm512_slli_epi64::<4>(once)));
        *digit = _mm512_add_epi64(_mm512_add_epi64(sums[place], once), by_18);
    }
    carried(digits)
}

/// Returns `digit` unchanged but hidden from the optimizer, which would otherwise emit a slower 64-bit multiplication.
#[target_feature(enable = "avx512ifma")]
#[inline]
fn opaque(mut digit: __m512i) -> __m512i {
    // SAFETY: the assembly is empty. Without it the compiler would turn the sum into a slower 64-bit multiplication.
    unsafe { std::arch::asm!("/* {0} */", inout(zmm_reg) digit, options(pure, nomem, nostack, preserves_flags)) };
    digit
}

/// Propagates carries through limbs of up to 64 bits, all in parallel.
#[target_feature(enable = "avx512ifma")]
#[inline]
fn carried(long: [__m512i; 5]) -> IfmaField {
    let mut digits = long;
    for (place, digit) in digits.iter_mut().enumerate() {
        let rest = _mm512_and_si512(*digit, _mm512_set1_epi64(DIGIT as i64));
        let over = _mm512_srli_epi64::<BITS>(long[(place + 4) % 5]);
        *digit = match place {
            0 => _mm512_madd52lo_epu64(rest, over, _mm512_set1_epi64(19)),
            _ => _mm512_add_epi64(rest, over),
        };
    }
    IfmaField(digits)
}

fn digits([low, high]: Number) -> Digits {
    [low, low >> 51, low >> 102 | high << 26, high >> 25, high >> 76].map(|digit| digit as u64 & DIGIT)
}

fn number(mut digits: Digits) -> Number {
    for _ in 0..2 {
        for place in 0..4 {
            digits[place + 1] += digits[place] >> BITS;
            digits[place] &= DIGIT;
        }
        digits[0] += 19 * (digits[4] >> BITS);
        digits[4] &= DIGIT;
    }
    let [a, b, c, d, e] = digits.map(u128::from);
    reduced([a | b << 51 | c << 102, c >> 26 | d << 25 | e << 76])
}

const BITS: u32 = 51;
const DIGIT: u64 = (1 << BITS) - 1;

#[cfg(test)]
mod tests {
    use super::{
        super::{Avx2Field, Field, tests::Limbs},
        *,
    };

    impl Limbs<8, 5> for IfmaField {
        const WIDTHS: [u32; 5] = [BITS; 5];

        /// Returns a limb's upper bound, which is the same for sums because every IFMA operation propagates carries.
        fn limb_max(_index: usize, _terms: u64) -> u64 {
            DIGIT + (1 << 18)
        }

        fn from_limbs(lanes: [Digits; 8]) -> Self {
            Field::unpacked(lanes.each_ref())
        }

        fn to_limbs(&self) -> [Digits; 8] {
            Field::packed(self)
        }
    }

    /// IFMA field arithmetic must agree with AVX2 for extreme limb values, which random signatures never produce.
    #[test]
    fn simd_backend_needs_avx512ifma_digits_at_their_limits_give_what_the_other_vectors_give() {
        assert!(IfmaField::is_available(), "this processor lacks the instructions");
        fn steps<F: Field<N>, const N: usize>(f: F, g: F) -> [F; 4] {
            [f.plus(&g), f.minus(&g), f.times(&g), f.square()]
        }
        let limit = DIGIT + (1 << 18);
        let edges = [0, DIGIT - 18, DIGIT, limit];
        let all: Vec<Digits> = (0..1 << 10).map(|n| array::from_fn(|place| edges[n >> (2 * place) & 3])).collect();
        for (f, g) in all.iter().flat_map(|f| all.iter().step_by(11).map(move |g| (f, g))) {
            let ours = steps::<IfmaField, 8>(Field::unpacked([f; 8]), Field::unpacked([g; 8]));
            for (ours, theirs) in ours.iter().zip(steps(Avx2Field::all(number(*f)), Avx2Field::all(number(*g)))) {
                assert!(Field::packed(ours)[7].iter().all(|digit| *digit <= limit), "{f:x?} {g:x?}");
                assert_eq!(Field::numbers(ours)[7], theirs.numbers()[0], "{f:x?} {g:x?}");
            }
        }
    }
}
