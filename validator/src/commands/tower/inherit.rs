//! A start in the ledger folder that agave has left: its vote history is put on record, as `promises import` would, and the file is set aside.
//!
//! It is out of date with the next vote. Left where it is, agave would go on from it one day, and so would this node after the loss of its store.

use {
    super::{history, slot_or_none},
    crate::commands::place::{Access, Place, store_failure},
    std::{
        fs::{self, File, TryLockError},
        path::Path,
    },
    tandem_bls::history_file_name,
    tandem_env::exit::Failure,
    tandem_node::config::Config,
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
        warn!("{} is not read: {why}; see `validator promises import --help`", file.display());
        return Ok(());
    }
    let aside = file.with_extension("bin.superseded");
    let moved = fs::rename(&file, &aside).and_then(|()| File::open(&config.ledger)?.sync_all());
    moved.map_err(|error| Failure::failed(format!("setting {} aside: {error}", file.display())))?;
    info!("{} is out of date from now on; `validator promises export` writes a new one for agave", aside.display());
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
        return Ok(Outcome::Left { why: "no genesis beside it says of which cluster it is".to_owned() });
    };
    let mut store = place.open(Access::Write, account)?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    let recorded = store.look_at_ballots().map_err(|error| store_failure(&error))?;
    let history = match history::read(file, Some(place.identity)) {
        Ok(Some(history)) => history,
        Ok(None) => return Ok(Outcome::Left { why: "this user may not read it".to_owned() }),
        Err(damaged) if recorded.is_some() => return Ok(Outcome::Left { why: damaged.what }),
        Err(damaged) => return Err(damaged),
    };
    let recorded = recorded.unwrap_or_default();
    if history.newest().is_none() || history.newest() < recorded.newest || history::has_all(&recorded, &history) {
        return Ok(Outcome::Known);
    }
    if let Some(owner) = snapshot.owner.as_ref().filter(|owner| !owner.released) {
        let what =
            format!("{} has votes that the store lacks, and {} owns the identity there", file.display(), owner.host);
        return Err(Failure::refused(what).remedy(
            "see to it that nobody votes under this identity, then `validator promises import --take-from-owner` with this file",
        ));
    }
    history::write(&mut store, &snapshot, &history)?;
    info!("{} is on record: last vote {}", file.display(), slot_or_none(history.newest()));
    Ok(Outcome::Known)
}

/// Agave holds this lock for as long as it runs, and so for as long as it may vote.
fn refuse_beside_agave(ledger: &Path) -> Result<(), Failure> {
    match File::open(ledger.join("ledger.lock")).map(|lock| lock.try_lock()) {
        Ok(Err(TryLockError::WouldBlock)) => {
            let ledger = ledger.display();
            Err(Failure::refused(format!("agave runs in {ledger}, and may vote under this identity")).remedy(format!(
                "disable its service, end it (agave-validator --ledger {ledger} exit), and start again"
            )))
        }
        _free => Ok(()),
    }
}
