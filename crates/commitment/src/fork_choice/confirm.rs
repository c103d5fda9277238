//! Sums the stake that voted for each bank hash of a slot, for optimistic and duplicate confirmation.

use {
    super::{VoterIx, is_supermajority, tally::is_duplicate_confirming},
    fixedbitset::FixedBitSet,
    std::collections::BTreeMap,
    tandem_types::{BlockKey, Hash, Slot},
};

#[derive(Debug, Default)]
#[doc(alias("VoteTracker", "VoteStakeTracker"))]
pub(super) struct Confirmations {
    slots: BTreeMap<Slot, Vec<Version>>,
}

#[derive(Debug)]
struct Version {
    hash: Hash,
    voters: FixedBitSet,
    stake: u64,
    duplicate: bool,
    optimistic: bool,
    announced: bool,
}

/// The confirmation thresholds that a vote has newly crossed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct NewThresholds {
    pub duplicate: bool,
    pub optimistic: bool,
}

impl Confirmations {
    /// Adds a voter's stake to a slot's bank hash. Fails if the voter has voted for another hash of the slot, or if the
    /// slot already has `VERSIONS_MAX` other hashes. That limit does not apply to a block that we have `frozen`.
    pub(super) fn add(
        &mut self,
        voter: VoterIx,
        key: BlockKey,
        frozen: bool,
        stake: u64,
        total: u64,
    ) -> Result<NewThresholds, RivalVersion> {
        let bit = voter.0 as usize;
        let versions = self.slots.entry(key.slot).or_default();
        if versions.iter().any(|version| version.hash != key.hash && version.voters.contains(bit)) {
            return Err(RivalVersion);
        }
        let at = versions.iter().position(|version| version.hash == key.hash);
        if at.is_none() && !frozen && versions.len() >= VERSIONS_MAX {
            return Err(RivalVersion);
        }
        let at = at.unwrap_or_else(|| {
            versions.push(Version::new(key.hash));
            versions.len() - 1
        });
        let version = &mut versions[at];
        version.voters.grow(bit + 1);
        if version.voters.put(bit) {
            return Ok(NewThresholds::default());
        }
        version.stake = version.stake.saturating_add(stake);
        let reached = NewThresholds {
            duplicate: !version.duplicate && is_duplicate_confirming(version.stake, total),
            optimistic: !version.optimistic && is_supermajority(version.stake, total),
        };
        version.duplicate |= reached.duplicate;
        version.optimistic |= reached.optimistic;
        Ok(reached)
    }

    /// Returns whether a frozen block is optimistically confirmed and not yet reported, and marks it as reported.
    pub(super) fn announce(&mut self, key: BlockKey) -> bool {
        let versions = self.slots.get_mut(&key.slot).into_iter().flatten();
        let version = versions.into_iter().find(|version| version.hash == key.hash);
        version.is_some_and(|version| version.optimistic && !std::mem::replace(&mut version.announced, true))
    }

    pub(super) fn voters(&self, key: BlockKey) -> Vec<VoterIx> {
        let mut versions = self.slots.get(&key.slot).into_iter().flatten();
        versions
            .find(|version| version.hash == key.hash)
            .map_or_else(Vec::new, |version| version.voters.ones().map(|bit| VoterIx(bit as u32)).collect())
    }

    pub(super) fn forget_before(&mut self, slot: Slot) {
        self.slots = self.slots.split_off(&slot);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RivalVersion;

impl Version {
    fn new(hash: Hash) -> Self {
        Self { hash, voters: FixedBitSet::default(), stake: 0, duplicate: false, optimistic: false, announced: false }
    }
}

/// The most bank hashes whose votes are counted for one slot, because every voter could invent a hash of its own.
const VERSIONS_MAX: usize = 32;
