//! Tracks whether our vote account's Alpenglow votes were included in certificates, whichever machine cast them.

use {
    std::{
        collections::{BTreeSet, VecDeque},
        sync::{Mutex, PoisonError},
    },
    tandem_status::admission::InclusionOutcomes,
    tandem_telemetry::Tally,
    tandem_types::Slot,
};

pub struct VoteInclusion {
    /// Slots counted by where our vote was included: a consensus `certificate`, only the `reward` one, or `none`.
    pub all: Tally<3>,
    seen: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The slots in which a certificate includes our vote, and whose rewards are not settled yet.
    certified: BTreeSet<Slot>,
    /// The outcomes of the most recently settled slots.
    recent: VecDeque<&'static str>,
}

impl Default for VoteInclusion {
    fn default() -> Self {
        Self { all: Tally::new([CERTIFICATE, NONE, REWARD]), seen: Mutex::default() }
    }
}

impl VoteInclusion {
    /// Records that a certificate for `slot` includes our vote.
    pub fn certified(&self, slot: Slot) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.certified.insert(slot);
        if seen.certified.len() > OPEN_MAX {
            seen.certified.pop_first();
        }
    }

    /// Counts the outcome of `slot` once a finalized block has paid its vote rewards. Later certificates do not count.
    pub fn settled(&self, slot: Slot, is_paid: bool) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = match (seen.certified.contains(&slot), is_paid) {
            (true, _) => CERTIFICATE,
            (false, true) => REWARD,
            (false, false) => NONE,
        };
        seen.certified = seen.certified.split_off(&slot.saturating_add(1));
        if seen.recent.len() >= RECENT {
            seen.recent.pop_front();
        }
        seen.recent.push_back(outcome);
        self.all.add(outcome);
    }

    /// Returns the outcomes of our votes in the last hundred settled slots.
    pub fn recent(&self) -> InclusionOutcomes {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let count = |outcome| seen.recent.iter().filter(|other| **other == outcome).count();
        InclusionOutcomes { in_certificate: count(CERTIFICATE), in_reward: count(REWARD), lost: count(NONE) }
    }
}

const CERTIFICATE: &str = "certificate";
const REWARD: &str = "reward";
const NONE: &str = "none";
/// The most unsettled slots that are remembered. Rewards normally settle after eight slots.
const OPEN_MAX: usize = 1_024;
const RECENT: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_is_in_a_certificate_or_paid_or_lost() {
        let outcomes = VoteInclusion::default();
        (0..5_000).for_each(|slot| outcomes.certified(slot));
        outcomes.certified(5_002);
        for (slot, is_paid) in [(4_999, true), (5_000, true), (5_001, false), (5_002, false)] {
            outcomes.settled(slot, is_paid);
        }
        assert_eq!(outcomes.recent(), InclusionOutcomes { in_certificate: 2, in_reward: 1, lost: 1 });
        (6_000..6_200).for_each(|slot| outcomes.settled(slot, false));
        assert_eq!(outcomes.recent(), InclusionOutcomes { in_certificate: 0, in_reward: 0, lost: 100 });
        assert_eq!(outcomes.all.all(), [(CERTIFICATE, 2), (NONE, 201), (REWARD, 1)]);
    }
}
