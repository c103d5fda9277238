//! Defines the records of the fees and tips that the identity's blocks have earned.

mod detail;

pub use detail::{BlockDetail, BusyAccount, PERIODS, Step, TransactionFlow};

use {
    serde::{Deserialize, Serialize},
    tandem_types::{Epoch, Slot},
};

/// Describes one block. All amounts are in lamports, and are earned only if the block is finalized.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BlockEarnings {
    pub slot: Slot,
    pub epoch: Epoch,
    /// This is false if the cluster has skipped the block.
    pub is_finalized: bool,
    pub transactions: u64,
    /// Counts the half of the signature fees that is not burned.
    pub signature_fees: u64,
    pub priority_fees: u64,
    /// Counts what the tip accounts gained after the crank. The builder's and the stakers' shares are part of it.
    pub tips: u64,
    pub builder_share: u64,
    pub compute_units: u64,
    pub compute_units_limit: u64,
    pub bundles: BundleCounts,
    /// Version 0.2.0 did not record this and the next fields. Its blocks count with their fees alone.
    #[serde(default)]
    pub source: Option<Source>,
    /// The validator's commission on the tips that the builder leaves. It is paid after the epoch.
    #[serde(default)]
    pub tip_commission: u64,
    /// The identity has paid these fees for the block's tip cranks.
    #[serde(default)]
    pub crank_fees: u64,
    /// Sums the fees and the commission on tips, less the fees of the cranks.
    #[serde(default)]
    pub net: u64,
}

impl BlockEarnings {
    /// Returns the record with `net` computed from its other fields.
    pub fn with_net(self) -> Self {
        let gross = self.signature_fees.saturating_add(self.priority_fees).saturating_add(self.tip_commission);
        Self { net: gross.saturating_sub(self.crank_fees), ..self }
    }
}

/// Says who has supplied a block. The block engine's bundles come in addition to our own queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    OwnQueue,
    BlockEngine,
    Bam,
}

impl Source {
    /// Returns the name for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::OwnQueue => "own queue",
            Self::BlockEngine => "block engine",
            Self::Bam => "BAM",
        }
    }
}

/// Counts the bundles of a block by their outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BundleCounts {
    pub landed: u64,
    /// One of the bundle's transactions failed, so none is in the block.
    pub failed: u64,
    /// The bundle found no room before the leader window ended.
    pub expired: u64,
}

/// Sums finalized blocks. The fields are those of [`BlockEarnings`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EarningsTotal {
    pub blocks: u64,
    pub signature_fees: u64,
    pub priority_fees: u64,
    pub tips: u64,
    pub builder_share: u64,
    pub compute_units: u64,
    pub bundles_landed: u64,
    #[serde(default)]
    pub net: u64,
    #[serde(default)]
    pub bam_blocks: u64,
}

impl EarningsTotal {
    /// Sums blocks.
    pub fn of<'a>(blocks: impl IntoIterator<Item = &'a BlockEarnings>) -> Self {
        let mut total = Self::default();
        blocks.into_iter().for_each(|block| total.add(block));
        total
    }

    /// Adds a block, unless it was skipped.
    pub fn add(&mut self, block: &BlockEarnings) {
        let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(if block.is_finalized { more } else { 0 });
        add(&mut self.blocks, 1);
        add(&mut self.signature_fees, block.signature_fees);
        add(&mut self.priority_fees, block.priority_fees);
        add(&mut self.tips, block.tips);
        add(&mut self.builder_share, block.builder_share);
        add(&mut self.compute_units, block.compute_units);
        add(&mut self.bundles_landed, block.bundles.landed);
        add(&mut self.net, block.net);
        add(&mut self.bam_blocks, u64::from(block.source == Some(Source::Bam)));
    }

    /// Describes the sums in one line.
    pub fn summary(&self) -> String {
        let fees = sol(self.signature_fees.saturating_add(self.priority_fees));
        let (tips, share) = (sol(self.tips), sol(self.builder_share));
        format!("{} blocks: {fees} SOL fees, {tips} SOL tips ({share} to the builder)", self.blocks)
    }
}

/// Holds the earnings that the node's status shows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EarningsReport {
    /// Sums the blocks since this process started.
    pub total: EarningsTotal,
    /// Lists the newest blocks, the newest last.
    pub blocks: Vec<BlockEarnings>,
    /// Sums the blocks of both machines in the newest epoch that has one.
    #[serde(default)]
    pub epoch_total: EarningsTotal,
}

/// Formats lamports as SOL with six decimals.
pub fn sol(lamports: u64) -> String {
    format!("{}.{:06}", lamports / 1_000_000_000, lamports % 1_000_000_000 / 1_000)
}
