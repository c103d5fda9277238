//! Agave's vote history, in and out of the store: what a tower file is under Tower BFT.

use {
    super::{Chain, Source, slot_or_none, write_file},
    crate::{
        args::{TowerExportArgs, TowerFormat, TowerImportArgs},
        commands::{
            place::{Access, Place, address, store_failure},
            read_keypair,
        },
    },
    serde_json::json,
    std::{fs, path::Path},
    tandem_bls::{HistoryError, Vote, VoteHistory, history_file_name},
    tandem_env::exit::Failure,
    tandem_identity::signed_history,
    tandem_tower_storage::{PromiseStore, Recorded, StoreSnapshot, chain_flags},
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey},
};

/// The vote history in this file, or in this folder. `None`: it is something else.
pub fn read(path: &Path, identity: Option<Pubkey>) -> Result<Option<VoteHistory>, Failure> {
    let path = match identity.filter(|_| path.is_dir()) {
        Some(identity) => path.join(history_file_name(&identity)),
        None => path.to_path_buf(),
    };
    // What is wrong with the file itself is said by whoever takes it for a tower.
    let Ok(size) = fs::metadata(&path).map(|file| file.len()) else { return Ok(None) };
    if size > BYTES_MAX {
        return Err(Failure::refused(format!("{}: {size} bytes are too many for a vote history", path.display())));
    }
    let Ok(bytes) = tandem_limits::read_file(&path, BYTES_MAX) else { return Ok(None) };
    let Some(identity) = identity.or_else(|| VoteHistory::node_of(&bytes)) else { return Ok(None) };
    match VoteHistory::read(&bytes, &identity) {
        Ok(history) => Ok(Some(history)),
        Err(HistoryError::Form) if !path.to_string_lossy().contains("vote_history") => Ok(None),
        Err(error) => Err(Failure::refused(format!("{}: {error}", path.display()))
            .remedy("copy it again from the machine that wrote it, after its validator has exited")),
    }
}

/// Signed anew: agave reads only what the identity itself has signed.
pub fn export(place: &Place, args: &TowerExportArgs, store: &mut PromiseStore) -> Result<(), Failure> {
    if args.format == TowerFormat::Json {
        return Err(Failure::usage("an interchange file holds a tower, but this identity votes by Alpenglow")
            .remedy("remove --format to write agave's vote history file"));
    }
    let keypair = args.place.identity.as_deref().map(Path::new).filter(|path| path.exists());
    let Some(keypair) = keypair else {
        return Err(Failure::usage("a vote history is signed by its identity, and only an address is given")
            .remedy("name the keypair file: --identity validator-keypair.json"));
    };
    let keypair = read_keypair(keypair)?;
    let recorded = store.inspect_history().map_err(|error| store_failure(&error))?;
    let Recorded { closed: root, newest, votes } = recorded.unwrap_or_default();
    let mut history = VoteHistory { node: place.identity, root, ..VoteHistory::default() };
    for vote in votes {
        history.votes.entry(vote.slot()).or_default().push(vote);
    }
    let bytes = signed_history(&keypair, &history);
    write_file(args, &history_file_name(&place.identity), newest, &bytes)
}

/// Puts it on record, unless that is newer.
pub fn import(ledger: &Path, args: &TowerImportArgs, history: &VoteHistory) -> Result<(), Failure> {
    let identity = history.node;
    let source = Source::find(ledger, &args.place, Place::of(ledger, &args.place, identity)?)?;
    let account = args.vote_account.as_deref().map(|text| address("--vote-account", text)).transpose()?;
    let mut store = source.open(Access::Write, account)?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    if store.vote_account().is_none() {
        return Err(Failure::usage(format!(
            "votes are stored by vote account, and this store does not know the vote account of {identity}"
        ))
        .remedy("name it with --vote-account"));
    }
    source.check_import(&mut store, history)?;
    let recorded = store.inspect_history().map_err(|error| store_failure(&error))?.unwrap_or_default();
    // An import that names its chain claims even if the votes are there, because the claim records the name.
    let is_there = is_there(&recorded, history, args)? && !matches!(source.chain, Chain::Named(_));
    let newest = history.newest();
    let term = if is_there {
        snapshot.owner.as_ref().map_or(0, |owner| owner.term.0)
    } else {
        super::import::may_claim(&snapshot, args.take_from_owner)?;
        write(&mut store, &snapshot, history)?
    };
    if args.format.json() {
        println!("{}", json!({ "identity": identity.to_string(), "lastVote": newest, "term": term }));
    } else if is_there {
        println!(
            "The store already has the vote history of {identity} (last vote {}): nothing was written",
            slot_or_none(newest)
        );
    } else {
        println!(
            "Imported the vote history of {identity} (last vote {}) under term {term}, and gave the identity back",
            slot_or_none(newest)
        );
    }
    if let Chain::Named(chain) | Chain::Running(chain) = source.chain
        && chain.last.is_some()
        && !args.format.json()
    {
        println!("The votes belong to the chain `{}`", chain_flags(chain.last, chain.shred_version));
    }
    Ok(())
}

/// Whether the record has all that the file has. Refused, if the record is the newer one.
fn is_there(recorded: &Recorded, history: &VoteHistory, args: &TowerImportArgs) -> Result<bool, Failure> {
    if history.newest() < recorded.newest {
        return Err(Failure::refused(format!(
            "the last vote of {} is {}, but the stored one is {}",
            args.file.display(),
            slot_or_none(history.newest()),
            slot_or_none(recorded.newest)
        ))
        .remedy("keep the stored vote history: an older one could lead to a double vote"));
    }
    Ok(has_all(recorded, history))
}

/// Whether each vote of the file is on record, or in a slot that is closed there.
pub(super) fn has_all(recorded: &Recorded, history: &VoteHistory) -> bool {
    // A record without votes says nothing of what was said before.
    let is_known = |vote: &Vote| vote.slot() < recorded.closed || recorded.votes.contains(vote);
    recorded.newest.is_some() && history.votes.values().flatten().all(is_known)
}

/// Under a claim of its own, whose term it returns.
pub(super) fn write(store: &mut PromiseStore, snapshot: &StoreSnapshot, history: &VoteHistory) -> Result<u64, Failure> {
    let reason = format!("import of a vote history whose last vote is {}", slot_or_none(history.newest()));
    let claim = super::import::claim(store, snapshot, history.newest().unwrap_or(0), reason)?;
    let said: Vec<Vote> = history.votes.values().flatten().copied().collect();
    // Who led made his blocks before he voted for them, and no file says so: no block is made twice up to the end of that window.
    let led = history.newest().map_or(0, |newest| (newest + 1) | (NUM_CONSECUTIVE_LEADER_SLOTS - 1));
    let is_new = claim.window.is_none_or(|window| window.watermark < led);
    let raised = if led > 0 && is_new { store.claim_leader_slot(led).map(drop) } else { Ok(()) };
    let imported = raised.and_then(|()| store.import_votes(history.root, &said));
    let released = store.release(tandem_env::wall_clock());
    imported.map_err(|error| super::import::record_failure(&error))?;
    released.map(|()| claim.term.0).map_err(|error| store_failure(&error))
}

/// Agave's grows with the square of the slots of a standstill; a thousand slots without a final one are some 20 MB.
const BYTES_MAX: u64 = 64 << 20;
