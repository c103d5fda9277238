//! Verifies a stopped node's accounts by recomputing the lattice hash and capitalization of its last root.

use {
    std::{ops::ControlFlow, path::Path},
    tandem_accounts::{DiskStore, Progress, RootedStore, StoreOptions, Totals},
    tandem_bank::SavedBank,
    tandem_env::exit::{Failure, Status},
    tandem_types::{Hash, Slot},
};

/// The totals of an accounts store that has passed verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountsReport {
    pub slot: Slot,
    pub accounts: u64,
    pub lamports: u64,
    /// The checksum of the accounts lattice hash.
    pub lattice: Hash,
    /// The size of a write that a crash interrupted. The next start removes these bytes.
    pub uncommitted_bytes: u64,
    /// The number of entries in the secondary account indexes, if the node has complete ones.
    pub index_entries: Option<u64>,
}

/// Verifies all accounts against the last root, and returns the first fault. It changes no file, but locks the folder,
/// so the node must be stopped.
pub fn check_accounts(folder: &Path, progress: &mut dyn FnMut(Progress)) -> Result<AccountsReport, Failure> {
    if !folder.is_dir() {
        return Err(Failure::usage(format!("there is no folder of accounts {}", folder.display()))
            .remedy("name the node's ledger with --ledger, or the folder with --accounts"));
    }
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let no_root = || {
        Failure::refused(format!("{} holds no root yet", folder.display()))
            .remedy("let the node run until it has one; until then it begins from its genesis")
    };
    let store = DiskStore::open_read_only(folder, &StoreOptions::default(), progress);
    let store = store.map_err(|error| failed(&error))?.ok_or_else(no_root)?;
    let root = SavedBank::read(&store).map_err(|error| failed(&error))?.ok_or_else(no_root)?;
    let (frozen, mut done, mut walked) = (store.frozen(), 0, Ok(()));
    let of = frozen.len() as u64;
    let totals = Totals::of(|add| {
        walked = frozen.for_each_after(None, &mut |key, account, slot| {
            add(key, account, slot);
            done += 1;
            progress(Progress { doing: "adding up all accounts", done, of, unit: "accounts" });
            ControlFlow::Continue(())
        });
    });
    walked.map_err(|error| failed(&error))?;

    let mut done = 0;
    let index_entries = store.verify_secondary_indexes(&mut || {
        done += 1;
        progress(Progress { doing: "checking the account indexes", done, of, unit: "accounts" });
    });
    let remedy = format!("remove the files {}/*.run, and the next start builds the indexes again", folder.display());
    let index_entries = index_entries.map_err(|error| failed(&error).remedy(remedy))?;

    let (slot, (lattice, lamports)) = (root.slot(), root.totals().map_err(|error| failed(&error))?);
    let found = AccountsReport {
        slot,
        accounts: totals.accounts,
        lamports: totals.lamports,
        lattice: totals.lattice.checksum(),
        uncommitted_bytes: store.uncommitted_bytes(),
        index_entries,
    };
    let differs = |what: &str, ours: &dyn std::fmt::Display, claimed: &dyn std::fmt::Display| {
        Failure::failed(format!(
            "the {what} of the accounts in {} is {ours}, but the root of slot {slot} has {claimed}",
            folder.display()
        ))
        .remedy("move that folder away for a report; the node begins again from a snapshot")
    };
    if found.lattice != lattice {
        return Err(differs("lattice hash", &found.lattice, &lattice));
    }
    if found.lamports != lamports {
        return Err(differs("capitalization", &found.lamports, &lamports));
    }
    Ok(found)
}
