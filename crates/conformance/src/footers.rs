//! Makes random Alpenglow footers with real BLS signatures. Some break a rule, and both banks must refuse those.

use {
    crate::{dice::Dice, world::World},
    tandem_bank::Bank,
    tandem_bls::{AggregateSignature, BlsPublicKey, BlsSecretKey, Vote, bitmap},
    tandem_entry::{Aggregate, Finalized, Footer, SlotVotes},
    tandem_types::BlockId,
};

/// The shred version that the votes of all chains are signed for.
pub const SHRED_VERSION: u16 = 7;

/// Has the BLS keys of the validators of the genesis. Those that are created later never vote.
pub(crate) struct Footers(Vec<(BlsPublicKey, BlsSecretKey)>);

impl Footers {
    /// Derives the keys from the validators' identities.
    pub fn new(world: &World) -> Self {
        let keys = world.identities.iter().filter_map(|identity| BlsSecretKey::derive(world.keypair(identity)?));
        Self(keys.filter_map(|key| Some((BlsPublicKey::read(key.public_key())?, key))).collect())
    }

    /// Returns a footer without a bank hash. About `turnout` percent of the validators are rewarded.
    pub fn random(&self, bank: &Bank, dice: &mut Dice, turnout: u64) -> Footer {
        let (earliest, latest) = (bank.nearest_time(0), bank.nearest_time(u64::MAX));
        let time_ns = match dice.below(40) {
            0 => earliest - 1,
            1 => latest + 1,
            2 | 3 => earliest,
            4 | 5 => latest,
            _ => earliest + dice.below(latest - earliest),
        };
        let block = BlockId(dice.hash());
        let slot = bank.slot().saturating_sub(if dice.percent(96) { 8 } else { 7 + dice.below(3) });
        let skipped = self.sign(Vote::Skip { slot }, bank, dice, turnout / 5).map(|votes| SlotVotes { slot, votes });
        let notarized = self.sign(Vote::Notarize { slot, block }, bank, dice, turnout);
        let notarized = notarized.map(|votes| (block, SlotVotes { slot, votes }));
        Footer { time_ns, skipped, notarized, finalized: self.finalization(bank, dice), ..Footer::default() }
    }

    fn finalization(&self, bank: &Bank, dice: &mut Dice) -> Option<Finalized> {
        let age = if dice.percent(90) { dice.below(3) } else { dice.below(200) };
        let (slot, block) = (bank.parent_slot().saturating_sub(age), BlockId(dice.hash()));
        let notarize = self.sign(Vote::Notarize { slot, block }, bank, dice, 90)?;
        match dice.below(3) {
            0 => None,
            1 => Some(Finalized { slot, block, votes: notarize, notarized: None }),
            _ => {
                let votes = self.sign(Vote::Finalize { slot }, bank, dice, 90)?;
                Some(Finalized { slot, block, votes, notarized: Some(notarize) })
            }
        }
    }

    /// Returns the votes of about `percent` of the validators, or `None` if none was drawn.
    fn sign(&self, vote: Vote, bank: &Bank, dice: &mut Dice, percent: u64) -> Option<Aggregate> {
        let version = SHRED_VERSION + u16::from(dice.percent(1));
        let voters = bank.ranks(vote.slot()).ok()?.voters().iter().enumerate().filter(|_| dice.percent(percent));
        let signed = voters.filter_map(|(rank, voter)| {
            let (_, key) = self.0.iter().find(|(public, _)| *public == voter.key)?;
            Some((rank, AggregateSignature::of_verified(key.sign(vote, version))?))
        });
        let (ranks, mut signatures): (Vec<usize>, Vec<AggregateSignature>) = signed.unzip();
        let mut sum = signatures.pop()?;
        signatures.iter().for_each(|signature| sum.add(signature));
        Some(Aggregate { signature: sum.to_short_bytes(), signers: bitmap(&ranks, &[]) })
    }
}
