//! `validator vote-history assign`: says which hard fork a stored vote history belongs to. It changes no vote.

use {
    super::{
        import, slot_or_none,
        source::{Chain, Source},
    },
    crate::{
        args::StoreLocationArgs,
        commands::store_location::{Access, StoreLocation, store_failure},
    },
    std::path::Path,
    tandem_env::{exit::Failure, wall_clock},
    tandem_tower_storage::{ChainFork, chain_flags},
};

/// Assigns the stored vote history to the hard fork that the flags name, and briefly claims the identity to do so.
pub fn assign(ledger: &Path, args: &StoreLocationArgs, take_from_owner: bool) -> Result<(), Failure> {
    let mut source = Source::find(ledger, args, StoreLocation::new(ledger, args)?)?;
    let Chain::Named(chain) = source.chain else {
        return Err(Failure::usage("no chain is named")
            .remedy("give --hard-fork SLOT --shred-version VERSION, or --hard-fork none"));
    };
    // The operator asserts that no other restart at this slot has votes in the history.
    source.chain = Chain::Named(ChainFork { is_repeated: false, ..chain });
    let flags = chain_flags(chain.last, chain.shred_version);
    // Opening a file store for writing would create it.
    if source.open(Access::Read, None)?.read().map_err(|error| store_failure(&error))?.votes.is_none() {
        return Err(Failure::refused(format!("the store has no vote history that can belong to `{flags}`"))
            .remedy("see its chains with `validator vote-history show`; to put votes into a chain, import them"));
    }
    let mut store = source.open(Access::Write, None)?;
    let snapshot = store.read().map_err(|error| store_failure(&error))?;
    import::may_claim(&snapshot, take_from_owner)?;
    let last_vote = snapshot.last_vote();
    import::claim(&mut store, &snapshot, last_vote.unwrap_or(0), format!("vote history assigned to {flags}"))?;
    store.release(wall_clock()).map_err(|error| store_failure(&error))?;
    println!("The vote history with last vote {} now belongs to the chain `{flags}`", slot_or_none(last_vote));
    Ok(())
}
