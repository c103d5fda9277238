//! The AVX2 field arithmetic for ed25519, on four field elements at once.
//!
//! An element has ten limbs of alternately 26 and 25 bits, with one vector for each limb. After carry propagation a
//! limb exceeds that range by at most 1 %. Addition and subtraction do not propagate carries.

use {
    super::{Number, field, reduced},
    std::arch::x86_64::*,
};

#[derive(Clone, Copy)]
pub struct Avx2Field([__m256i; 10]);

type Lanes<T> = [T; 4];

field!(Avx2Field, 4, PackedLimbs, "avx2");

macro_rules! sum {
    ($a:ident * $b:ident $(+ $c:ident * $d:ident)*) => {{
        let sum = _mm256_mul_epu32($a, $b);
        $(let sum = _mm256_add_epi64(sum, _mm256_mul_epu32($c, $d));)*
        sum
    }};
}

/// Carries the overflow of each listed limb of `$digits` into the next limb.
macro_rules! carry {
    ($digits:ident: $($from:literal)*) => {$(
        let (over, rest) = split::<{ bits($from) }>($digits[$from]);
        $digits[$from] = rest;
        $digits[$from + 1] = _mm256_add_epi64($digits[$from + 1], over);
    )*};
}

impl Avx2Field {
    #[target_feature(enable = "avx2")]
    #[inline]
    fn of(numbers: Lanes<Number>) -> Self {
        let mut digits = [_mm256_setzero_si256(); 10];
        for (place, digit) in digits.iter_mut().enumerate() {
            let [a, b, c, d] = numbers.map(|number| {
                let shifted = (number[place / 5] >> (START[place] % 128)) as i64;
                shifted & ((1 << bits(place)) - 1)
            });
            *digit = _mm256_set_epi64x(d, c, b, a);
        }
        Self(digits)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn plus(&self, other: &Self) -> Self {
        let mut digits = self.0;
        for (digit, other) in digits.iter_mut().zip(&other.0) {
            *digit = _mm256_add_epi64(*digit, *other);
        }
        Self(digits)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn minus(&self, other: &Self) -> Self {
        self.minus_from::<2>(other)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn minus_long(&self, other: &Self) -> Self {
        self.minus_from::<4>(other)
    }

    /// Subtracts `other`, after adding `TIMES` times the modulus so that no limb becomes negative.
    #[target_feature(enable = "avx2")]
    #[inline]
    fn minus_from<const TIMES: i64>(&self, other: &Self) -> Self {
        let mut digits = self.0;
        for (place, (digit, other)) in digits.iter_mut().zip(&other.0).enumerate() {
            let largest = (1 << bits(place)) - if place == 0 { 19 } else { 1 };
            let more = _mm256_add_epi64(*digit, _mm256_set1_epi64x(TIMES * largest));
            *digit = _mm256_sub_epi64(more, *other);
        }
        Self(digits)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn times(&self, other: &Self) -> Self {
        let [g0, g1, g2, g3, g4, g5, g6, g7, g8, g9] = other.0;
        // Terms above 2^255 wrap around with a factor of 19.
        let factors = opaque([
            scaled::<19>(g1),
            scaled::<19>(g2),
            scaled::<19>(g3),
            scaled::<19>(g4),
            scaled::<19>(g5),
            scaled::<19>(g6),
            scaled::<19>(g7),
            scaled::<19>(g8),
            scaled::<19>(g9),
            g0,
            g1,
            g2,
            g3,
            g4,
            g5,
            g6,
            g7,
            g8,
            g9,
        ]);
        let mut digits = [_mm256_setzero_si256(); 10];
        macro_rules! add {
            ($($from:literal)*) => {$(
                let digit = self.0[$from];
                // In radix 2^25.5, the product of two odd limbs counts twice.
                let to_even = if $from % 2 == 1 { double(digit) } else { digit };
                for to in 0..10 {
                    let product = _mm256_mul_epu32(if to % 2 == 0 { to_even } else { digit }, factors[9 + to - $from]);
                    digits[to] = _mm256_add_epi64(digits[to], product);
                }
            )*};
        }
        add!(0 1 2 3 4 5 6 7 8 9);
        carried(digits)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn square(&self) -> Self {
        let [f0, f1, f2, f3, f4, f5, f6, f7, f8, f9] = self.0;
        let [d0, d1, d2, d3] = [double(f0), double(f1), double(f2), double(f3)];
        let [d4, d5, d6, d7] = [double(f4), double(f5), double(f6), double(f7)];
        let [m5, n6, m7, n8, m9] =
            opaque([scaled::<38>(f5), scaled::<19>(f6), scaled::<38>(f7), scaled::<19>(f8), scaled::<38>(f9)]);
        carried([
            sum!(f0 * f0 + d1 * m9 + d2 * n8 + d3 * m7 + d4 * n6 + f5 * m5),
            sum!(d0 * f1 + f2 * m9 + d3 * n8 + f4 * m7 + d5 * n6),
            sum!(d0 * f2 + d1 * f1 + d3 * m9 + d4 * n8 + d5 * m7 + f6 * n6),
            sum!(d0 * f3 + d1 * f2 + f4 * m9 + d5 * n8 + f6 * m7),
            sum!(d0 * f4 + d1 * d3 + f2 * f2 + d5 * m9 + d6 * n8 + f7 * m7),
            sum!(d0 * f5 + d1 * f4 + d2 * f3 + f6 * m9 + d7 * n8),
            sum!(d0 * f6 + d1 * d5 + d2 * f4 + d3 * f3 + d7 * m9 + f8 * n8),
            sum!(d0 * f7 + d1 * f6 + d2 * f5 + d3 * f4 + f8 * m9),
            sum!(d0 * f8 + d1 * d7 + d2 * f6 + d3 * d5 + f4 * f4 + f9 * m9),
            sum!(d0 * f9 + d1 * f8 + d2 * f7 + d3 * f6 + d4 * f5),
        ])
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn shortened(&self) -> Self {
        carried(self.0)
    }

    #[target_feature(enable = "avx2")]
    fn or(&self, other: &Self, from_other: Lanes<bool>) -> Self {
        let [a, b, c, d] = from_other.map(|is_other| -i64::from(is_other));
        let mask = _mm256_set_epi64x(d, c, b, a);
        let mut digits = self.0;
        for (digit, other) in digits.iter_mut().zip(&other.0) {
            *digit = _mm256_blendv_epi8(*digit, *other, mask);
        }
        Self(digits)
    }

    #[target_feature(enable = "avx2")]
    fn numbers(&self) -> Lanes<Number> {
        let mut lanes = [[0; 10]; 4];
        for (place, digit) in self.0.into_iter().enumerate() {
            lanes[0][place] = _mm256_extract_epi64::<0>(digit);
            lanes[1][place] = _mm256_extract_epi64::<1>(digit);
            lanes[2][place] = _mm256_extract_epi64::<2>(digit);
            lanes[3][place] = _mm256_extract_epi64::<3>(digit);
        }
        lanes.map(number)
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn packed(&self) -> Lanes<PackedLimbs> {
        let digits = &self.0;
        let pair = |place: usize| _mm256_or_si256(digits[place], _mm256_slli_epi64::<32>(digits[place + 1]));
        let [a, b, c, d] = quarters(pair(0), pair(2));
        let [e, f, g, h] = quarters(pair(4), pair(6));
        let [i, j, k, l] = quarters(pair(8), _mm256_setzero_si256());
        [[a, e, i], [b, f, j], [c, g, k], [d, h, l]]
    }

    #[target_feature(enable = "avx2")]
    #[inline]
    fn unpacked([a, b, c, d]: Lanes<&PackedLimbs>) -> Self {
        let none = _mm256_setzero_si256();
        let mut digits = [none; 10];
        for part in 0..3 {
            let even = _mm256_set_m128i(c[part], a[part]);
            let odd = _mm256_set_m128i(d[part], b[part]);
            let first = _mm256_unpacklo_epi64(even, odd);
            digits[4 * part] = _mm256_blend_epi32::<0b1010_1010>(first, none);
            digits[4 * part + 1] = _mm256_srli_epi64::<32>(first);
            if part < 2 {
                let second = _mm256_unpackhi_epi64(even, odd);
                digits[4 * part + 2] = _mm256_blend_epi32::<0b1010_1010>(second, none);
                digits[4 * part + 3] = _mm256_srli_epi64::<32>(second);
            }
        }
        Self(digits)
    }
}

/// The ten limbs of one field element, two in each 64-bit word.
type PackedLimbs = [__m128i; 3];

/// The bit offset of each limb in a field element.
const START: [u32; 10] = [0, 26, 51, 77, 102, 128, 153, 179, 204, 230];

const fn bits(place: usize) -> i32 {
    26 - (place % 2) as i32
}

#[target_feature(enable = "avx2")]
#[inline]
fn double(digit: __m256i) -> __m256i {
    _mm256_add_epi64(digit, digit)
}

#[target_feature(enable = "avx2")]
#[inline]
fn scaled<const TIMES: i64>(digit: __m256i) -> __m256i {
    _mm256_mul_epu32(digit, _mm256_set1_epi64x(TIMES))
}

/// Returns `digits` unchanged but hidden from the optimizer, which would otherwise emit slower 64-bit multiplications.
#[target_feature(enable = "avx2")]
#[inline]
fn opaque<const N: usize>(mut digits: [__m256i; N]) -> [__m256i; N] {
    // SAFETY: the assembly is empty. Without it the compiler would factor the constant out of the sums, and multiplying
    // more than 32 bits takes three times the work.
    unsafe { std::arch::asm!("/* {0} */", in(reg) &mut digits, options(nostack, preserves_flags)) };
    digits
}

/// Splits a limb into its carry and its low `BITS` bits.
#[target_feature(enable = "avx2")]
#[inline]
fn split<const BITS: i32>(digit: __m256i) -> (__m256i, __m256i) {
    (_mm256_srli_epi64::<BITS>(digit), _mm256_and_si256(digit, _mm256_set1_epi64x((1 << BITS) - 1)))
}

/// Propagates carries through limbs of up to 64 bits.
#[target_feature(enable = "avx2")]
#[inline]
fn carried(mut digits: [__m256i; 10]) -> Avx2Field {
    // Two independent carry chains are interleaved.
    carry!(digits: 0 4 1 5 2 6 3 7 4 8);
    let (over, rest) = split::<{ bits(9) }>(digits[9]);
    digits[9] = rest;
    let by_19 = _mm256_add_epi64(_mm256_add_epi64(over, double(over)), _mm256_slli_epi64::<4>(over));
    digits[0] = _mm256_add_epi64(digits[0], by_19);
    carry!(digits: 0);
    Avx2Field(digits)
}

/// Joins the 64-bit lanes of `low` and `high` into one 128-bit value for each lane.
#[target_feature(enable = "avx2")]
#[inline]
fn quarters(low: __m256i, high: __m256i) -> Lanes<__m128i> {
    let (even, odd) = (_mm256_unpacklo_epi64(low, high), _mm256_unpackhi_epi64(low, high));
    [
        _mm256_castsi256_si128(even),
        _mm256_castsi256_si128(odd),
        _mm256_extracti128_si256::<1>(even),
        _mm256_extracti128_si256::<1>(odd),
    ]
}

fn number(mut digits: [i64; 10]) -> Number {
    for _ in 0..2 {
        for place in 0..9 {
            digits[place + 1] += digits[place] >> bits(place);
            digits[place] &= (1 << bits(place)) - 1;
        }
        digits[0] += 19 * (digits[9] >> bits(9));
        digits[9] &= (1 << bits(9)) - 1;
    }
    let half = |first: usize| (0..5).fold(0, |sum, at| sum | (digits[first + at] as u128) << (START[first + at] % 128));
    reduced([half(0), half(5)])
}

#[cfg(test)]
mod tests {
    use {
        super::{super::tests::Limbs, *},
        std::{array, mem::transmute},
    };

    impl Limbs<4, 10> for Avx2Field {
        const WIDTHS: [u32; 10] = [26, 25, 26, 25, 26, 25, 26, 25, 26, 25];

        fn limb_max(index: usize, terms: u64) -> u64 {
            terms * ((101 << Self::WIDTHS[index]) / 100)
        }

        fn from_limbs(lanes: [[u64; 10]; 4]) -> Self {
            let vectors = array::from_fn(|index| lanes.map(|limbs| limbs[index]));
            // SAFETY: a vector is four words, and every bit pattern is valid.
            Self(unsafe { transmute::<[[u64; 4]; 10], [__m256i; 10]>(vectors) })
        }

        fn to_limbs(&self) -> [[u64; 10]; 4] {
            // SAFETY: a vector is four words, and every bit pattern is valid.
            let vectors = unsafe { transmute::<[__m256i; 10], [[u64; 4]; 10]>(self.0) };
            array::from_fn(|lane| vectors.map(|vector| vector[lane]))
        }
    }
}
