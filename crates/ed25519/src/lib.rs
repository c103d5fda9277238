//! Strict ed25519 verification, of one signature or of four or eight at once with SIMD.
//!
//! Every backend accepts exactly what ed25519-dalek's `verify_strict` accepts, because agave uses that for
//! transactions, votes, shreds and gossip. Read `plain.rs` first for the rule, then `equations.rs` for its SIMD form.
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

#[derive(Clone, Copy, Debug)]
pub struct SignatureCheck<'a> {
    pub signature: &'a [u8; 64],
    pub signer: &'a [u8; 32],
    pub message: &'a [u8],
}

/// Verifies each signature separately, because ed25519 batch verification accepts some that agave rejects.
#[must_use]
pub fn verify_each(claims: &[SignatureCheck<'_>]) -> Vec<bool> {
    #[cfg(target_arch = "x86_64")]
    if let Some(answers) = verify_with_simd(claims) {
        return answers;
    }
    claims.iter().map(verify).collect()
}

/// Verifies signatures with SIMD. Returns `None` with `--portable-crypto`, an unsupported CPU or too small a batch.
#[cfg(target_arch = "x86_64")]
fn verify_with_simd(claims: &[SignatureCheck<'_>]) -> Option<Vec<bool>> {
    if is_portable_crypto() {
        return None;
    }
    equations::EIGHT.verify_each(claims).or_else(|| equations::FOUR.verify_each(claims))
}

#[cfg(test)]
mod tests;
