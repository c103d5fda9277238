//! Compares SIMD and single ed25519 verification with ed25519-dalek's `verify_strict`.
//!
//! Random bytes are never a valid signature, so the input describes how to make each one: its scalars, the torsion
//! points that are added to the key and to R, and a defect.

use {
    crate::{
        Target,
        fixtures::{noise, take, take_slice},
    },
    curve25519_dalek::{EdwardsPoint, Scalar, constants::EIGHT_TORSION},
    sha2::{Digest, Sha512},
    tandem_ed25519::{SignatureCheck, verify, verify_each, verify_with_dalek},
};

pub static TARGET: Target = Target { name: "ed25519", check, seeds, heap_bytes_max: 4 << 20 };

fn check(mut input: &[u8]) -> bool {
    let signed = Vec::from_iter((0..SIGNATURES_MAX).map_while(|_| (!input.is_empty()).then(|| sign(&mut input))));
    let claims =
        Vec::from_iter(signed.iter().map(|(signature, signer, message)| SignatureCheck { signature, signer, message }));
    let expected = Vec::from_iter(claims.iter().map(verify_with_dalek));
    assert_eq!(verify_each(&claims), expected);
    assert_eq!(Vec::from_iter(claims.iter().map(verify)), expected);
    expected.contains(&true)
}

fn sign<'a>(input: &mut &'a [u8]) -> ([u8; 64], [u8; 32], &'a [u8]) {
    let [defect, key_torsion, nonce_torsion, length] = take(input);
    let (secret_bytes, nonce_bytes, message) = (take(input), take(input), take_slice(input, length.into()));
    let scalar = |bytes, is_zero| if is_zero { Scalar::ZERO } else { Scalar::from_bytes_mod_order(bytes) };
    let (secret, nonce) = (scalar(secret_bytes, defect == SMALL_KEY), scalar(nonce_bytes, defect == SMALL_R));
    let point =
        |scalar, torsion: u8| (EdwardsPoint::mul_base(scalar) + EIGHT_TORSION[usize::from(torsion % 8)]).compress().0;
    let key = if defect == RAW_KEY { secret_bytes } else { point(&secret, key_torsion) };
    let r = if defect == RAW_R { nonce_bytes } else { point(&nonce, nonce_torsion) };
    let challenge = Scalar::from_bytes_mod_order_wide(&Sha512::digest([&r, &key, message].concat()).into());
    let mut s = if defect == RAW_S { nonce_bytes } else { (nonce + challenge * secret).to_bytes() };
    if defect == UNREDUCED_S {
        // This adds the order of the group, as the largest scalar plus one.
        let mut carry = 1;
        for (byte, added) in s.iter_mut().zip((-Scalar::ONE).to_bytes()) {
            [*byte, carry] = (u16::from(*byte) + u16::from(added) + u16::from(carry)).to_le_bytes();
        }
    }
    ([r, s].concat().try_into().unwrap(), key, message)
}

fn seeds() -> Vec<Vec<u8>> {
    let one = |defect: u8, torsion: u8| [vec![defect, torsion, torsion, 3], noise(&[defect, torsion], 67)].concat();
    vec![
        one(0, 0).repeat(4),
        (0..=UNREDUCED_S).flat_map(|defect| one(defect, 0)).collect(),
        (0..9).flat_map(|torsion| one(0, torsion)).collect(),
    ]
}

const SMALL_KEY: u8 = 1;
const SMALL_R: u8 = 2;
const RAW_KEY: u8 = 3;
const RAW_R: u8 = 4;
const RAW_S: u8 = 5;
const UNREDUCED_S: u8 = 6;
/// The most signatures in one input: two full SIMD batches of eight, and one more.
const SIGNATURES_MAX: usize = 17;
