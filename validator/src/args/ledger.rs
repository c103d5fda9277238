//! Flags of `validator ledger`.

use {
    super::OutputFormat,
    clap::{Args, Subcommand},
    std::path::PathBuf,
};

#[derive(Subcommand, Debug)]
pub enum LedgerCommand {
    /// List what the ledger of a stopped validator has of each slot
    Slots(SlotsArgs),
    /// Show one block: its transactions, and what is known of it
    Block(SlotArgs),
    /// Show which shreds of a block are there, missing or damaged
    Shreds(SlotArgs),
    /// Read every shred of the ledger: how much there is, and whether any is damaged
    Stats(OutputFormat),
    /// Replay the rooted blocks of a stopped validator's ledger and compare every bank hash with the one it had; or blocks of another on top of a snapshot
    Replay(ReplayArgs),
    /// Remove blocks from the ledger of a stopped validator
    Purge(PurgeArgs),
    /// Replay a capture of an agave ledger and compare every bank with agave's
    Verify(VerifyArgs),
    /// Load snapshot archives as a validator would at its start, make every check, and say what state they hold
    CheckSnapshot(CheckSnapshotArgs),
    /// Read all accounts that a stopped validator has on disk, and compare what they add up to with its last root
    CheckAccounts(CheckAccountsArgs),
    /// Write a snapshot archive of a stopped validator's state, for other validators (agave's too) to start from
    CreateSnapshot(CreateSnapshotArgs),
    /// Show the hash of a genesis, and the shred version that follows from it
    GenesisHash(GenesisHashArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  \
                        validator -l ledger ledger slots\n  \
                        validator -l ledger ledger slots --from 5000 --to 5100 --output json")]
pub struct SlotsArgs {
    /// First slot to show [default: so that the last 20 with shreds are shown]
    #[arg(long, value_name = "SLOT")]
    pub from: Option<u64>,

    /// Last slot to show [default: the newest]
    #[arg(long, value_name = "SLOT")]
    pub to: Option<u64>,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
pub struct ScratchArgs {
    /// Unpack the accounts on the disk of DIR, which needs about six times the archives' size. The files have no names
    /// and vanish when the command ends [default: memory for archives up to 64 MiB; otherwise the archives' folder, or
    /// $TMPDIR if that folder is too full or not writable]
    #[arg(id = "scratch", long = "scratch", value_name = "DIR")]
    pub folder: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub struct SlotArgs {
    #[arg(value_name = "SLOT")]
    pub slot: u64,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(
    after_help = "It begins with the newest snapshot up to that slot, or the genesis, and changes nothing. With --output \
                  json each block is a line of its own: its bank hash, and what that is the hash of.\n\
                  With --snapshot and --shreds no ledger is needed: every whole block of FILE that descends from the snapshot is replayed, forks too. FILE holds \
                  shreds as they are on the wire, each behind its length (u32, little-endian), compressed with zstd.\n\
                  Examples:\n  \
                  validator -l ledger ledger replay --slot 5000\n  \
                  validator ledger replay --snapshot snapshots --shreds shreds.bin.zst --output json\n\
                  Exit status 0: all came out as before; 1: the first block that did not, that is not valid or is missing, is named; 2: no such ledger."
)]
pub struct ReplayArgs {
    /// The last slot to replay [default: the last root, or the last of FILE]
    #[arg(long, value_name = "SLOT")]
    pub slot: Option<u64>,

    /// Folder with snapshot archives to begin from [default: the ledger folder]
    #[arg(long, value_name = "DIR")]
    pub snapshots: Option<PathBuf>,

    /// Begin with this full archive, with its increment behind it if there is one; or with the newest state in a folder
    #[arg(long, value_name = "ARCHIVE_OR_DIR", num_args = 1..=2, requires = "shreds", conflicts_with = "snapshots")]
    pub snapshot: Vec<PathBuf>,

    /// Replay the blocks of this file
    #[arg(long, value_name = "FILE", requires = "snapshot")]
    pub shreds: Option<PathBuf>,

    /// The cluster's genesis.bin or genesis.tar.bz2, or a folder with one of them [default: what is beside FILE, or the ledger's]
    #[arg(long, value_name = "FILE_OR_DIR", requires = "shreds")]
    pub genesis: Option<PathBuf>,

    /// The snapshot holds only some of the accounts, as one cut out of a live cluster: do not compare what they add up to with what it says.
    /// All vote and stake accounts, and what the blocks read, must be there; every other check is made
    #[arg(long, requires = "snapshot")]
    pub skip_accounts_verification: bool,

    #[command(flatten)]
    pub scratch: ScratchArgs,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(after_help = "A block after the last root is fetched again when the validator runs; an older one is not.\n\
                  Examples:\n  \
                  validator -l ledger ledger purge --below 5000\n  \
                  validator -l ledger ledger purge --slot 5123")]
#[group(required = true, multiple = false, args = ["below", "slot"])]
pub struct PurgeArgs {
    /// Remove every block before this slot, which must not be after the last root
    #[arg(long, value_name = "SLOT")]
    pub below: Option<u64>,

    /// Remove one block
    #[arg(long, value_name = "SLOT")]
    pub slot: Option<u64>,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Exit status 0: every bank that agave logged has the same hash, signature count, last blockhash, capitalization \
                        and lattice-hash checksum here; 1: one has not, or the capture cannot be read."
)]
pub struct VerifyArgs {
    /// Folder with genesis.bin, shreds.bin.zst and banks.jsonl
    #[arg(long, value_name = "DIR")]
    pub capture: PathBuf,

    /// At a difference, also name the accounts that the slot wrote
    #[arg(long)]
    pub accounts: bool,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Nothing is changed, and no file is left behind. Checked: names, members and sizes of the archives; the accounts' lattice hash \
                  against the file name; stakes against accounts, epoch stakes, leader, processed transactions against the slot history, \
                  capitalization, bank hash; and that this version knows every feature that is active. Where only that fails, what the snapshot \
                  holds is printed all the same.\n\
                  Exit status 0: a validator can start from it; 1: it cannot, for the reason given."
)]
pub struct CheckSnapshotArgs {
    /// A full archive, with its increment behind it if there is one; or a folder, whose newest state is taken
    #[arg(value_name = "ARCHIVE_OR_DIR", required = true, num_args = 1..=2)]
    pub archives: Vec<PathBuf>,

    /// The cluster's genesis.bin or genesis.tar.bz2, or a folder with one of them; default: the ledger's
    #[arg(long, value_name = "FILE_OR_DIR")]
    pub genesis: Option<PathBuf>,

    #[command(flatten)]
    pub scratch: ScratchArgs,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Stop the validator first: the folder is locked while it runs. Every record's checksum is looked at, and the lattice hash and the \
                  capitalization are computed anew.\n\
                  Examples:\n  \
                  validator -l ledger ledger check-accounts\n  \
                  validator ledger check-accounts --accounts /mnt/accounts --output json\n\
                  Exit status 0: they are those of the last root; 1: the first thing that is damaged or differs is named; 2: no such folder; \
                  5: there is no root in it yet."
)]
pub struct CheckAccountsArgs {
    /// Folder of the accounts [default: accounts, in the ledger folder]
    #[arg(long, value_name = "DIR")]
    pub accounts: Option<PathBuf>,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Stop the validator first: its ledger is locked while it runs. The accounts of its last root are on disk, and need no blocks; a slot shortly after it is replayed on top of them. The state \
                  of any other slot is made from the newest archives before it, or from the genesis, and by replaying the ledger's blocks. The archive is written under a temporary name and gets its \
                  own when it is whole; an interrupted one is removed the next time.\n\
                  To start another node from it, copy it into that node's ledger folder, with the cluster's genesis. agave-validator wants \
                  --no-snapshot-fetch then, and loads it by itself.\n\
                  Examples:\n  \
                  validator -l ledger ledger create-snapshot\n  \
                  validator -l ledger ledger create-snapshot --slot 5000 --to /srv/snapshots\n  \
                  validator -l ledger ledger create-snapshot --incremental --output json\n\
                  Exit status 0: the archive is there; 1: it could not be written; 2: no such ledger; 5: the ledger cannot be replayed up to that slot."
)]
pub struct CreateSnapshotArgs {
    /// State after the block of this slot, which the ledger must hold [default: the last root]
    #[arg(long, value_name = "SLOT")]
    pub slot: Option<u64>,

    /// The cluster is to be restarted on this slot, with a hard fork there: its last block that is final. The snapshot is of that slot, and begins with the
    /// accounts or an archive from before it
    #[arg(long, value_name = "SLOT", conflicts_with = "incremental")]
    pub hard_fork: Option<u64>,

    /// Write only what changed after the newest full snapshot in the folder; whoever loads it needs both
    #[arg(long)]
    pub incremental: bool,

    /// Folder of the rooted accounts, where the validator's --accounts says so [default: accounts, in the ledger folder]
    #[arg(long, value_name = "DIR")]
    pub accounts: Option<PathBuf>,

    /// Folder with snapshot archives to begin from [default: the ledger folder]
    #[arg(long, value_name = "DIR")]
    pub snapshots: Option<PathBuf>,

    /// Where to write the archive [default: the folder of --snapshots]
    #[arg(long, value_name = "DIR")]
    pub to: Option<PathBuf>,

    #[command(flatten)]
    pub scratch: ScratchArgs,

    #[command(flatten)]
    pub format: OutputFormat,
}

#[derive(Args, Debug)]
pub struct GenesisHashArgs {
    /// A genesis.bin, a genesis.tar.bz2, or a folder with one of them
    #[arg(value_name = "FILE_OR_DIR")]
    pub path: PathBuf,

    #[command(flatten)]
    pub format: OutputFormat,
}
