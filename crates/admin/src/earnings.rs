//! Defines the records of the fees and tips that this machine's blocks have earned.
//! The file `<ledger>/earnings/<epoch>.jsonl` has one record for each block.

use {
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        fs::{self, File, OpenOptions},
        io::{self, BufRead, BufReader, Write},
        os::unix::fs::FileExt,
        path::{Path, PathBuf},
    },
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
}

impl EarningsTotal {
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
}

/// Formats lamports as SOL with six decimals.
pub fn sol(lamports: u64) -> String {
    format!("{}.{:06}", lamports / 1_000_000_000, lamports % 1_000_000_000 / 1_000)
}

/// Appends a block to the file of its epoch.
pub fn append(ledger: &Path, block: &BlockEarnings) -> io::Result<()> {
    fs::create_dir_all(ledger.join(FOLDER))?;
    let mut file = OpenOptions::new().read(true).append(true).create(true).open(path(ledger, block.epoch))?;
    // A line that a crash has cut off must not swallow this one.
    let mut last = [b'\n'];
    file.read_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
    let start = if last == [b'\n'] { "" } else { "\n" };
    file.write_all(format!("{start}{}\n", serde_json::to_string(block)?).as_bytes())
}

/// Returns the epochs that have a file, in ascending order.
pub fn epochs(ledger: &Path) -> io::Result<Vec<Epoch>> {
    let entries = match fs::read_dir(ledger.join(FOLDER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let epoch_of = |entry: &fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".jsonl")?.parse().ok();
    let mut epochs: Vec<Epoch> = entries.iter().filter_map(epoch_of).collect();
    epochs.sort_unstable();
    Ok(epochs)
}

/// Returns the blocks of an epoch in the order of their slots, and the number of lines that could not be read.
pub fn read(ledger: &Path, epoch: Epoch) -> io::Result<(Vec<BlockEarnings>, usize)> {
    let (mut blocks, mut unreadable) = (BTreeMap::new(), 0);
    for line in BufReader::new(File::open(path(ledger, epoch))?).split(b'\n') {
        match serde_json::from_slice::<BlockEarnings>(&line?) {
            Ok(block) => _ = blocks.insert(block.slot, block),
            Err(_) => unreadable += 1,
        }
    }
    Ok((blocks.into_values().collect(), unreadable))
}

fn path(ledger: &Path, epoch: Epoch) -> PathBuf {
    ledger.join(FOLDER).join(format!("{epoch}.jsonl"))
}

const FOLDER: &str = "earnings";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_was_cut_off_costs_only_itself() {
        let ledger = tempfile::TempDir::new().unwrap();
        let block = |slot| BlockEarnings { slot, epoch: 7, tips: slot, ..BlockEarnings::default() };
        assert_eq!(epochs(ledger.path()).unwrap(), [0_u64; 0]);
        [1, 2].into_iter().for_each(|slot| append(ledger.path(), &block(slot)).unwrap());
        let file = OpenOptions::new().write(true).open(path(ledger.path(), 7)).unwrap();
        file.set_len(file.metadata().unwrap().len() - 9).unwrap();
        append(ledger.path(), &block(3)).unwrap();
        assert_eq!(
            (epochs(ledger.path()).unwrap(), read(ledger.path(), 7).unwrap()),
            (vec![7], (vec![block(1), block(3)], 1))
        );
    }
}
