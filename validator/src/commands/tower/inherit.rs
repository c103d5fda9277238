//! A start in the ledger folder that agave has left: its vote history is put on record, as an import would, and the file is set aside.
//!
//! It is out of date with the next vote. Left where it is, agave would go on from it one day, and so would this node after the loss of its store.

use {
    super::{Chain, Source, history, slot_or_none, source::last_stores},
    crate::commands::place::{Access, Place, store_failure},
    std::{
        fs::{self, File, TryLockError},
        path::Path,
    },
    tandem_bls::{VoteHistory, history_file_name},
    tandem_env::exit::Failure,
    tandem_node::config::{Config, TowerStorage},
    tandem_tower_storage::ChainFork,
    tandem_types::{Pubkey, Signer},
    tracing::{info, warn},
};

/// Before the node starts. Whether the chain knows of newer votes than the file is asked at the claim, as of any record.
pub fn inherit_vote_history(config: &Config) -> Result<(), Failure> {
    let file = config.ledger.join(history_file_name(&config.keys.identity.pubkey()));
    // A secondary is started under a key that does not vote.
    let account = config.vote_account.filter(|_| config.voting && config.check_vote_account && file.exists());
    let Some(account) = account else { return Ok(()) };
    refuse_beside_agave(&config.ledger)?;
    // With that flag the operator says that there is nothing to go by but the chain.
    if !config.roles.adopt_chain_tower
        && let Outcome::Left { why } = put_on_record(config, account, &file)?
    {
        warn!("{} is not read: {why}; see `validator vote-history import --help`", file.display());
        return Ok(());
    }
    let aside = file.with_extension("bin.superseded");
    let moved = fs::rename(&file, &aside).and_then(|()| File::open(&config.ledger)?.sync_all());
    moved.map_err(|error| Failure::failed(format!("setting {} aside: {error}", file.display())))?;
    info!("{} is out of date from now on; `validator vote-history export` writes a new one for agave", aside.display());
    Ok(())
}

enum Outcome {
    /// The record is as new as the file, or newer.
    Known,
    Left {
        why: String,
    },
}

fn put_on_record(config: &Config, account: Pubkey, file: &Path) -> Result<Outcome, Failure> {
    let Ok(place) = Place::of_start(config) else {
        return Ok(Outcome::Left { why: "its folder has no genesis that identifies its cluster".to_owned() });
    };
    let is_file_store = matches!(config.tower_storage, TowerStorage::File { .. });
    if is_file_store && !config.leave_etcd && last_stores(&config.ledger)?.is_shared(&place.identity) {
        return Ok(Outcome::Left { why: "this ledger folder was last used with etcd, not a file store".to_owned() });
    }
    let history = history::read(file, Some(place.identity));
    let chain = history.as_ref().ok().and_then(Option::as_ref).map(|history| chain_of(config, history)).transpose()?;
    let source = Source { place, chain: chain.unwrap_or(Chain::Unknown) };
    let mut store = source.open(Access::Write, Some(account))?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    let recorded = store.inspect_history().map_err(|error| store_failure(&error))?;
    let history = match history {
        Ok(Some(history)) => history,
        Ok(None) => return Ok(Outcome::Left { why: "this user may not read it".to_owned() }),
        Err(damaged) if recorded.is_some() => return Ok(Outcome::Left { why: damaged.what }),
        Err(damaged) => return Err(damaged),
    };
    if config.restarted_at.is_some_and(|(fork, _)| history.root < fork && history.newest() <= Some(fork)) {
        return Ok(Outcome::Left { why: "all its votes are from before the hard fork".to_owned() });
    }
    let recorded = recorded.unwrap_or_default();
    if history.newest().is_none() || history.newest() < recorded.newest || history::has_all(&recorded, &history) {
        return Ok(Outcome::Known);
    }
    if let Some(owner) = snapshot.owner.as_ref().filter(|owner| !owner.released) {
        let what =
            format!("{} has votes that the store lacks, and {} owns the identity there", file.display(), owner.host);
        return Err(Failure::refused(what).remedy(
            "make sure that nothing votes with this identity, then run `validator vote-history import \
             --take-from-owner` with this file",
        ));
    }
    // Without a known chain the votes are stored as unconfirmed, and the validator refuses if they may be misplaced.
    let checked = if source.chain == Chain::Unknown { Ok(()) } else { source.check_import(&mut store, &history) };
    checked.map_err(|doubt| {
        Failure::refused(format!("{}: {}", file.display(), doubt.what)).remedy(
            "import it with `validator vote-history import --hard-fork SLOT --shred-version VERSION`, naming the chain \
             of its votes, and then move it out of the ledger folder",
        )
    })?;
    history::write(&mut store, &snapshot, &history)?;
    info!("{} is on record: last vote {}", file.display(), slot_or_none(history.newest()));
    Ok(Outcome::Known)
}

/// Returns the chain of a restart that is under way. The bank is not loaded yet, so only the flags can name it.
fn chain_of(config: &Config, history: &VoteHistory) -> Result<Chain, Failure> {
    let fork = config.restarted_at.map(|(fork, _)| fork);
    let Some(fork) = fork.filter(|fork| *fork > 0 && history.root <= *fork && history.newest() > Some(*fork)) else {
        return Ok(Chain::Unknown);
    };
    let Some(version) = config.expected_shred_version else {
        let what = format!("agave's vote history has votes after the hard fork at slot {fork}, in an unknown chain");
        return Err(Failure::refused(what).remedy("add --expected-shred-version"));
    };
    let chain = ChainFork { last: Some(fork), shred_version: Some(version), is_repeated: true, ..ChainFork::default() };
    Ok(Chain::Running(chain))
}

/// Agave holds this lock for as long as it runs, and so for as long as it may vote.
fn refuse_beside_agave(ledger: &Path) -> Result<(), Failure> {
    match File::open(ledger.join("ledger.lock")).map(|lock| lock.try_lock()) {
        Ok(Err(TryLockError::WouldBlock)) => {
            let ledger = ledger.display();
            Err(Failure::refused(format!("agave runs in {ledger}, and may vote under this identity")).remedy(format!(
                "disable its service, stop it (agave-validator --ledger {ledger} exit), and start again"
            )))
        }
        _free => Ok(()),
    }
}
