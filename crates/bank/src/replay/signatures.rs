//! Verifies the transaction signatures of a block during replay.
//!
//! The batch verifier uses hand-written SIMD code. If it rejected a valid signature, this node would mark a block dead
//! that the cluster accepts. So ed25519-dalek verifies each rejected transaction again, and its answer decides.

use {
    super::workers::VerifyBatch,
    crate::DeadBlock,
    tandem_entry::SignedMessage,
    tandem_types::{Slot, TransactionError},
};

/// Fails with the first transaction that both `verify_batch` and ed25519-dalek reject.
pub(super) fn verify(slot: Slot, batch: &[SignedMessage], verify_batch: VerifyBatch) -> Result<(), DeadBlock> {
    let mut rejected = batch.iter().zip(verify_batch(batch)).filter(|(_, is_valid)| !is_valid).map(|(tx, _)| tx);
    match rejected.find(|tx| is_confirmed_invalid(slot, tx)).map(SignedMessage::signature) {
        Some(signature) => Err(DeadBlock::Transaction { signature, error: TransactionError::SignatureFailure }),
        None => Ok(()),
    }
}

fn is_confirmed_invalid(slot: Slot, rejected: &SignedMessage) -> bool {
    let is_valid = rejected.verify_with_dalek();
    if is_valid {
        tracing::error!(
            slot,
            signature = %rejected.signature(),
            "the SIMD ed25519 verifier rejected a transaction that ed25519-dalek accepts, so replay continues. \
             This is a bug in Tandem or a processor fault: restart with --portable-crypto and report it"
        );
    }
    !is_valid
}
