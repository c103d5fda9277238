//! The process-wide switch (`--portable-crypto`) that turns off Tandem's hand-written SIMD code.
//!
//! Ed25519 verification, the accounts lattice hash, Reed-Solomon coding and the Turbine shuffle read it. It lives in
//! this crate because the others are built on top of it. The switch changes only the speed, never a result.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_PORTABLE: AtomicBool = AtomicBool::new(false);

/// Turns off Tandem's own SIMD code in this process. Libraries such as curve25519-dalek and blake3 keep theirs.
pub fn use_portable_crypto() {
    IS_PORTABLE.store(true, Ordering::Relaxed);
}

/// Returns true once `use_portable_crypto` has been called.
#[inline]
#[must_use]
pub fn is_portable_crypto() -> bool {
    IS_PORTABLE.load(Ordering::Relaxed)
}
