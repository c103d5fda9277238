//! Caches the new epoch's stakes and rewards, so that forks from the previous epoch's last bank compute them only once.

use {
    std::sync::Mutex,
    tandem_epoch::{EpochActivation, RewardsCalculation, VoteAccounts},
    tandem_types::Epoch,
};

/// The stake activations and rewards of an epoch boundary, cached in the epoch's last bank. If the next block is
/// skipped, another child bank reuses them. Each cache key has all inputs that can differ between two children.
#[derive(Default)]
pub(crate) struct NextEpoch {
    pub(crate) activation: CachedValue<Epoch, EpochActivation>,
    pub(crate) rewards: CachedValue<(Epoch, u64, VoteAccounts), RewardsCalculation>,
}

/// A cache of one computed value, with the key that it was computed for.
pub(crate) struct CachedValue<Q, A>(pub(crate) Mutex<Option<(Q, A)>>);

impl<Q, A> Default for CachedValue<Q, A> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<Q: PartialEq, A: Clone> CachedValue<Q, A> {
    /// Returns the cached value for the key `question`, or computes it. No lock is held during `compute`, because it
    /// waits for rayon threads that may call this function too, which would deadlock.
    pub(crate) fn answer(&self, question: Q, compute: impl FnOnce() -> A) -> A {
        let kept = || self.0.lock().expect("invariant: no panic while it is held");
        if let Some((_, answer)) = kept().as_ref().filter(|(asked, _)| *asked == question) {
            return answer.clone();
        }
        let answer = compute();
        *kept() = Some((question, answer.clone()));
        answer
    }
}
