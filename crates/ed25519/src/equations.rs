//! Verifies several ed25519 signatures in parallel SIMD lanes, each with its own result.
//!
//! The equation `[s]B = R + [k]A` is scaled to `[a]A + [r]R + [b]B = 0`, where a and r have only 131 bits (`halve.rs`)
//! and b is split in two by precomputing `[2^128]B`. It then needs about 132 point doublings instead of 252.

use {
    crate::{
        SignatureCheck,
        field::{Avx2Field, Field, IfmaField},
        halve::{HalfScalars, halve},
        plain::{self, SMALL_ORDER},
        point::{AffineSummand, Entry, Point, ProjectivePoint, Summand},
    },
    curve25519_dalek::{EdwardsPoint, Scalar, constants::ED25519_BASEPOINT_POINT, traits::Identity},
    sha2::{Digest, Sha512},
    std::{array, sync::LazyLock},
};

/// A SIMD backend that verifies N signatures at once.
pub struct SimdVerifier<F: Field<N>, const N: usize> {
    /// The fewest signatures for which this backend is faster than verifying them one by one.
    worthwhile: usize,
    /// Lookup tables with 0 to 128 times the ed25519 base point B, and 0 to 128 times `[2^128]B`.
    base: LazyLock<[Vec<Entry<F, N>>; 2]>,
}

pub static FOUR: SimdVerifier<Avx2Field, 4> = SimdVerifier { worthwhile: 3, base: LazyLock::new(base) };
pub static EIGHT: SimdVerifier<IfmaField, 8> = SimdVerifier { worthwhile: 2, base: LazyLock::new(base) };

/// One signature's verification equation `[a]A + [r]R + [b]B = 0`, with public key A, nonce point R and base point B.
#[derive(Clone, Copy)]
struct Equation {
    signer: [u8; 32],
    r: [u8; 32],
    /// The scalar that multiplies the public key in the verification equation, in signed 4-bit digits.
    of_signer: [i8; SIXTEENTHS],
    of_r: [i8; SIXTEENTHS],
    /// The scalar that multiplies the base point in the verification equation, in signed 8-bit digits.
    of_base: [i8; 32],
}

/// The number of signed 4-bit digits in a scalar of 131 bits.
const SIXTEENTHS: usize = 33;

impl<F: Field<N>, const N: usize> SimdVerifier<F, N> {
    /// Returns whether each signature is valid, or `None` if the CPU lacks this backend or the batch is too small.
    pub fn verify_each(&self, claims: &[SignatureCheck<'_>]) -> Option<Vec<bool>> {
        if claims.len() < self.worthwhile || !F::is_available() {
            return None;
        }
        let mut answers = vec![false; claims.len()];
        let mut open = Vec::with_capacity(N);
        for (place, claim) in claims.iter().enumerate() {
            match Equation::of(claim) {
                Ok(equation) => open.push((place, equation)),
                Err(answer) => answers[place] = answer,
            }
            if open.len() == N {
                self.settle(&mut open, &mut answers);
            }
        }
        if open.len() >= self.worthwhile {
            self.settle(&mut open, &mut answers);
        }
        open.iter().for_each(|(place, _)| answers[*place] = plain::verify(&claims[*place]));
        Some(answers)
    }

    /// Verifies the up to N signature equations in `open` in one SIMD pass, and writes each result to `answers`.
    fn settle(&self, open: &mut Vec<(usize, Equation)>, answers: &mut [bool]) {
        let equations = array::from_fn(|lane| open[lane.min(open.len() - 1)].1);
        let hold = F::run(
            #[inline(always)]
            || hold(&equations, &self.base),
        );
        open.drain(..).zip(hold).for_each(|((place, _), holds)| answers[place] = holds);
    }
}

impl Equation {
    /// Builds a signature's equation for SIMD. `Err(is_valid)` means that the signature was decided without SIMD.
    fn of(claim: &SignatureCheck<'_>) -> Result<Self, bool> {
        let (r, s) = claim.signature.split_first_chunk::<32>().expect("invariant: a signature is longer than a point");
        let s: [u8; 32] = s.try_into().expect("invariant: a signature is a point and a number");
        let s = Option::<Scalar>::from(Scalar::from_canonical_bytes(s)).ok_or(false)?;
        if is_small(claim.signer) || is_small(r) || is_unreduced(r) {
            return Err(false);
        }
        let hash = Sha512::new().chain_update(r).chain_update(claim.signer).chain_update(claim.message).finalize();
        let k = Scalar::from_bytes_mod_order_wide(&hash.into());
        let Some(HalfScalars { of_signer, by, by_is_negative }) = halve(words(&k)) else {
            return Err(plain::verify(claim));
        };
        let scaled = if by_is_negative { -scalar(&by) } else { scalar(&by) };
        assert_eq!(scaled * k, scalar(&of_signer), "invariant: the halves belong to this number");
        let sign = if by_is_negative { -1 } else { 1 };
        Ok(Self {
            signer: *claim.signer,
            r: *r,
            of_signer: sixteenths(&of_signer),
            of_r: sixteenths(&by).map(|digit| sign * digit),
            of_base: bytes(&-(scaled * s)),
        })
    }
}

/// Returns whether the bytes encode a point of small order, canonically or not.
fn is_small(point: &[u8; 32]) -> bool {
    let mut y = *point;
    y[31] &= 0x7f;
    // The only non-canonical values of y with small order are the modulus plus 0 or 1.
    let is_again = is_unreduced(point) && matches!(y[0], 0xed | 0xee);
    is_again || SMALL_ORDER.contains(&y)
}

/// Returns whether the encoded y coordinate is at or above the modulus.
fn is_unreduced(point: &[u8; 32]) -> bool {
    point[0] >= 0xed && point[1..31].iter().all(|byte| *byte == 0xff) && point[31] & 0x7f == 0x7f
}

fn words(number: &Scalar) -> [u64; 4] {
    let (words, _) = number.as_bytes().as_chunks::<8>();
    array::from_fn(|at| u64::from_le_bytes(words[at]))
}

fn scalar(number: &[u64; 4]) -> Scalar {
    let mut bytes = [0; 32];
    bytes.as_chunks_mut::<8>().0.iter_mut().zip(number).for_each(|(chunk, word)| *chunk = word.to_le_bytes());
    Scalar::from_bytes_mod_order(bytes)
}

/// Splits a number of up to 131 bits into radix-16 digits from -8 to 8.
fn sixteenths(number: &[u64; 4]) -> [i8; SIXTEENTHS] {
    let mut carry = 0;
    array::from_fn(|at| {
        let digit = (number[at / 16] >> (4 * (at % 16)) & 15) as i8 + carry;
        carry = i8::from(digit >= 8 && at + 1 < SIXTEENTHS);
        digit - 16 * carry
    })
}

/// Splits a scalar into radix-256 digits from -128 to 127.
fn bytes(number: &Scalar) -> [i8; 32] {
    let mut carry = 0;
    number.as_bytes().map(|byte| {
        let digit = i16::from(byte) + carry;
        carry = i16::from(digit >= 128);
        (digit - 256 * carry) as i8
    })
}

fn base<F: Field<N>, const N: usize>() -> [Vec<Entry<F, N>>; 2] {
    let upper = ED25519_BASEPOINT_POINT * scalar(&[0, 0, 1, 0]);
    [ED25519_BASEPOINT_POINT, upper].map(|base| {
        let mut next = EdwardsPoint::identity();
        let packed: Vec<_> = std::iter::repeat_with(|| {
            let point = next;
            next += base;
            point.compress()
        })
        .take(129usize.next_multiple_of(N))
        .collect();
        packed.as_chunks::<N>().0.iter().flat_map(Point::entries).collect()
    })
}

/// Evaluates N signature equations. One holds if its key and R are curve points and its terms sum to the identity.
#[inline(always)]
fn hold<F: Field<N>, const N: usize>(equations: &[Equation; N], [lower, upper]: &[Vec<Entry<F, N>>; 2]) -> [bool; N] {
    let (signers, are_signers) = Point::unpack(&equations.each_ref().map(|equation| equation.signer));
    let (rs, are_rs) = Point::unpack(&equations.each_ref().map(|equation| equation.r));
    let (signers, rs) = (signers.multiples(), rs.multiples());
    let mut sum = ProjectivePoint::neutral();
    for at in (0..SIXTEENTHS).rev() {
        for _ in 0..3 {
            sum = sum.doubled().projective();
        }
        let signer = Summand::pick(&signers, equations.each_ref().map(|equation| equation.of_signer[at]));
        let r = Summand::pick(&rs, equations.each_ref().map(|equation| equation.of_r[at]));
        let with_both = sum.doubled().point().plus(&signer).point().plus(&r);
        sum = if at % 2 == 0 && at < 32 {
            let [low, high] = [at / 2, 16 + at / 2].map(|at| equations.each_ref().map(|equation| equation.of_base[at]));
            let with_lower = with_both.point().plus_flat(&AffineSummand::pick([&lower[..]; N], low));
            with_lower.point().plus_flat(&AffineSummand::pick([&upper[..]; N], high)).projective()
        } else {
            with_both.projective()
        };
    }
    let are_neutral = sum.are_neutral();
    array::from_fn(|lane| are_signers[lane] && are_rs[lane] && are_neutral[lane])
}
