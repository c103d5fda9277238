//! Caches the work of an epoch boundary for all children of the epoch's last bank.

use {
    std::sync::Mutex,
    tandem_epoch::{EpochActivation, RewardsCalculation, VoteAccounts},
    tandem_types::Epoch,
};

/// The results of the two passes over all delegations, cached in an epoch's last bank. If the next leader is skipped,
/// another child reuses them. Each cache key has all inputs that can differ between two children.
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
    /// Returns the cached value or computes it. `compute` runs unlocked, as the rayon threads it awaits may call this.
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
