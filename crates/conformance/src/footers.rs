//! Makes random Alpenglow footers with real BLS signatures. Some are invalid, and our bank and agave's must refuse
//! them.

use {
    crate::{rng::ChainRng, world::World},
    tandem_bank::Bank,
    tandem_bls::{AggregateSignature, BlsPublicKey, BlsSecretKey, Vote, bitmap},
    tandem_entry::{Aggregate, FinalCertificate, Footer, RewardCertificate},
    tandem_types::BlockId,
};

/// The shred version that the votes in all generated chains are signed for.
pub const SHRED_VERSION: u16 = 7;

/// A generator of Alpenglow footers, with the genesis validators' BLS keys. Validators created later never vote.
pub(crate) struct Footers(Vec<(BlsPublicKey, BlsSecretKey)>);

impl Footers {
    /// Derives the BLS keys from the validators' identities.
    pub fn new(world: &World) -> Self {
        let keys = world.identities.iter().filter_map(|identity| BlsSecretKey::derive(world.keypair(identity)?));
        Self(keys.filter_map(|key| Some((BlsPublicKey::read(key.public_key())?, key))).collect())
    }

    /// Returns a random footer without a bank hash. It rewards the votes of about `turnout` percent of the validators.
    pub fn random(&self, bank: &Bank, rng: &mut ChainRng, turnout: u64) -> Footer {
        let (earliest, latest) = (bank.nearest_time(0), bank.nearest_time(u64::MAX));
        let time_ns = match rng.below(40) {
            0 => earliest - 1,
            1 => latest + 1,
            2 | 3 => earliest,
            4 | 5 => latest,
            _ => earliest + rng.below(latest - earliest),
        };
        let block = BlockId(rng.hash());
        let slot = bank.slot().saturating_sub(if rng.percent(96) { 8 } else { 7 + rng.below(3) });
        let skipped =
            self.sign(Vote::Skip { slot }, bank, rng, turnout / 5).map(|votes| RewardCertificate { slot, votes });
        let notarized = self.sign(Vote::Notarize { slot, block }, bank, rng, turnout);
        let notarized = notarized.map(|votes| (block, RewardCertificate { slot, votes }));
        Footer { time_ns, skipped, notarized, finalized: self.finalization(bank, rng), ..Footer::default() }
    }

    fn finalization(&self, bank: &Bank, rng: &mut ChainRng) -> Option<FinalCertificate> {
        let age = if rng.percent(90) { rng.below(3) } else { rng.below(200) };
        let (slot, block) = (bank.parent_slot().saturating_sub(age), BlockId(rng.hash()));
        let notarize = self.sign(Vote::Notarize { slot, block }, bank, rng, 90)?;
        match rng.below(3) {
            0 => None,
            1 => Some(FinalCertificate { slot, block, votes: notarize, notarized: None }),
            _ => {
                let votes = self.sign(Vote::Finalize { slot }, bank, rng, 90)?;
                Some(FinalCertificate { slot, block, votes, notarized: Some(notarize) })
            }
        }
    }

    /// Returns the aggregate signature of `vote` by a random `percent` of the validators, or `None` if none signs.
    fn sign(&self, vote: Vote, bank: &Bank, rng: &mut ChainRng, percent: u64) -> Option<Aggregate> {
        let version = SHRED_VERSION + u16::from(rng.percent(1));
        let voters = bank.ranks(vote.slot()).ok()?.voters().iter().enumerate().filter(|_| rng.percent(percent));
        let signed = voters.filter_map(|(rank, voter)| {
            let (_, key) = self.0.iter().find(|(public, _)| *public == voter.key)?;
            Some((rank, AggregateSignature::of_verified(key.sign(vote, version))?))
        });
        let (ranks, mut signatures): (Vec<usize>, Vec<AggregateSignature>) = signed.unzip();
        let mut sum = signatures.pop()?;
        signatures.iter().for_each(|signature| sum.add(signature));
        Some(Aggregate { signature: sum.to_compressed(), signers: bitmap(&ranks, &[]) })
    }
}
