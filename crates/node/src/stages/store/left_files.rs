//! Watches the vote files of step-downs after a spare has turned to another validator and closed their vote stores.

use {
    super::{
        file_io::{read, set_aside, set_aside_unless_changed},
        vote_file::FileSetup,
    },
    std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
        time::SystemTime,
    },
    tandem_node_state::NodeState,
    tandem_tower_storage::VoteStore,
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

/// Sets aside the files that an earlier run has left for other validators, because nothing keeps them current.
pub(super) fn set_aside_unwatched(
    setup: &FileSetup,
    store: &VoteStore,
    started_at: SystemTime,
    paths_of: impl Fn(Pubkey) -> Vec<PathBuf>,
) {
    let root = setup.judge.node_state.chain.load().finalized.clone();
    let Some(named) = store.vote_account().and_then(|account| root.identity_of(account)) else { return };
    let others = served_identities(&setup.ledger).into_iter().filter(|it| ![named, store.identity()].contains(it));
    let is_old = |path: &PathBuf| path.metadata().and_then(|it| it.modified()).is_ok_and(|at| at < started_at);
    for path in others.flat_map(paths_of).filter(is_old) {
        set_aside(&path).unwrap_or_else(|reason| tracing::warn!("{reason}; never give that file to agave"));
    }
}

/// Returns the identities whose vote stores this machine has opened, by their `seen-<identity>.json` in the ledger.
fn served_identities(ledger: &Path) -> Vec<Pubkey> {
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
