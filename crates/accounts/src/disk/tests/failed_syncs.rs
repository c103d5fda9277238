//! Tests that the accounts store never treats bytes as durable once their fsync has failed.

use {
    super::*,
    std::{cell::Cell, io},
};

thread_local! {
    /// The number of fsyncs that still succeed before the test injects a failure, or `None` for no failure.
    static SYNCS_LEFT: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Injects one fsync error if the test has scheduled it, as a full thin-provisioned volume would.
pub(in crate::disk) fn fail_if_asked() -> io::Result<()> {
    let left = SYNCS_LEFT.get();
    SYNCS_LEFT.set(left.and_then(|left| left.checked_sub(1)));
    if left == Some(0) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
}

#[test]
fn after_a_failed_sync_no_later_one_succeeds_and_a_start_goes_on_from_the_last_good_one() {
    for seed in 0..30 {
        let (folder, mut rng) = (TempDir::new().unwrap(), StdRng::seed_from_u64(seed));
        let (store, model) = (open(folder.path()), MemoryStore::default());
        let mut synced = expected(&model, &[]);
        SYNCS_LEFT.set(Some(rng.random_range(0..60)));
        let error = (1..).find_map(|slot| {
            let (accounts, notes) = random_batch(&mut rng, slot);
            let batch = Batch { slot, accounts: &accounts, notes: &notes };
            store.commit(&batch).and(model.commit(&batch)).unwrap();
            let flush =
                || store.flush(&|_| {}).map(|()| synced = expected(&model, &notes)).and_then(|()| store.maintain());
            rng.random_ratio(1, 6).then(flush)?.err()
        });
        assert!(matches!(error, Some(error @ StoreError::Sync { .. }) if !error.is_full()), "seed {seed}");
        assert!(store.flush(&|_| {}).is_err() && store.close().is_err() && store.check().is_err());
        drop(store);
        assert_eq!(content(&open(folder.path())), synced, "seed {seed}");
    }
}
