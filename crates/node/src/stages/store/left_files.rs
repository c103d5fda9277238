//! Watches the vote files of step-downs after a spare has turned to another validator and closed their vote stores.

use {
    super::file_io::{read, set_aside_unless_changed},
    std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
    },
    tandem_node_state::NodeState,
    tandem_types::{Pubkey, Slot},
};

/// The files that this process has written when it stopped voting, by their paths.
#[derive(Default)]
pub(super) struct LeftFiles(pub BTreeMap<PathBuf, LeftFile>);

pub(super) struct LeftFile {
    pub account: Pubkey,
    /// The highest slot for which the file has a vote, or forbids new ones.
    pub last_slot: Option<Slot>,
    pub bytes: Vec<u8>,
}

/// Returns the identities whose vote stores this machine has opened, by their `seen-<identity>.json` in the ledger.
pub(super) fn served_identities(ledger: &Path) -> Vec<Pubkey> {
    let names = fs::read_dir(ledger).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.to_str()?.strip_prefix("seen-")?.strip_suffix(".json")?.parse().ok()).collect()
}

impl LeftFiles {
    /// Sets aside each file of another vote account that has voted since, unless a new copy has replaced it.
    pub fn sweep(&mut self, node_state: &NodeState) {
        let is_outdated = |_: &PathBuf, file: &mut LeftFile| {
            Some(file.account) != node_state.vote_account() && node_state.newest_vote_of(&file.account) > file.last_slot
        };
        for (path, file) in self.0.extract_if(.., is_outdated) {
            if read(&path).is_ok_and(|found| found == file.bytes)
                && let Err(reason) = set_aside_unless_changed(&path, &file.bytes)
            {
                tracing::warn!("{reason}; never give that file to agave");
            }
        }
    }
}
