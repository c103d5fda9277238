//! Which votes of our vote account are ours, under Alpenglow: the last ones this process released. What others show of any other was cast by somebody
//! else with our keys (a twin), or by an owner before us; the role machine knows the difference.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, PoisonError},
    },
    tandem_bls::Vote,
    tandem_types::Slot,
};

#[derive(Default)]
pub struct OwnVotes {
    /// The cluster began anew after this slot: whatever was cast before says nothing.
    begins_after: Slot,
    released: Mutex<VecDeque<Vote>>,
}

impl OwnVotes {
    /// Of a cluster that was restarted after this slot.
    pub fn after(begins_after: Slot) -> Self {
        Self { begins_after, ..Self::default() }
    }

    /// To be called before the vote goes anywhere, so that it is never met before it is known. What is sent again is known already.
    pub fn releases(&self, vote: Vote) {
        let mut released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        if released.contains(&vote) {
            return;
        }
        if released.len() >= KEPT_MAX {
            released.pop_front();
        }
        released.push_back(vote);
    }

    /// Our vote account has cast a vote in this slot that `may_be` describes. True: this process has released none like it. What is older than all we
    /// remember is not judged.
    pub fn is_foreign(&self, slot: Slot, may_be: impl Fn(&Vote) -> bool) -> bool {
        let released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        let is_forgotten = released.len() >= KEPT_MAX && released.front().is_some_and(|oldest| slot <= oldest.slot());
        let counts = slot > self.begins_after || self.begins_after == 0;
        counts && !is_forgotten && !released.iter().rev().any(|vote| vote.slot() == slot && may_be(vote))
    }
}

/// Two are cast in a slot: minutes.
const KEPT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    fn skip(slot: Slot) -> Vote {
        Vote::Skip { slot }
    }

    #[test]
    fn what_was_released_here_is_ours_and_nothing_else() {
        let votes = OwnVotes::default();
        assert!(votes.is_foreign(5, |_| true), "nothing was released yet");
        votes.releases(skip(5));
        assert!(!votes.is_foreign(5, |_| true) && !votes.is_foreign(5, |vote| *vote == skip(5)));
        assert!(votes.is_foreign(5, |vote| matches!(vote, Vote::Finalize { .. })), "the slot, and another word");
        assert!(votes.is_foreign(6, |_| true));
        let restarted = OwnVotes::after(5);
        assert!(!restarted.is_foreign(5, |_| true) && restarted.is_foreign(6, |_| true));
    }

    #[test]
    fn memory_is_bounded_and_what_is_sent_again_takes_none() {
        let votes = OwnVotes::default();
        (0..5_000).for_each(|slot| votes.releases(skip(slot)));
        (0..5_000).for_each(|_| votes.releases(skip(4_999)));
        assert_eq!(votes.released.lock().expect("not poisoned").len(), KEPT_MAX);
        assert!(!votes.is_foreign(4_998, |_| true));
        assert!(!votes.is_foreign(3, |_| true), "ours, long ago");
        assert!(votes.is_foreign(5_000, |_| true));
    }
}
