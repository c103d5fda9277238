//! Implements the revocable permission to sign for the staked identity.

use {
    crate::refusal::Refusal,
    std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    tandem_types::Term,
};

/// A counter of unlocks and locks, which is odd while the keys are unlocked. A permit is valid for one odd value, so a
/// single increment revokes all copies of all permits.
#[derive(Clone, Debug, Default)]
pub(crate) struct PermitCounter(Arc<AtomicU64>);

impl PermitCounter {
    /// Revokes all earlier permits and returns one for `term`.
    pub fn unlock(&self, term: Term) -> Permit {
        self.lock();
        let epoch = self.0.fetch_add(1, Ordering::SeqCst) + 1;
        Permit { term, epoch, gate: self.clone() }
    }

    /// Revokes all permits.
    pub fn lock(&self) {
        // Only the role stage locks and unlocks, so the counter cannot change between the load and the increment.
        if self.0.load(Ordering::SeqCst) % 2 == 1 {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Returns whether a valid permit exists.
    pub fn is_unlocked(&self) -> bool {
        self.0.load(Ordering::SeqCst) % 2 == 1
    }
}

/// The permission to sign during one ownership of the identity, from `Keyring::unlock` until `Keyring::lock`.
#[derive(Clone, Debug)]
pub struct Permit {
    term: Term,
    epoch: u64,
    gate: PermitCounter,
}

impl Permit {
    /// Returns the term of ownership of the identity that this permit was issued for.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns whether the permit has not been revoked.
    pub fn valid(&self) -> bool {
        self.gate.0.load(Ordering::SeqCst) == self.epoch
    }

    /// Fails if this permit is revoked, or the vote or leader slot was recorded in another term of identity ownership.
    pub(crate) fn admits(&self, recorded: Term) -> Result<(), Refusal> {
        if !self.valid() {
            return Err(Refusal::Locked);
        }
        if recorded != self.term {
            return Err(Refusal::OtherTerm { recorded, permitted: self.term });
        }
        Ok(())
    }
}
