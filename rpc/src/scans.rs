//! Requests that scan accounts. Only a few run at once, so that they never take all of JSON-RPC's threads. They share a
//! memory limit for their results, and a scan ends as soon as its client has left.

use {
    crate::{
        context::Context,
        error::{Reply, consistent_read, internal, scan_too_large},
        responses::ResponseMemory,
    },
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        cell::Cell,
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        },
    },
    tandem_accounts::Selection,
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
    /// A separate memory budget for scan responses, which are large and must not crowd out other responses.
    pub(crate) responses: ResponseMemory,
}

impl Scans {
    /// Creates the scan limits, with `bytes_max` of memory for the results of all running scans together.
    pub fn new(bytes_max: usize) -> Self {
        let responses = ResponseMemory::new(LARGE_RESPONSE_BYTES_MIN.max(3 * bytes_max));
        Self { bytes_max, held: AtomicUsize::new(0), turns: Arc::new(Semaphore::new(SCANS_RUNNING_MAX)), responses }
    }

    fn begin<'a>(&'a self, is_abandoned: &'a AtomicBool, has_turn: bool) -> Scan<'a> {
        let (held, is_too_large, needs_turn) = Default::default();
        Scan { all: self, is_abandoned, has_turn, held, is_too_large, needs_turn }
    }
}

/// Runs an account scan on a blocking thread. It queues behind other scans unless a secondary index narrows it to a few
/// accounts. The server drops this future when the client disconnects, which cancels the scan.
pub(crate) async fn run<T: Send + 'static>(
    context: Arc<Context>,
    work: impl Fn(&Context, &Scan<'_>) -> Reply<T> + Send + Sync + 'static,
) -> Reply<T> {
    let (client, work, turns) = (Client::default(), Arc::new(work), context.scans.turns.clone());
    let mut turn = turns.clone().try_acquire_owned().ok();
    loop {
        if turn.is_some() || !context.account_index.by.is_empty() {
            let (context, work, is_abandoned) = (context.clone(), work.clone(), client.is_gone.clone());
            let answered = spawn_blocking(move || {
                let scan = context.scans.begin(&is_abandoned, turn.as_ref().is_some());
                let reply = consistent_read(|| work(&context, &scan));
                (!scan.needs_turn.get()).then_some(reply)
            });
            if let Some(reply) = answered.await.unwrap_or_else(|_panicked| Some(Err(internal("Internal error")))) {
                return reply;
            }
        }
        turn = Some(turns.clone().acquire_owned().await.expect("invariant: the semaphore is never closed"));
    }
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

pub struct ScannedAccount {
    pub key: Pubkey,
    /// The account, with its data cut to the request's `dataSlice` if there is one.
    pub account: AccountSharedData,
    /// The full length of the account's data, before `dataSlice` was applied.
    pub space: u64,
}

/// One request's access to all accounts. Its results count against the memory limit until it is dropped.
#[doc(alias = "ScanConfig")]
pub struct Scan<'a> {
    all: &'a Scans,
    is_abandoned: &'a AtomicBool,
    has_turn: bool,
    held: Cell<usize>,
    is_too_large: Cell<bool>,
    needs_turn: Cell<bool>,
}

impl Scan<'_> {
    /// Visits the selected accounts. Returns an error if the scan did not reach its end.
    pub fn visit(
        &self,
        bank: &Bank,
        selection: &Selection,
        visit: impl FnMut(&Pubkey, &AccountSharedData),
    ) -> Reply<()> {
        if !self.has_turn && bank.forks().accounts().rooted().candidates(selection, FEW_CANDIDATES).is_none() {
            self.needs_turn.set(true);
            return Err(internal("the scan has to wait for its turn"));
        }
        bank.visit_accounts(selection, || self.is_too_large.get() || self.is_abandoned.load(Relaxed), visit);
        if self.is_too_large.get() {
            return Err(scan_too_large());
        }
        if self.is_abandoned.load(Relaxed) { Err(internal("the client has disconnected")) } else { Ok(()) }
    }

    /// Collects the accounts in `selection` that `select` returns, possibly sliced. Fails above the scan memory limit.
    pub fn collect(
        &self,
        bank: &Bank,
        selection: &Selection,
        select: impl Fn(&AccountSharedData) -> Option<AccountSharedData>,
    ) -> Reply<Vec<ScannedAccount>> {
        let mut found = Vec::new();
        self.visit(bank, selection, |key, whole| {
            if let Some(account) = select(whole).filter(|account| self.reserve(account)) {
                found.push(ScannedAccount { key: *key, account, space: whole.data().len() as u64 });
            }
        })?;
        Ok(found)
    }

    /// Fails if a response of `bytes` cannot fit the memory budget for scan responses.
    pub fn ensure_room(&self, bytes: usize) -> Reply<()> {
        self.all.responses.ensure_room(bytes)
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
const FEW_CANDIDATES: usize = 1_000;
/// The smallest memory budget for large RPC responses. It fits the largest `getMultipleAccounts` response: 100 accounts
/// of 10 MiB, or 1,334 MiB in base64. The budget grows to three times the scan limit, as JSON can triple scan results.
const LARGE_RESPONSE_BYTES_MIN: usize = 1_400 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_share_the_memory_limit_and_give_their_part_back() {
        let (scans, is_abandoned) = (Scans::new(3 * (100 + ACCOUNT_OVERHEAD_BYTES)), AtomicBool::new(false));
        let account = AccountSharedData::new(1, 100, &Pubkey::default());
        let (one, other) = (scans.begin(&is_abandoned, true), scans.begin(&is_abandoned, true));
        assert!(one.reserve(&account) && one.reserve(&account) && other.reserve(&account));
        assert!(!other.reserve(&account) && other.is_too_large.get() && !one.is_too_large.get());
        drop(other);
        assert!(one.reserve(&account), "what the other held is free");
        drop(one);
        assert_eq!(scans.held.load(Relaxed), 0);
    }
}
