//! The store worker's interface to agave's vote history or tower file in the ledger folder.

use {
    crate::inputs::Reply,
    std::path::PathBuf,
    tandem_env::exit::Failure,
    tandem_role::event::FileFacts,
    tandem_tower_storage::{Comparison, StoreSnapshot, VoteStore},
    tandem_types::{Pubkey, Slot, Term},
};

/// Keeps the file current or absent. Only the store worker records votes, so none is recorded during a call.
pub trait VoteFiles: Send {
    /// Judges the file after a read of the store, and removes one that has become outdated.
    fn inspect(&mut self, store: &mut VoteStore, snapshot: &StoreSnapshot) -> FileFacts;
    /// Returns whether the identity has a file.
    fn exists(&self, identity: &Pubkey) -> bool;
    /// Merges the file after a claim, and removes it before the first vote. Returns the store's content if it has
    /// changed. After an error the claim must not be used.
    fn claimed(&mut self, store: &mut VoteStore, tip: Slot) -> Result<Option<StoreSnapshot>, String>;
    /// Is called after votes were recorded.
    fn voted(&mut self, identity: &Pubkey);
    /// Is called when this process will record no further vote: before a release, and at its end.
    fn stopped_voting(&mut self, store: &mut VoteStore);
    /// Performs an operator's command, and returns the call that answers it.
    fn command(&mut self, store: &mut VoteStore, command: FileCommand) -> Box<dyn FnOnce() + Send>;
}

/// An operator's command about the file. If no store is open, its reply is dropped.
pub enum FileCommand {
    /// Writes the file after `set-identity` to an unstaked key.
    Write(Reply<FileWriteReport>),
    /// Merges a file for `vote-history import`. `watermark` is the last leader slot that an interchange file names.
    Import { bytes: Vec<u8>, watermark: Option<Slot>, reply: Reply<Result<(Comparison, Term), Failure>> },
}

/// The answer to [`FileCommand::Write`].
pub struct FileWriteReport {
    /// Holds the path of the current file, if there is one, or why it could not be written.
    pub file: Result<Option<PathBuf>, String>,
    /// The highest slot in which this machine may have begun a block.
    pub last_leader_slot: Option<Slot>,
}
