//! Reads and rewrites far more accounts than the read cache holds, and prints how much memory that leaves in use.
//! Run it with `cargo run --release -p tandem-accounts --example read_cache`.

use {
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        alloc::{GlobalAlloc, Layout, System},
        error::Error,
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    },
    tandem_accounts::{Batch, DiskStore, RootedStore, StoreOptions, Version},
    tandem_types::Pubkey,
};

const LIMIT_BYTES: u64 = 64 << 20;

/// An allocator that counts the heap bytes in use, independently of the read cache's own accounting.
struct CountingAllocator(AtomicUsize);

#[global_allocator]
static HEAP: CountingAllocator = CountingAllocator(AtomicUsize::new(0));

// SAFETY: both methods pass their arguments on to the system's allocator unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.0.fetch_add(layout.size(), Relaxed);
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        self.0.fetch_sub(layout.size(), Relaxed);
        // SAFETY: the caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    for (count, bytes) in [(600_000, 165), (100_000, 3_000), (200, 2 << 20)] {
        let held = held_bytes(LIMIT_BYTES, count, bytes)?.saturating_sub(held_bytes(1, count, bytes)?);
        println!("{count} accounts of {bytes} bytes: {:.2} times the limit", held as f64 / LIMIT_BYTES as f64);
    }
    Ok(())
}

/// Returns the heap bytes that an accounts store uses after all its accounts were written and read twice.
fn held_bytes(cache_bytes_max: u64, count: u64, bytes: usize) -> Result<usize, Box<dyn Error>> {
    let (folder, before) = (tempfile::tempdir()?, HEAP.0.load(Relaxed));
    let store =
        DiskStore::open(folder.path(), &StoreOptions { cache_bytes_max, ..StoreOptions::default() }, &mut |_| {})?;
    let (numbers, mut slot) = (Vec::from_iter(0..count), 0);
    for numbers in [(); 2].iter().flat_map(|()| numbers.chunks(numbers.len() / 100)) {
        slot += 1;
        let version = |number: &u64| {
            let key = Pubkey::try_from([number.to_le_bytes(); 4].as_flattened()).expect("32 bytes");
            let mut account = AccountSharedData::new(slot, bytes, &Pubkey::default());
            // A program that may grow an account leaves it with this much room.
            account.reserve(10 << 10);
            Version { key, account, slot }
        };
        let accounts = Vec::from_iter(numbers.iter().map(version));
        store.commit(&Batch { slot, accounts: &accounts, notes: &[] })?;
        assert!(accounts.iter().all(|it| store.load(&it.key).is_some_and(|(read, _)| read.lamports() == slot)));
    }
    Ok(HEAP.0.load(Relaxed).saturating_sub(before))
}
