//! Finds the vote store and hard fork that a ledger folder's validator uses, so that a command uses the same ones.

use {
    super::slot_or_none,
    crate::{
        args::{StoreLocationArgs, TowerStorageKind},
        commands::store_location::{Access, StoreLocation, store_failure},
    },
    std::path::Path,
    tandem_bls::VoteHistory,
    tandem_env::exit::Failure,
    tandem_tower_storage::{ChainFork, LastRun, LastStores, StoreSnapshot, StoredChain, VoteStore, chain_flags},
    tandem_types::Pubkey,
};

/// The vote store and hard fork under which a command finds an identity's vote history.
pub struct Source {
    pub place: StoreLocation,
    pub chain: Chain,
    /// Whether the validator that runs in the ledger folder has locked this file-based vote store.
    pub is_in_use: bool,
}

/// The hard fork whose vote history a command uses. The variants say how it was found, most reliable first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Chain {
    /// The hard fork that `--hard-fork` names.
    Named(ChainFork),
    /// The last hard fork of the validator that runs in the ledger folder.
    Running(ChainFork),
    /// The hard fork that the now stopped validator last used. It is only a hint, as the cluster may have restarted.
    Remembered(ChainFork),
    Unknown,
}

impl Source {
    /// Finds the vote store and the hard fork to use, without creating or changing anything.
    pub fn find(ledger: &Path, args: &StoreLocationArgs, place: StoreLocation) -> Result<Self, Failure> {
        Self::resolve(ledger, args, place, Err)
    }

    /// Finds the vote store to import into. It only warns if the validator uses another, to allow a migration.
    pub fn find_for_import(ledger: &Path, args: &StoreLocationArgs, place: StoreLocation) -> Result<Self, Failure> {
        Self::resolve(ledger, args, place, |other: Failure| {
            let folder = ledger.join(DEFAULT_STORE);
            eprintln!(
                "warning: {}; the votes go into {}, which the validator uses only with --leave-etcd or without --tower",
                other.what,
                folder.display()
            );
            Ok(())
        })
    }

    fn resolve(
        ledger: &Path,
        args: &StoreLocationArgs,
        place: StoreLocation,
        on_other_store: impl FnOnce(Failure) -> Result<(), Failure>,
    ) -> Result<Self, Failure> {
        let named = args.chain.named().map_err(Failure::usage)?;
        let last_run = LastRun::read(ledger, &place.genesis_hash).map_err(|error| {
            Failure::failed(format!("reading {}: {error}", LastRun::path(ledger).display()))
                .remedy("let this user read it; if it is damaged, delete it: the validator writes it at each start")
        })?;
        let mut is_in_use = false;
        if args.store.tower_storage == TowerStorageKind::File {
            let uses_etcd = last_stores(ledger)?.is_shared(&place.identity);
            check_file_store(ledger, args, (&place.identity, uses_etcd), last_run.as_ref()).or_else(on_other_store)?;
            let folder = |named: Option<&Path>| named.unwrap_or(&ledger.join(DEFAULT_STORE)).canonicalize().ok();
            is_in_use = last_run.as_ref().is_some_and(|run| {
                let own = folder(run.store_folder.as_deref().map(Path::new));
                run.is_running && !uses_etcd && own == folder(args.store.tower.as_deref())
            });
        }
        let chain = match (named, last_run) {
            (Some(chain), _) => Chain::Named(chain),
            (None, Some(run)) if run.is_running => Chain::Running(run.chain),
            (None, Some(run)) => Chain::Remembered(run.chain),
            (None, None) => Chain::Unknown,
        };
        Ok(Self { place, chain, is_in_use })
    }

    /// Opens the vote store with the vote history of our hard fork or, if that is uncertain, the last used history.
    pub fn open(&self, access: Access, vote_account: Option<Pubkey>) -> Result<VoteStore, Failure> {
        let store = self.place.open(access, vote_account)?;
        Ok(match self.chain {
            Chain::Named(chain) => store.in_named_chain(chain),
            Chain::Running(chain) => store.in_chain_of_validator(chain),
            Chain::Remembered(_) | Chain::Unknown => store,
        })
    }

    /// Refuses an export that might contain the votes of another hard fork than the one the identity votes under.
    pub fn check_export(&self, store: &mut VoteStore, snapshot: &StoreSnapshot) -> Result<(), Failure> {
        let chains = store.chains().map_err(|error| store_failure(&error))?;
        let is_owned = snapshot.owner.as_ref().is_some_and(|owner| !owner.released);
        export_doubt(self.chain, &chains, is_owned).map_or(Ok(()), |cause| Err(name_the_chain(cause, &chains)))
    }

    /// Refuses to import a vote history whose hard fork is uncertain, or that predates the selected hard fork.
    pub fn check_import(&self, store: &mut VoteStore, history: &VoteHistory) -> Result<(), Failure> {
        let chains = store.chains().map_err(|error| store_failure(&error))?;
        import_doubt(self.chain, &chains, history).map_or(Ok(()), |cause| Err(name_the_chain(&cause, &chains)))
    }
}

/// Reads which kind of vote store, file or etcd, each identity was last used with.
pub fn last_stores(ledger: &Path) -> Result<LastStores, Failure> {
    LastStores::read(ledger).map_err(|error| {
        Failure::failed(format!("reading {}: {error}", LastStores::path(ledger).display()))
            .remedy("let this user read it; it says which store the validator uses")
    })
}

/// Fails if a command would default to a vote store that the validator does not use, unless `--tower DIR` names it.
fn check_file_store(
    ledger: &Path,
    args: &StoreLocationArgs,
    (identity, uses_etcd): (&Pubkey, bool),
    last_run: Option<&LastRun>,
) -> Result<(), Failure> {
    let validator = format!("the validator in {} keeps the vote history of {identity}", ledger.display());
    if let Some(folder) = &args.store.tower {
        if uses_etcd {
            eprintln!("warning: {validator} in etcd, not in {}", folder.display());
        }
        return Ok(());
    }
    if uses_etcd {
        return Err(Failure::refused(format!("{validator} in etcd, and this command was not given that store"))
            .remedy(format!(
                "give the validator's --config FILE, or --tower-storage etcd and its --etcd flags; for the file \
                 store, give --tower {}",
                ledger.join(DEFAULT_STORE).display()
            )));
    }
    match last_run.and_then(|run| run.store_folder.as_deref()) {
        Some(folder) => Err(Failure::refused(format!("{validator} in {folder}, and this command was not given it"))
            .remedy(format!("give the validator's --config FILE, or --tower {folder}"))),
        None => Ok(()),
    }
}

/// Returns whether the vote store has selected the vote history of another hard fork than `own`.
fn differs(own: ChainFork, chains: &[StoredChain]) -> bool {
    let other_version = |chain: &StoredChain| chain.shred_version.is_some_and(|found| Some(found) != own.shred_version);
    chains.iter().any(|chain| chain.is_selected && (chain.fork != own.last || other_version(chain)))
}

const DEFAULT_STORE: &str = "tower-store";
const LEDGER_DIFFERS: &str =
    "the validator in this ledger folder last ran in another chain than the store was last used in";

fn export_doubt(chain: Chain, chains: &[StoredChain], is_owned: bool) -> Option<&'static str> {
    let has_votes = |is_selected| chains.iter().any(|at| at.is_selected == is_selected && at.last_vote.is_some());
    match chain {
        Chain::Named(_) => None,
        Chain::Running(_) if chains.iter().any(|chain| chain.is_current && !chain.is_selected) => {
            Some("the validator in this ledger folder runs in another chain than the identity was last used in")
        }
        Chain::Remembered(own) if !is_owned && differs(own, chains) => Some(LEDGER_DIFFERS),
        _ if !has_votes(true) && has_votes(false) => {
            Some("the identity has no votes in the chain where it was last used, but has some in another")
        }
        Chain::Running(_) | Chain::Remembered(_) | Chain::Unknown => None,
    }
}

fn import_doubt(chain: Chain, chains: &[StoredChain], history: &VoteHistory) -> Option<String> {
    let fork = match chain {
        Chain::Remembered(own) if differs(own, chains) => return Some(LEDGER_DIFFERS.to_owned()),
        Chain::Unknown if chains.len() > 1 => {
            return Some(
                "the cluster has restarted, and no validator in this ledger folder names its chain".to_owned(),
            );
        }
        Chain::Unknown => chains.first()?.fork?,
        Chain::Named(own) | Chain::Running(own) | Chain::Remembered(own) => own.last?,
    };
    // Agave starts with root 0 when it takes an identity over without a file, so only the operator can tell.
    let is_confirmed = matches!(chain, Chain::Named(_)) && history.newest() > Some(fork);
    (history.root < fork && !is_confirmed).then(|| {
        format!(
            "the file has root {} and last vote {}, so it seems to be from before the hard fork at slot {fork}",
            history.root,
            slot_or_none(history.newest())
        )
    })
}

fn name_the_chain(cause: &str, chains: &[StoredChain]) -> Failure {
    let describe = |chain: &StoredChain| {
        format!("`{}` (last vote {})", chain_flags(chain.fork, chain.shred_version), slot_or_none(chain.last_vote))
    };
    let known = chains.iter().map(describe).collect::<Vec<_>>().join(", ");
    let known = if known.is_empty() { known } else { format!("; known chains: {known}") };
    Failure::refused(cause).remedy(format!(
        "name the chain of the votes with --hard-fork SLOT --shred-version VERSION, or --hard-fork none{known}"
    ))
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_bls::Vote, tandem_types::Slot};

    fn restarted() -> ChainFork {
        ChainFork { last: Some(20), shred_version: Some(7), ..ChainFork::default() }
    }

    /// Returns two stored chains: one with votes and no hard fork, and the selected one with a hard fork at slot 20.
    fn chains(last_vote: Option<Slot>) -> [StoredChain; 2] {
        let first =
            StoredChain { fork: None, shred_version: None, last_vote: Some(78), is_selected: false, is_current: false };
        [first, StoredChain { fork: Some(20), shred_version: Some(7), last_vote, is_selected: true, is_current: true }]
    }

    #[test]
    fn an_export_is_refused_when_the_votes_may_be_in_another_chain() {
        let first = Chain::Remembered(ChainFork::default());
        assert!(export_doubt(Chain::Unknown, &chains(None), false).is_some());
        assert!(export_doubt(Chain::Running(restarted()), &chains(None), true).is_some());
        assert!(export_doubt(first, &chains(Some(22)), false).is_some());
        assert_eq!(export_doubt(first, &chains(Some(22)), true), None, "the other machine votes in the new chain");
        assert_eq!(export_doubt(Chain::Named(restarted()), &chains(None), false), None);
    }

    #[test]
    fn an_import_is_refused_when_its_chain_is_in_doubt() {
        let history = |root, slot| VoteHistory {
            root,
            votes: [(slot, vec![Vote::Skip { slot }])].into(),
            ..VoteHistory::default()
        };
        let is_refused = |chain, root, slot| import_doubt(chain, &chains(None), &history(root, slot)).is_some();
        assert!(is_refused(Chain::Unknown, 20, 23) && is_refused(Chain::Remembered(ChainFork::default()), 20, 23));
        assert!(!is_refused(Chain::Running(restarted()), 20, 23) && is_refused(Chain::Running(restarted()), 18, 23));
        assert!(!is_refused(Chain::Named(restarted()), 18, 23) && is_refused(Chain::Named(restarted()), 10, 12));
        assert_eq!(import_doubt(Chain::Unknown, &[], &history(10, 12)), None, "a cluster without a restart");
    }
}
