//! Describes the copied vote history or tower file to the role machine.

use {crate::event::StoreFacts, tandem_types::Slot};

/// The state of agave's vote history or tower file in the ledger folder. A claim merges that file into the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileFacts {
    /// There is no file, or it adds nothing.
    Nothing,
    /// The file has votes that the store lacks.
    Adds { last_vote: Option<Slot> },
    /// The chain has newer votes than the file and the store. A claim leaves the file out.
    Outdated(String),
    /// The file is damaged, foreign or contradicts the store, so nothing may be claimed.
    Unusable(String),
}

impl StoreFacts {
    /// Returns the facts as they will be once a claim has merged the file.
    pub fn after_merge(mut self) -> Self {
        if let FileFacts::Adds { last_vote } = self.file {
            (self.has_record, self.last_vote) = (true, self.last_vote.max(last_vote));
        }
        self
    }
}
