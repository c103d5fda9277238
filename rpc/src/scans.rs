//! Requests that scan accounts. Only a few run at once, so that they never take all of JSON-RPC's threads. They share a
//! memory limit for their results, and a scan ends as soon as its client has left.

use {
    crate::{
        context::Context,
        error::{Reply, internal, of_one_slot, scan_too_large},
    },
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        cell::Cell,
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        },
    },
    tandem_bank::Bank,
    tandem_types::Pubkey,
    tokio::{sync::Semaphore, task::spawn_blocking},
};

/// How many scans run at once. Others wait for their turn without holding a thread.
pub const SCANS_RUNNING_MAX: usize = 4;

/// The limits that all scans share.
pub struct Scans {
    bytes_max: usize,
    held: AtomicUsize,
    turns: Arc<Semaphore>,
}

impl Scans {
    /// The results of all running scans together may take `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, held: AtomicUsize::new(0), turns: Arc::new(Semaphore::new(SCANS_RUNNING_MAX)) }
    }

    fn begin<'a>(&'a self, is_abandoned: &'a AtomicBool) -> Scan<'a> {
        Scan { all: self, is_abandoned, held: Cell::new(0), is_too_large: Cell::new(false) }
    }
}

/// Waits for a turn, and runs `work` on a blocking thread. The server drops this future when the client disconnects,
/// which cancels the scan.
pub(crate) async fn run<T: Send + 'static>(
    context: Arc<Context>,
    work: impl FnOnce(&Context, &Scan<'_>) -> Reply<T> + Send + 'static,
) -> Reply<T> {
    let turn = context.scans.turns.clone().acquire_owned().await.expect("invariant: the semaphore is never closed");
    let client = Client::default();
    let is_abandoned = client.is_gone.clone();
    let answered = spawn_blocking(move || {
        let _turn = turn;
        of_one_slot(|| work(&context, &context.scans.begin(&is_abandoned)))
    });
    answered.await.unwrap_or_else(|_panicked| Err(internal("Internal error")))
}

#[derive(Default)]
struct Client {
    is_gone: Arc<AtomicBool>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.is_gone.store(true, Relaxed);
    }
}

pub struct Found {
    pub key: Pubkey,
    /// The account's data is cut to the request's `dataSlice`, if there is one.
    pub account: AccountSharedData,
    /// The length of the account's data before it was cut.
    pub space: u64,
}

/// One request's access to all accounts. Its results count against the memory limit until it is dropped.
pub struct Scan<'a> {
    all: &'a Scans,
    is_abandoned: &'a AtomicBool,
    held: Cell<usize>,
    is_too_large: Cell<bool>,
}

impl Scan<'_> {
    /// Visits the accounts of `owner`, or all accounts. Returns an error if the scan did not reach its end.
    pub fn visit(
        &self,
        bank: &Bank,
        owner: Option<&Pubkey>,
        visit: impl FnMut(&Pubkey, &AccountSharedData),
    ) -> Reply<()> {
        bank.visit_accounts(owner, || self.is_too_large.get() || self.is_abandoned.load(Relaxed), visit);
        if self.is_too_large.get() {
            return Err(scan_too_large());
        }
        if self.is_abandoned.load(Relaxed) { Err(internal("the client has disconnected")) } else { Ok(()) }
    }

    /// Returns what `select` keeps of the accounts of `owner`, or an error if that exceeds the memory limit.
    pub fn collect(
        &self,
        bank: &Bank,
        owner: &Pubkey,
        select: impl Fn(&AccountSharedData) -> Option<AccountSharedData>,
    ) -> Reply<Vec<Found>> {
        let mut found = Vec::new();
        self.visit(bank, Some(owner), |key, whole| {
            if let Some(account) = select(whole).filter(|account| self.reserve(account)) {
                found.push(Found { key: *key, account, space: whole.data().len() as u64 });
            }
        })?;
        Ok(found)
    }

    /// Counts the account against the memory limit, and returns whether it fits.
    fn reserve(&self, account: &AccountSharedData) -> bool {
        let bytes = account.data().len() + ACCOUNT_OVERHEAD_BYTES;
        self.held.set(self.held.get() + bytes);
        if self.all.held.fetch_add(bytes, Relaxed) + bytes > self.all.bytes_max {
            self.is_too_large.set(true);
        }
        !self.is_too_large.get()
    }
}

impl Drop for Scan<'_> {
    fn drop(&mut self) {
        self.all.held.fetch_sub(self.held.get(), Relaxed);
    }
}

const ACCOUNT_OVERHEAD_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_share_the_memory_limit_and_give_their_part_back() {
        let (scans, is_abandoned) = (Scans::new(3 * (100 + ACCOUNT_OVERHEAD_BYTES)), AtomicBool::new(false));
        let account = AccountSharedData::new(1, 100, &Pubkey::default());
        let (one, other) = (scans.begin(&is_abandoned), scans.begin(&is_abandoned));
        assert!(one.reserve(&account) && one.reserve(&account) && other.reserve(&account));
        assert!(!other.reserve(&account) && other.is_too_large.get() && !one.is_too_large.get());
        drop(other);
        assert!(one.reserve(&account), "what the other held is free");
        drop(one);
        assert_eq!(scans.held.load(Relaxed), 0);
    }
}
