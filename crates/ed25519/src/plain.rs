//! One signature at a time, in the words of one library.

use {
    crate::Claim,
    ed25519_dalek::{Signature, Verifier, VerifyingKey},
};

/// The strict rule, which every node of the cluster has to share: a key or a point R of small order, or a number that is not reduced, is refused, and
/// nothing is multiplied by the cofactor. (The SDK's own check has changed its library from one version to the next; what a node accepts must not.)
#[must_use]
pub fn verify(claim: &Claim<'_>) -> bool {
    let Ok(key) = VerifyingKey::from_bytes(claim.signer) else { return false };
    // The library's own strict check unpacks R to look at its order, a tenth of the whole. But R is compared as bytes, with a point that was packed just now: it
    // can be of small order only as one of these.
    let r = claim.signature.first_chunk().expect("invariant: a signature is longer than a point");
    !key.is_weak()
        && !SMALL_ORDER.contains(r)
        && key.verify(claim.message, &Signature::from_bytes(claim.signature)).is_ok()
}

/// Applies the same rule as `verify`, but only with ed25519-dalek's `verify_strict`. It is slower and shares no
/// shortcut with the rest of this crate, so it serves as a second opinion on a rejected signature.
#[must_use]
pub fn verify_with_dalek(claim: &Claim<'_>) -> bool {
    VerifyingKey::from_bytes(claim.signer)
        .is_ok_and(|key| key.verify_strict(claim.message, &Signature::from_bytes(claim.signature)).is_ok())
}

/// The eight points of small order, packed.
pub const SMALL_ORDER: [[u8; 32]; 8] = {
    let eighth = [
        0x26, 0xe8, 0x95, 0x8f, 0xc2, 0xb2, 0x27, 0xb0, 0x45, 0xc3, 0xf4, 0x89, 0xf2, 0xef, 0x98, 0xf0, 0xd5, 0xdf,
        0xac, 0x05, 0xd3, 0xc6, 0x33, 0x39, 0xb1, 0x38, 0x02, 0x88, 0x6d, 0x53, 0xfc, 0x05,
    ];
    let other = [
        0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10, 0x67, 0x0f, 0x2a, 0x20,
        0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77, 0x92, 0xac, 0x03, 0x7a,
    ];
    let mut one = [0; 32];
    one[0] = 1;
    let mut minus_one = [0xff; 32];
    (minus_one[0], minus_one[31]) = (0xec, 0x7f);
    [one, minus_one, [0; 32], with_sign([0; 32]), eighth, with_sign(eighth), other, with_sign(other)]
};

/// The point with the other x.
const fn with_sign(mut point: [u8; 32]) -> [u8; 32] {
    point[31] |= 0x80;
    point
}
