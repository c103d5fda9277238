//! When an ed25519 signature is one: the same strict rule for one and for many, which are checked four or eight at a time where the processor can.
//! Owns: the rule, and the arithmetic of several signatures side by side.   Never knows: what is signed, who may sign.
//! In: signatures, keys, messages.  Out: for each whether it holds.
//! Read first: this file, `plain.rs` (the rule), then `equations.rs` (the same in fewer steps).
//! Must match: ed25519-dalek's `verify_strict`, which agave's transactions, votes, shreds and gossip go by.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod plain;
mod portable;

#[cfg(target_arch = "x86_64")]
mod equations;
#[cfg(target_arch = "x86_64")]
mod field;
#[cfg(target_arch = "x86_64")]
mod halve;
#[cfg(target_arch = "x86_64")]
mod point;

pub use {
    plain::{verify, verify_with_dalek},
    portable::{is_portable_crypto, use_portable_crypto},
};

/// That this signer has signed this message.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub signature: &'a [u8; 64],
    pub signer: &'a [u8; 32],
    pub message: &'a [u8],
}

/// Whether each of them is true. Each is judged by itself: the equation for a whole batch accepts more, and is not for consensus.
#[must_use]
pub fn verify_each(claims: &[Claim<'_>]) -> Vec<bool> {
    #[cfg(target_arch = "x86_64")]
    if let Some(answers) = verify_with_simd(claims) {
        return answers;
    }
    claims.iter().map(verify).collect()
}

/// Returns `None` if the portable code is selected, the processor has no backend, or the batch is too small for one.
#[cfg(target_arch = "x86_64")]
fn verify_with_simd(claims: &[Claim<'_>]) -> Option<Vec<bool>> {
    if is_portable_crypto() {
        return None;
    }
    equations::EIGHT.verify_each(claims).or_else(|| equations::FOUR.verify_each(claims))
}

#[cfg(test)]
mod tests;
