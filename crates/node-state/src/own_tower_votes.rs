//! Remembers the signatures of the Tower votes that this process sent recently. Any other valid vote of our account is
//! from a duplicate instance or the identity's previous owner, and the failover logic decides which.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, PoisonError},
    },
    tandem_types::{Signature, Slot},
};

#[derive(Default)]
pub struct OwnTowerVotes {
    released: Mutex<VecDeque<(Slot, Signature)>>,
}

impl OwnTowerVotes {
    /// Remembers that this process sends this vote. Call it before sending, or the vote could come back from the
    /// network first and look like that of a duplicate instance.
    pub fn note_sent(&self, slot: Slot, signature: Signature) {
        let mut released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        if released.len() >= KEPT_MAX {
            released.pop_front();
        }
        released.push_back((slot, signature));
    }

    /// Returns whether another process sent this vote of our account. Returns false if the vote is too old to tell.
    pub fn is_foreign(&self, slot: Slot, signature: &Signature) -> bool {
        let released = self.released.lock().unwrap_or_else(PoisonError::into_inner);
        let is_forgotten = released.len() >= KEPT_MAX && released.front().is_some_and(|(oldest, _)| slot <= *oldest);
        !is_forgotten && !released.iter().rev().any(|(_, known)| known == signature)
    }
}

/// The number of votes remembered, which covers several minutes.
const KEPT_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    fn signature(number: u64) -> Signature {
        let mut bytes = [7; 64];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        Signature::from(bytes)
    }

    #[test]
    fn what_was_released_here_is_ours_and_nothing_else() {
        let votes = OwnTowerVotes::default();
        assert!(votes.is_foreign(5, &signature(5)), "nothing was released yet");
        votes.note_sent(5, signature(5));
        assert!(!votes.is_foreign(5, &signature(5)));
        assert!(votes.is_foreign(5, &signature(6)), "the same slot, voted for by another");
        // A refreshed vote is another transaction for the same slot.
        votes.note_sent(5, signature(6));
        assert!(!votes.is_foreign(5, &signature(6)) && !votes.is_foreign(5, &signature(5)));
    }

    #[test]
    fn memory_is_bounded_and_what_was_forgotten_is_not_judged() {
        let votes = OwnTowerVotes::default();
        (0..3_000).for_each(|slot| votes.note_sent(slot, signature(slot)));
        assert_eq!(votes.released.lock().expect("not poisoned").len(), KEPT_MAX);
        assert!(!votes.is_foreign(2_999, &signature(2_999)));
        assert!(!votes.is_foreign(3, &signature(3)), "ours, long ago");
        assert!(votes.is_foreign(2_999, &signature(9_999)) && votes.is_foreign(3_500, &signature(3_500)));
    }
}
