//! Who is paid: a leader's footer names those who notarized or skipped the slot eight before its own, and for nothing else do voters earn anything. The
//! pool forgets a slot once it has a final block, and late votes count here all the same.

use {
    crate::{Signatures, tally::Tally},
    std::collections::BTreeMap,
    tandem_bls::Vote,
    tandem_types::{BlockId, Slot},
};

/// Slots from a vote to the block that pays it (agave-votor-messages 4.4.0 reward_certificate.rs: NUM_SLOTS_FOR_REWARD).
pub const PAID_AFTER: Slot = 8;

/// Votes of the slots that are yet to be paid.
#[derive(Debug)]
pub struct Pay<S> {
    tallies: BTreeMap<Slot, Tally<S>>,
}

/// The votes of one slot that earn something.
#[derive(Clone, PartialEq, Debug)]
pub struct Earned<S> {
    pub skipped: Option<Signed<S>>,
    /// Of its blocks only one can be named: the one with the most stake.
    pub notarized: Option<(BlockId, Signed<S>)>,
}

/// One signature for all, and whose it is, as `tandem_bls::bitmap` writes it.
#[derive(Clone, PartialEq, Debug)]
pub struct Signed<S> {
    pub signature: S,
    pub signers: Vec<u8>,
}

impl<S> Default for Pay<S> {
    fn default() -> Self {
        Self { tallies: BTreeMap::new() }
    }
}

impl<S: Signatures> Pay<S> {
    /// Whether `add` would not leave these out for the sake of one of them.
    pub fn admits(&self, ranks: &[usize], vote: Vote) -> bool {
        !earns(vote) || self.tallies.get(&vote.slot()).unwrap_or(&Tally::default()).admits(ranks, vote).is_ok()
    }

    /// Takes the votes of all these or of none: they have `stake` together, and one signature that was checked. Of two that contradict each other the
    /// first counts.
    pub fn add(&mut self, (ranks, stake): (&[usize], u64), vote: Vote, signature: &S) {
        if earns(vote) {
            // What was cast before is no news.
            let _known = self.tallies.entry(vote.slot()).or_default().add(ranks, stake, vote, signature);
        }
    }

    /// Who earned something in `slot`.
    pub fn of(&self, slot: Slot) -> Option<Earned<S>> {
        self.tallies.get(&slot).map(Tally::earned)
    }

    /// Slots below this one are paid, or never will be.
    pub fn forget(&mut self, below: Slot) {
        self.tallies = self.tallies.split_off(&below);
    }
}

/// Whether this kind of vote is paid.
pub fn earns(vote: Vote) -> bool {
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

    fn pay(votes: &[(usize, u64, Vote, i64)]) -> Earned<Number> {
        let mut pay = Pay::default();
        for (rank, stake, vote, signature) in votes {
            pay.add((&[*rank], *stake), *vote, &Number(*signature));
        }
        pay.of(4).unwrap()
    }

    #[test]
    fn skips_and_the_block_with_the_most_stake_are_paid() {
        let notarize = |n| Vote::Notarize { slot: 4, block: block(n) };
        let earned = pay(&[
            (0, 10, notarize(1), 1),
            (1, 10, notarize(1), 2),
            (2, 30, notarize(2), 4),
            (3, 5, Vote::Skip { slot: 4 }, 8),
            (3, 5, Vote::Skip { slot: 4 }, 8),
            (3, 5, notarize(2), 16),
            (4, 50, Vote::Finalize { slot: 4 }, 32),
            (4, 50, Vote::SkipFallback { slot: 4 }, 64),
        ]);
        let signed = |signature, signers: &[u8]| Signed { signature: Number(signature), signers: signers.to_vec() };
        assert_eq!(earned.skipped, Some(signed(8, &[0, 4, 0, 0b1000])), "once, and not for its change of mind");
        assert_eq!(earned.notarized, Some((block(2), signed(4, &[0, 3, 0, 0b100]))));
    }

    /// Voters can choose keys whose signatures cancel each other out; nobody could check such a sum, and the block would be dead.
    #[test]
    fn what_adds_up_to_nothing_is_left_out() {
        let notarize = |n| Vote::Notarize { slot: 4, block: block(n) };
        let skip = Vote::Skip { slot: 4 };
        let earned = pay(&[
            (0, 10, skip, 1),
            (1, 10, skip, -1),
            (2, 9, notarize(1), 3),
            (3, 9, notarize(1), -3),
            (4, 1, notarize(2), 5),
        ]);
        assert_eq!((earned.skipped, earned.notarized.map(|(block, _)| block)), (None, Some(block(2))));
    }

    #[test]
    fn what_is_paid_is_forgotten() {
        let mut pay = Pay::default();
        pay.add((&[0], 1), Vote::Skip { slot: 4 }, &Number(1));
        pay.add((&[0], 1), Vote::Skip { slot: 5 }, &Number(1));
        pay.forget(5);
        assert_eq!((pay.of(4), pay.of(5).is_some()), (None, true));
    }
}
