//! Seals the vote store against further voting for `validator vote-history export --seal`, and unseals it.

use {
    super::{Source, import::claim_failure},
    crate::{
        args::{OutputFormat, StoreLocationArgs},
        commands::store_location::{Access, StoreLocation, store_failure},
    },
    serde_json::json,
    std::path::Path,
    tandem_env::{exit::Failure, wall_clock},
    tandem_tower_storage::{StoreSnapshot, VoteStore},
    tandem_types::Pubkey,
};

/// Seals the vote store against further voting, if it is not sealed yet. Returns it with its final content.
pub fn seal(
    source: &Source,
    vote_account: Option<Pubkey>,
    take_from_owner: bool,
) -> Result<(VoteStore, StoreSnapshot), Failure> {
    let (mut store, snapshot) = open(source, vote_account)?;
    if snapshot.is_sealed {
        return Ok((store, snapshot));
    }
    if let Some(owner) = snapshot.owner.as_ref().filter(|owner| !owner.released && !take_from_owner) {
        let what = format!("{} owns the identity (term {}), so nothing was sealed or written", owner.host, owner.term);
        return Err(Failure::refused(what).remedy("stop that validator, or, if it is dead, add --take-from-owner"));
    }
    if store.vote_account().is_none() {
        return Err(Failure::usage("the seal belongs to a vote account, and this store does not know which")
            .remedy("name it with --vote-account"));
    }
    store.seal(&snapshot, wall_clock()).map_err(claim_failure)?;
    let sealed = store.read().map_err(|error| store_failure(&error))?;
    Ok((store, sealed))
}

/// Runs `validator vote-history unseal`.
pub fn unseal(ledger: &Path, args: &StoreLocationArgs, format: OutputFormat) -> Result<(), Failure> {
    let source = Source::find(ledger, args, StoreLocation::new(ledger, args)?)?;
    let identity = source.place.identity;
    // Opening a file store for writing would create it.
    let mut was_sealed = super::read_store(&source)?.is_sealed;
    if was_sealed {
        let (mut store, snapshot) = open(&source, None)?;
        was_sealed = snapshot.is_sealed;
        if was_sealed {
            store.unseal(&snapshot, wall_clock()).map_err(claim_failure)?;
        }
    }
    if format.json() {
        println!("{}", json!({ "identity": identity.to_string(), "wasSealed": was_sealed }));
    } else if was_sealed {
        println!(
            "The seal of {identity} is lifted. Copy the other validator's vote history into the ledger folder, and run \
             `validator set-identity`.\nA node of version 0.2.0 or older that saw the seal is quarantined: run \
             `validator failover recover --accept-store` there."
        );
    } else {
        println!("The store of {identity} is not sealed: nothing was written");
    }
    Ok(())
}

fn open(source: &Source, vote_account: Option<Pubkey>) -> Result<(VoteStore, StoreSnapshot), Failure> {
    if source.is_in_use {
        return Err(Failure::refused("the validator in this ledger folder has its file store open")
            .remedy("stop it, and repeat this command"));
    }
    let mut store = source.open(Access::Write, vote_account)?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    Ok((store, snapshot))
}
