//! Tests that loading full and incremental snapshots gives the same accounts on disk as in an in-memory store.

use {
    super::*,
    crate::{AccountChunk, AccountRef, Totals},
};

#[derive(Clone)]
pub(super) struct Chunk(pub Slot, pub Vec<Version>);

impl AccountChunk for Chunk {
    fn slot(&self) -> Slot {
        self.0
    }

    fn for_each(&self, visit: &mut dyn FnMut(&Pubkey, &AccountRef<'_>)) {
        self.1.iter().for_each(|version| visit(&version.key, &AccountRef::of(&version.account)));
    }
}

/// Returns chunks of snapshot accounts with unordered and repeated slots, deletions and many versions of each key.
pub(super) fn random_chunks(seed: u64, slots: std::ops::Range<Slot>) -> Vec<Chunk> {
    let mut rng = StdRng::seed_from_u64(seed);
    let chunk = |_| {
        let slot = rng.random_range(slots.clone());
        Chunk(slot, random_batch(&mut rng, slot).0)
    };
    (0..30).map(chunk).collect()
}

pub(super) fn fill(store: &dyn RootedStore, chunks: &[Chunk]) -> Result<LoadSummary, StoreError> {
    store.fill(&mut chunks.iter().map(|chunk| Box::new(chunk.clone()) as Box<dyn AccountChunk>))
}

pub(super) fn totals(store: &dyn RootedStore) -> Totals {
    Totals::of(|add| {
        store.for_each(&mut |key, account, slot| {
            add(key, account, slot);
            ControlFlow::Continue(())
        });
    })
}

fn assert_live_bytes_are_exact(store: &DiskStore) {
    let mut bytes = 0;
    store.for_each(&mut |_, account, _| {
        bytes += record::record_bytes(account.data().len() as u32);
        ControlFlow::Continue(())
    });
    assert_eq!(store.writer().usage.values().map(|usage| usage.live).sum::<u64>(), bytes);
}

#[test]
fn a_load_on_many_threads_gives_what_a_load_in_order_gives() {
    for seed in 0..12 {
        let (folder, model, chunks) = (TempDir::new().unwrap(), MemoryStore::default(), random_chunks(seed, 1..6));
        let options = StoreOptions { load_threads: [1, 3, 32][seed as usize % 3], ..options() };
        let store = open(folder.path()).begin_replacement(&options).unwrap();
        let (loaded, wanted) = (fill(&store, &chunks).unwrap(), fill(&model, &chunks).unwrap());
        assert_eq!((loaded.totals, loaded.deleted), (wanted.totals, wanted.deleted), "seed {seed}");
        store.install().unwrap();
        drop(store);
        let store = open(folder.path());
        assert_eq!(content(&store), expected(&model, &[]), "seed {seed}");
        assert_live_bytes_are_exact(&store);
    }
}

/// Two accounts stay distinct although their 42-bit index hashes collide, as about two pairs in 4 million keys do.
#[test]
fn keys_with_the_same_hash_stay_apart() {
    let folder = TempDir::new().unwrap();
    let mut store = DiskStore::scratch(folder.path(), &options()).unwrap();
    store.index = Arc::new(Index::new([1, 2]));
    let numbered = |n: u64| Pubkey::new_from_array(std::array::from_fn(|at| n.to_le_bytes()[at % 8]));
    let [first, second] = COLLIDING.map(numbered);
    assert_eq!(store.index.hashed(&first), store.index.hashed(&second));
    let version = |key, lamports| Version { key, account: AccountSharedData::new(lamports, 3, &owner(1)), slot: 1 };
    let filled = fill(&store, &[Chunk(1, vec![version(first, 1), version(second, 2), version(first, 3)])]).unwrap();
    let lamports = |key| store.load(&key).map(|(account, _)| account.lamports());
    assert_eq!((filled.totals.lamports, lamports(first), lamports(second)), (5, Some(3), Some(2)));
    store.commit(&Batch { slot: 2, accounts: &[version(first, 0)], notes: &[] }).unwrap();
    assert_eq!((lamports(first), lamports(second), store.len()), (None, Some(2), 1));
}

const COLLIDING: [u64; 2] = [661_689, 7_316_741];

#[test]
fn an_increment_on_a_later_root_gives_what_both_snapshots_give() {
    for seed in 0..8 {
        let (full, mut increment) = (random_chunks(seed, 1..6), random_chunks(seed + 100, 20..26));
        increment.truncate(8);
        let model = MemoryStore::default();
        fill(&model, &[full.clone(), increment.clone()].concat()).unwrap();

        // This node rooted slot 10 before it stopped. It changed accounts that the increment names, and created one
        // that was closed before the increment.
        let folder = TempDir::new().unwrap();
        let store = open(folder.path());
        fill(&store, &full).unwrap();
        store.install().unwrap();
        let changed = increment.iter().flat_map(|chunk| &chunk.1).step_by(2).map(|version| version.key);
        let account = AccountSharedData::new(7, 9, &owner(1));
        let accounts: Vec<_> =
            changed.chain([key(999)]).map(|key| Version { key, account: account.clone(), slot: 10 }).collect();
        store.commit(&Batch { slot: 10, accounts: &accounts, notes: &[] }).unwrap();
        let (before, old_totals) = (content(&store), totals(&store));

        let store = store.begin_increment(5, old_totals.lattice.clone(), old_totals.lamports).unwrap();
        assert_eq!(fill(&store, &increment).unwrap().totals, totals(&model), "seed {seed}");
        drop(store);
        let store = open(folder.path());
        assert_eq!(content(&store), before, "an increment that did not take its place leaves no trace");

        let store = store.begin_increment(5, old_totals.lattice, old_totals.lamports).unwrap();
        fill(&store, &increment).unwrap();
        assert_eq!(content(&store), expected(&model, &[]), "seed {seed}");
        store.install().unwrap();
        drop(store);
        let store = open(folder.path());
        assert_eq!(content(&store), expected(&model, &[]), "seed {seed}");
        assert_live_bytes_are_exact(&store);
    }
}

#[test]
fn several_visitors_together_see_each_account_once() {
    let folder = TempDir::new().unwrap();
    let store = open(folder.path());
    fill(&store, &random_chunks(0, 1..6)).unwrap();
    for after in [None, Some(3)] {
        let seen = Mutex::new(Vec::new());
        let visit = |key: &Pubkey, account: &AccountRef<'_>| {
            seen.lock().unwrap().push((*key, account.to_shared()));
            ControlFlow::Continue(())
        };
        store.freeze().par_for_each_after(after, &mut [&mut { visit }, &mut { visit }, &mut { visit }]).unwrap();
        let mut seen = seen.into_inner().unwrap();
        seen.sort_by_key(|(key, _)| *key);
        let wanted = content(&store).accounts.into_iter().filter(|(_, (_, slot))| Some(*slot) > after);
        assert_eq!(seen, wanted.map(|(key, (account, _))| (key, account)).collect::<Vec<_>>());
    }
}
