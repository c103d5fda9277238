//! Remembers the Alpenglow votes that this process sent recently. Any other valid vote of our account is from a
//! duplicate instance or the identity's previous owner, and the failover logic decides which.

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
    /// The slot of the cluster restart, or 0. Votes up to this slot are never attributed to another process.
    begins_after: Slot,
    released: Mutex<VecDeque<Vote>>,
}

impl OwnVotes {
    /// Creates an empty list of sent votes. `begins_after` is the slot of a cluster restart, or 0 if there was none.
    pub fn after(begins_after: Slot) -> Self {
        Self { begins_after, ..Self::default() }
    }

    /// Remembers that this process sends `vote`. Call it before sending, or the vote could come back from the network
    /// first and look like that of a duplicate instance.
    pub fn note_sent(&self, vote: Vote) {
        let mut released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        if released.contains(&vote) {
            return;
        }
        if released.len() >= KEPT_MAX {
            released.pop_front();
        }
        released.push_back(vote);
    }

    /// Returns whether a vote of our account for `slot` came from another process, because none that we sent matches
    /// `may_be`. Returns false if the slot is too old to tell.
    pub fn is_foreign(&self, slot: Slot, may_be: impl Fn(&Vote) -> bool) -> bool {
        let released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        let is_forgotten = released.len() >= KEPT_MAX && released.front().is_some_and(|oldest| slot <= oldest.slot());
        let counts = slot > self.begins_after || self.begins_after == 0;
        counts && !is_forgotten && !released.iter().rev().any(|vote| vote.slot() == slot && may_be(vote))
    }
}

/// The number of votes remembered, which covers several minutes at two votes per slot.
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
        votes.note_sent(skip(5));
        assert!(!votes.is_foreign(5, |_| true) && !votes.is_foreign(5, |vote| *vote == skip(5)));
        assert!(votes.is_foreign(5, |vote| matches!(vote, Vote::Finalize { .. })), "the slot, and another word");
        assert!(votes.is_foreign(6, |_| true));
        let restarted = OwnVotes::after(5);
        assert!(!restarted.is_foreign(5, |_| true) && restarted.is_foreign(6, |_| true));
    }

    #[test]
    fn memory_is_bounded_and_what_is_sent_again_takes_none() {
        let votes = OwnVotes::default();
        (0..5_000).for_each(|slot| votes.note_sent(skip(slot)));
        (0..5_000).for_each(|_| votes.note_sent(skip(4_999)));
        assert_eq!(votes.released.lock().expect("not poisoned").len(), KEPT_MAX);
        assert!(!votes.is_foreign(4_998, |_| true));
        assert!(!votes.is_foreign(3, |_| true), "ours, long ago");
        assert!(votes.is_foreign(5_000, |_| true));
    }
}
