//! Holds the accounts store during startup. Each attempt to load a bank takes the store, which is then reopened.

use {
    super::preload::Preload,
    crate::config::Config,
    std::{
        cell::{Cell, RefCell},
        path::Path,
        time::Duration,
    },
    tandem_accounts::Progress,
    tandem_admin::startup::Startup,
    tandem_block_processor::StoredState,
    tandem_bootstrap::Observer,
    tandem_env::exit::Failure,
    tandem_genesis::Genesis,
    tandem_snapshot::{ArchiveName, Kind},
    tandem_types::Slot,
};

pub struct StartAccounts<'a> {
    config: &'a Config,
    startup: &'a Startup,
    open: RefCell<Option<StoredState>>,
    preload: RefCell<Option<Preload>>,
    /// The last full archive whose download has begun.
    last_download: Cell<Option<ArchiveName>>,
    /// The full snapshot that was loaded and completely verified during this startup.
    pub verified_full: Cell<Option<ArchiveName>>,
}

impl<'a> StartAccounts<'a> {
    /// Opens the accounts of the last run, or creates an empty store.
    pub fn open(config: &'a Config, startup: &'a Startup) -> Result<Self, Failure> {
        let (open, preload, last_download, verified_full) = Default::default();
        let accounts = Self { config, startup, open, preload, last_download, verified_full };
        accounts.root().map(|_| accounts)
    }

    /// Returns the accounts store's root slot and its age.
    pub fn root(&self) -> Result<Option<(Slot, Duration)>, Failure> {
        let kept = self.take()?;
        Ok(self.open.borrow_mut().insert(kept).root())
    }

    /// Returns the accounts store, reopening it if needed. The previous caller must have dropped it.
    pub fn take(&self) -> Result<StoredState, Failure> {
        self.full_archive_ended();
        let Config { accounts, other_accounts, account_index, read_cache_bytes, .. } = self.config;
        let open = || {
            self.startup.begin("opening the accounts");
            let report = |progress| self.report(progress);
            StoredState::open((accounts, other_accounts), Some(account_index.clone()), *read_cache_bytes, &report)
        };
        self.open.take().map_or_else(open, Ok)
    }

    /// Publishes the progress of a long accounts operation, such as loading a snapshot, as the node's startup status.
    pub fn report(&self, Progress { doing, done, of, unit }: Progress) {
        match done < of {
            true => self.startup.advance(doing, done, of, unit),
            false => self.report_stakes(),
        }
    }

    /// Reports as startup progress that the accounts are loaded, and that the bank is being built from them.
    pub fn report_stakes(&self) {
        self.startup.begin("checking the state and reading its stakes");
    }

    fn start_preload(&self, name: ArchiveName, paths: (&Path, &Path), bytes: u64) -> Option<Preload> {
        let is_expected = |genesis: &Genesis| self.config.expected_genesis_hash.is_none_or(|hash| hash == genesis.hash);
        let genesis = Genesis::load(&self.config.ledger).ok().filter(is_expected)?;
        let genesis = Genesis { features: self.config.features.clone(), ..genesis };
        let is_newer = self.root().ok()?.is_none_or(|(root, _)| root < name.slot);
        let kept = is_newer.then(|| self.take().ok()).flatten()?;
        Preload::start(kept, genesis, paths, bytes).ok()
    }
}

impl Observer for StartAccounts<'_> {
    fn waiting(&self, what: &'static str) {
        self.startup.begin(what);
    }

    fn downloading(&self, (part, target): (&Path, &Path), bytes: u64, total: Option<u64>) {
        let name = ArchiveName::of(target).ok();
        let full = name.filter(|name| name.kind == Kind::Full);
        let phase = match (name, full) {
            (None, _) => "fetching the genesis",
            (Some(_), None) => "fetching the incremental snapshot",
            (Some(_), Some(_)) => "fetching the snapshot",
        };
        self.startup.advance(phase, bytes, total.unwrap_or(0), "bytes");
        if let Some(full) = full.filter(|full| self.last_download.replace(Some(*full)) != Some(*full))
            && let Some(total) = total.filter(|total| *total >= PRELOAD_BYTES_MIN && !self.config.always_from_archives)
        {
            let preload = self.start_preload(full, (part, target), total);
            self.preload.replace(preload);
        }
    }

    fn full_archive_ended(&self) {
        let Some(preload) = self.preload.take() else { return };
        self.startup.begin("loading the rest of the snapshot");
        let name = ArchiveName::of(&preload.target).ok();
        match preload.finish() {
            Ok(()) => self.verified_full.set(name),
            Err(failure) => tracing::info!("the snapshot could not be loaded during its download: {}", failure.what),
        }
    }
}

impl Drop for StartAccounts<'_> {
    fn drop(&mut self) {
        self.full_archive_ended();
    }
}

/// The smallest snapshot archive that is loaded while it still downloads. For a smaller one, that saves little time.
const PRELOAD_BYTES_MIN: u64 = 8 << 20;
