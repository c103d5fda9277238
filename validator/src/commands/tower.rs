//! `validator vote-history`: shows, exports, imports, verifies and compares an identity's stored votes.

mod assign;
mod diff;
mod export;
mod history;
mod import;
mod inherit;
mod interchange;
mod seal;
mod show;
mod source;
mod verify;

pub use {
    inherit::inherit_vote_history,
    source::{Chain, Source},
    verify::freshness,
};

use {
    super::store_location::{Access, StoreLocation, store_failure},
    crate::args::{StoreLocationArgs, TowerCommand},
    interchange::Interchange,
    std::{fs, path::Path},
    tandem_env::exit::{Failure, Status},
    tandem_fence::tower::StoredTower,
    tandem_tower_storage::{Record, StoreSnapshot},
    tandem_types::{Hash, Pubkey, Slot},
    tandem_wire::{tower_file, tower_file::SavedTowerFile},
};

/// Runs a subcommand of `validator vote-history`.
pub fn tower(ledger: &Path, command: &TowerCommand) -> Result<(), Failure> {
    match command {
        TowerCommand::Show(args) => show::show(ledger, args),
        TowerCommand::Export(args) => export::export(ledger, args),
        TowerCommand::Import(args) => import::import(ledger, args),
        TowerCommand::Verify(args) => verify::verify(ledger, args),
        TowerCommand::Diff(args) => diff::diff(ledger, args),
        TowerCommand::Unseal(args) => seal::unseal(ledger, &args.place, args.format),
        TowerCommand::Assign { take_from_owner, place } => assign::assign(ledger, place, *take_from_owner),
    }
}

/// A tower that was read from a file, with its signature and structure verified.
struct FileTower {
    identity: Pubkey,
    tower: StoredTower,
    /// The genesis hash. Like `vote_account` and `watermark`, it is only in JSON exports, not in agave's tower files.
    genesis_hash: Option<Hash>,
    vote_account: Option<Pubkey>,
    watermark: Option<Slot>,
}

/// Reads a tower from agave's file or from a JSON export. If `identity` is given, the tower must belong to it.
fn read_file(path: &Path, identity: Option<Pubkey>) -> Result<FileTower, Failure> {
    let path = match identity.filter(|_| path.is_dir()) {
        Some(identity) => path.join(tower_file::file_name(&identity)),
        None => path.to_path_buf(),
    };
    let refused = |reason: String| Failure::refused(format!("{}: {reason}", path.display()));
    let size = fs::metadata(&path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?.len();
    if size > FILE_BYTES_MAX {
        return Err(refused(format!("{size} bytes are too many for a tower file")));
    }
    let bytes = tandem_env::limits::read_file(&path, FILE_BYTES_MAX)
        .map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
    if bytes.trim_ascii_start().first() == Some(&b'{') {
        return Interchange::read(&bytes, identity).map_err(|reason| {
            refused(reason)
                .remedy("export it again on the node that wrote it: validator vote-history export --format json FILE")
        });
    }
    if let Some(before) = text_before_json(&bytes) {
        return Err(refused(format!("{before:?} comes before its first `{{`"))
            .remedy("remove the extra text, such as a comment or the quotes around pasted text"));
    }
    let identity = match identity {
        Some(identity) => identity,
        None => {
            let file = SavedTowerFile::decode(&bytes).map_err(|reject| refused(format!("not a tower ({reject:?})")))?;
            file.tower.node_pubkey
        }
    };
    let tower = StoredTower::decode(bytes, &identity).map_err(|error| {
        refused(error.to_string()).remedy("copy it again from the machine that wrote it, or name the right --identity")
    })?;
    Ok(FileTower { identity, tower, genesis_hash: None, vote_account: None, watermark: None })
}

/// Returns stray text before the first `{`, as in a file that was pasted from a chat or a web page.
fn text_before_json(bytes: &[u8]) -> Option<&str> {
    let (before, _) = std::str::from_utf8(bytes).ok()?.split_once('{')?;
    before.trim_start_matches('\u{feff}').lines().map(str::trim).find(|line| !line.is_empty())
}

/// Returns the label under which `doctor` and `verify` report a stored tower or vote history.
pub fn subject_of(record: Record<'_>) -> &'static str {
    match record {
        Record::Tower(_) => "tower",
        Record::Votes(_) => "ballots",
    }
}

/// Summarizes a tower or an Alpenglow vote history in one line.
pub fn describe(record: Record<'_>, signer: Pubkey) -> String {
    match record {
        Record::Tower(tower) => format!(
            "{} votes, last {}, root {}: signed by {signer}, lockouts in order",
            tower.tower().votes.len(),
            slot_or_none(tower.last_slot()),
            slot_or_none(tower.tower().root)
        ),
        Record::Votes(votes) => format!(
            "Alpenglow: last vote {}, no more votes for slots up to {}",
            slot_or_none(votes.newest),
            votes.closed
        ),
    }
}

fn slot_or_none(slot: Option<Slot>) -> String {
    slot.map_or_else(|| "none".to_owned(), |slot| slot.to_string())
}

fn read_store(source: &Source) -> Result<StoreSnapshot, Failure> {
    source.open(Access::Read, None)?.read().map_err(|error| store_failure(&error))
}

/// Returns the stored tower, or an error if there is none or the identity votes under Alpenglow.
fn tower_of(place: &StoreLocation, snapshot: StoreSnapshot) -> Result<StoredTower, Failure> {
    if let Some(Record::Votes(votes)) = snapshot.record() {
        return Err(Failure::new(
            Status::TowerMissing,
            format!(
                "{} votes by Alpenglow (last vote {}), which has no towers",
                place.identity,
                slot_or_none(votes.newest)
            ),
        )
        .remedy("show the vote history with `validator vote-history show`"));
    }
    snapshot.tower.ok_or_else(|| no_tower(place))
}

fn no_tower(place: &StoreLocation) -> Failure {
    Failure::new(Status::TowerMissing, format!("the store has no votes of {}", place.identity))
        .remedy("check --identity, --genesis-hash and the store's flags; an identity that never voted has none")
}

/// Returns the address of `--identity`, if it is given.
fn named_identity(place: &StoreLocationArgs) -> Result<Option<Pubkey>, Failure> {
    place.identity.as_deref().map(|text| super::store_location::address("--identity", text)).transpose()
}

/// The largest accepted tower file. A tower of 31 votes takes 2.6 kB, and its JSON export three times that.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_copied_along_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("copied.json");
        for (text, named) in
            [("```json\n{\"format\": 1}\n```\n", "```json"), ("// of the old machine\n{}", "// of the old")]
        {
            fs::write(&file, text).unwrap();
            let refused = read_file(&file, None).err().expect("it is no tower").to_string();
            assert!(refused.contains(named) && refused.contains("comes before"), "{refused}");
        }
    }
}
