//! Lets an owner find out from finalized blocks that its own votes do not reach the chain.

use {std::collections::VecDeque, tandem_types::Slot};

/// What an owner sees of the chain at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RootSample {
    /// The highest slot replayed.
    pub tip: Slot,
    /// The newest finalized slot.
    pub root: Slot,
    /// The last slot that the vote account has voted for, as of the root.
    pub landed_vote: Option<Slot>,
    /// Is true if the vote account's votes count in this epoch.
    pub has_stake: bool,
}

/// Tracks which of the latest roots brought a new vote. It counts roots rather than time or slots, so a cluster that
/// stands still adds no evidence. Each term starts with a new one.
#[derive(Debug, Default)]
pub struct Landing {
    /// Roots up to this slot cannot have this owner's votes yet.
    judged_after: Option<Slot>,
    last: (Slot, Option<Slot>),
    brought_vote: VecDeque<bool>,
    is_failing: bool,
}

impl Landing {
    /// Notes the chain. Returns whether votes are landing, or `None` while there is too little evidence.
    pub fn note(&mut self, sample: RootSample) -> Option<bool> {
        if !sample.has_stake {
            *self = Self::default();
            return None;
        }
        let judged_after = *self.judged_after.get_or_insert(sample.tip.saturating_add(REWARD_DELAY_SLOTS));
        if sample.root > self.last.0 {
            if sample.root > judged_after {
                if self.brought_vote.len() == ROOTS_JUDGED {
                    self.brought_vote.pop_front();
                }
                self.brought_vote.push_back(sample.landed_vote > self.last.1);
            }
            self.last = (sample.root, sample.landed_vote);
        }
        let landed_in = |roots| self.brought_vote.iter().rev().take(roots).filter(|landed| **landed).count();
        if landed_in(2 * VOTES_MIN) >= VOTES_MIN {
            self.is_failing = false;
            return Some(true);
        }
        self.is_failing |= self.brought_vote.len() == ROOTS_JUDGED && landed_in(ROOTS_JUDGED) < VOTES_MIN;
        self.is_failing.then_some(false)
    }
}

/// Under Alpenglow a vote is rewarded this many slots later.
const REWARD_DELAY_SLOTS: Slot = 8;
/// Votes are not landing when fewer than `VOTES_MIN` of this many roots brought one.
const ROOTS_JUDGED: usize = 48;
const VOTES_MIN: usize = 8;

#[cfg(test)]
mod tests {
    use {super::*, std::ops::Range};

    /// Finalizes these slots, in which the votes for which `lands` holds are rewarded, and returns the last result.
    fn run(landing: &mut Landing, roots: Range<Slot>, has_stake: bool, lands: fn(Slot) -> bool) -> Option<bool> {
        let sample = |root: Slot| {
            let landed_vote = (0..root - 7).rev().find(|slot| lands(*slot));
            RootSample { tip: root + 1, root, landed_vote, has_stake }
        };
        roots.fold(None, |_, root| landing.note(sample(root)))
    }

    #[test]
    fn votes_that_stop_or_rarely_land_are_noticed_until_they_land_again() {
        let landing = &mut Landing::default();
        let lands = |slot| !(200..300).contains(&slot);
        assert_eq!(run(landing, 100..200, true, lands), Some(true));
        assert_eq!(run(landing, 200..235, true, lands), None, "a pause of five seconds is not enough");
        assert_eq!(run(landing, 235..255, true, lands), Some(false));
        assert_eq!(run(landing, 255..312, true, lands), Some(false));
        assert_eq!(run(landing, 312..320, true, lands), Some(true));
        assert_eq!(run(&mut Landing::default(), 100..200, true, |slot| slot % 10 == 0), Some(false));
    }

    #[test]
    fn a_new_owner_a_halted_cluster_and_an_account_without_stake_are_not_blamed() {
        assert_eq!(run(&mut Landing::default(), 100..150, true, |_| false), None);
        let landing = &mut Landing::default();
        assert_eq!(run(landing, 100..300, false, |_| false), None);
        assert_eq!(run(landing, 300..350, true, |_| false), None);
        for _ in 0..1_000 {
            assert_eq!(run(landing, 349..350, true, |_| false), None);
        }
    }
}
