//! Tests the replay of transactions that depend on each other, on a mock accounts store with slow disk reads.

use {
    super::*,
    crate::tests::{genesis_with, payers},
    solana_account::AccountSharedData,
    std::{
        sync::{
            Arc, OnceLock,
            atomic::{AtomicUsize, Ordering::SeqCst},
        },
        time::{Duration, Instant},
    },
    tandem_accounts::{Accounts, Batch, FrozenAccounts, Keys, MemoryStore, RootedStore, StoreError, Visitor},
    tandem_types::Slot,
};

/// Returns the address of the `n`th test account whose first read is slow, and whose later reads are cached.
fn cold_key(n: usize) -> Pubkey {
    let mut key = [COLD; 32];
    key[..2].copy_from_slice(&(n as u16).to_le_bytes());
    key.into()
}

/// The address of a test account whose every read takes `SLEEP`, which slows each transaction that references it.
pub(super) const SLEEPY: Pubkey = Pubkey::new_from_array([0x51; 32]);
pub(super) const SLEEP: Duration = Duration::from_millis(2);
const COLD: u8 = 0xc0;

#[derive(Default)]
pub(super) struct SlowDisk {
    store: MemoryStore,
    cached: Vec<OnceLock<()>>,
    reading: AtomicUsize,
    reading_max: AtomicUsize,
}

impl RootedStore for SlowDisk {
    fn load(&self, key: &Pubkey) -> Option<(AccountSharedData, Slot)> {
        if let [low, high, COLD, COLD, COLD, ..] = key.to_bytes() {
            self.cached[usize::from(u16::from_le_bytes([low, high]))].get_or_init(|| {
                self.reading_max.fetch_max(self.reading.fetch_add(1, SeqCst) + 1, SeqCst);
                std::thread::sleep(Duration::from_millis(10));
                self.reading.fetch_sub(1, SeqCst);
            });
        }
        if *key == SLEEPY {
            std::thread::sleep(SLEEP);
        }
        self.store.load(key)
    }

    fn has_slow_reads(&self) -> bool {
        !self.cached.is_empty()
    }

    fn commit(&self, batch: &Batch<'_>) -> Result<(), StoreError> {
        self.store.commit(batch)
    }

    fn note(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.note(name)
    }

    fn keys_of(&self, owner: &Pubkey) -> Option<Keys<'_>> {
        self.store.keys_of(owner)
    }

    fn for_each(&self, visit: &mut Visitor<'_>) {
        self.store.for_each(visit);
    }

    fn frozen(&self) -> Box<dyn FrozenAccounts> {
        self.store.frozen()
    }

    fn len(&self) -> usize {
        self.store.len()
    }

    fn check(&self) -> Result<(), &StoreError> {
        self.store.check()
    }

    fn is_durable(&self) -> bool {
        false
    }
}

#[test]
fn the_cold_accounts_of_one_chain_are_read_many_at_a_time() {
    let disk = Arc::new(SlowDisk { cached: vec![OnceLock::new(); 400], ..SlowDisk::default() });
    let (genesis, accounts) = (genesis_with(Vec::new()), Accounts::over(disk.clone()));
    let start = Bank::from_genesis_with(&genesis, Hash::default(), Default::default(), accounts).unwrap();
    finish(&start);
    let (bank, payers) = (Bank::child(&start, 1), payers());
    let naming_twenty = |n: usize| {
        let mut tx = solana_system_transaction::transfer(&payers[0], &payers[1].pubkey(), 1, bank.last_blockhash());
        tx.message.account_keys.extend((20 * n..20 * n + 20).map(cold_key));
        tx.message.header.num_readonly_unsigned_accounts += 20;
        tx.sign(&[&payers[0]], bank.last_blockhash());
        VersionedTransaction::from(tx)
    };
    let began = Instant::now();
    let replayed = replay_on(2, &bank, &Vec::from_iter((0..20).map(naming_twenty))).unwrap();
    let at_once = disk.reading_max.load(SeqCst);
    println!("400 reads of 10 ms took {:.0?}, {at_once} at a time", began.elapsed());
    assert!(replayed.iter().all(|(_, info)| info.status.is_ok()) && at_once >= 16, "{at_once} at a time");
}
