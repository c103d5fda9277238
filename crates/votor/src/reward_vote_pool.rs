//! Builds a footer's reward certificates, which name the validators that voted Notarize or Skip eight slots earlier.
//! Late votes count too, so this is separate from the consensus pool, which forgets finalized slots.

use {
    crate::{Signatures, tally::Tally},
    std::collections::BTreeMap,
    tandem_bls::Vote,
    tandem_types::{BlockId, Slot},
};

/// The slots from a vote to its reward (agave-votor-messages 4.4.0 reward_certificate.rs: NUM_SLOTS_FOR_REWARD).
pub const NUM_SLOTS_FOR_REWARD: Slot = 8;

/// The Notarize and Skip votes of the slots that are not yet rewarded.
#[derive(Debug)]
pub struct RewardVotePool<S> {
    tallies: BTreeMap<Slot, Tally<S>>,
}

/// The skip and notarization reward certificates of one slot.
#[derive(Clone, PartialEq, Debug)]
pub struct RewardCertificates<S> {
    pub skipped: Option<AggregateVote<S>>,
    /// The Notarize votes for the slot's block with the most stake, since a footer can name only one.
    pub notarized: Option<(BlockId, AggregateVote<S>)>,
}

/// An aggregate signature with its signers, encoded by `tandem_bls::bitmap`.
#[derive(Clone, PartialEq, Debug)]
pub struct AggregateVote<S> {
    pub signature: S,
    pub signers: Vec<u8>,
}

impl<S> Default for RewardVotePool<S> {
    fn default() -> Self {
        Self { tallies: BTreeMap::new() }
    }
}

impl<S: Signatures> RewardVotePool<S> {
    /// Returns false if `add` would reject this aggregate, because one of its voters repeats or contradicts a vote.
    pub fn admits(&self, ranks: &[usize], vote: Vote) -> bool {
        !earns_reward(vote) || self.tallies.get(&vote.slot()).unwrap_or(&Tally::default()).admits(ranks, vote).is_ok()
    }

    /// Adds a verified aggregate vote by the validators in `ranks`, whose stakes sum to `stake`. The whole aggregate is
    /// ignored if one of them has already cast this vote or a conflicting one.
    pub fn add(&mut self, (ranks, stake): (&[usize], u64), vote: Vote, signature: &S) {
        if earns_reward(vote) {
            // Repeated and conflicting votes are ignored.
            let _known = self.tallies.entry(vote.slot()).or_default().add(ranks, stake, vote, signature);
        }
    }

    /// Returns the reward certificates for the votes in `slot`.
    pub fn of(&self, slot: Slot) -> Option<RewardCertificates<S>> {
        self.tallies.get(&slot).map(Tally::reward_certificates)
    }

    /// Drops the votes of slots before `below`, which can no longer be rewarded.
    pub fn forget(&mut self, below: Slot) {
        self.tallies = self.tallies.split_off(&below);
    }
}

/// Returns whether this kind of vote goes into a reward certificate.
pub fn earns_reward(vote: Vote) -> bool {
    match vote {
        Vote::Notarize { .. } | Vote::Skip { .. } => true,
        Vote::Finalize { .. } | Vote::NotarizeFallback { .. } | Vote::SkipFallback { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::Hash};

    #[derive(Clone, Copy, PartialEq, Debug, Default)]
    struct Number(i64);

    impl Signatures for Number {
        fn add(&mut self, other: &Self) {
            self.0 += other.0;
        }
    }

    fn block(n: u8) -> BlockId {
        BlockId(Hash::new_from_array([n; 32]))
    }

    fn pay(votes: &[(usize, u64, Vote, i64)]) -> RewardCertificates<Number> {
        let mut pay = RewardVotePool::default();
        for (rank, stake, vote, signature) in votes {
            pay.add((&[*rank], *stake), *vote, &Number(*signature));
        }
        pay.of(4).unwrap()
    }

    #[test]
    fn skips_and_the_block_with_the_most_stake_are_paid() {
        let notarize = |n| Vote::Notarize { slot: 4, block: block(n) };
        let reward_certificates = pay(&[
            (0, 10, notarize(1), 1),
            (1, 10, notarize(1), 2),
            (2, 30, notarize(2), 4),
            (3, 5, Vote::Skip { slot: 4 }, 8),
            (3, 5, Vote::Skip { slot: 4 }, 8),
            (3, 5, notarize(2), 16),
            (4, 50, Vote::Finalize { slot: 4 }, 32),
            (4, 50, Vote::SkipFallback { slot: 4 }, 64),
        ]);
        let signed =
            |signature, signers: &[u8]| AggregateVote { signature: Number(signature), signers: signers.to_vec() };
        assert_eq!(
            reward_certificates.skipped,
            Some(signed(8, &[0, 4, 0, 0b1000])),
            "once, and not for its change of mind"
        );
        assert_eq!(reward_certificates.notarized, Some((block(2), signed(4, &[0, 3, 0, 0b100]))));
    }

    /// Reward certificates omit votes whose BLS signatures sum to zero, which validators can arrange by their choice of
    /// keys. Such an aggregate would fail verification, and so make our block dead.
    #[test]
    fn what_adds_up_to_nothing_is_left_out() {
        let notarize = |n| Vote::Notarize { slot: 4, block: block(n) };
        let skip = Vote::Skip { slot: 4 };
        let reward_certificates = pay(&[
            (0, 10, skip, 1),
            (1, 10, skip, -1),
            (2, 9, notarize(1), 3),
            (3, 9, notarize(1), -3),
            (4, 1, notarize(2), 5),
        ]);
        assert_eq!(
            (reward_certificates.skipped, reward_certificates.notarized.map(|(block, _)| block)),
            (None, Some(block(2)))
        );
    }

    #[test]
    fn what_is_paid_is_forgotten() {
        let mut pay = RewardVotePool::default();
        pay.add((&[0], 1), Vote::Skip { slot: 4 }, &Number(1));
        pay.add((&[0], 1), Vote::Skip { slot: 5 }, &Number(1));
        pay.forget(5);
        assert_eq!((pay.of(4), pay.of(5).is_some()), (None, true));
    }
}
