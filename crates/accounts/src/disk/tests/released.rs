//! A store that a released version wrote opens whole. A node writes shard files only for half a million accounts, so
//! `testdata/dad03e48` was written by `record` below, with that version's code and the small sizes of these tests.

use super::*;

const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");
const LAST_SLOT: Slot = 12;

/// Commits the batch of `slot`, which creates, changes and deletes some of 16 accounts.
fn commit(store: &dyn RootedStore, slot: Slot) -> Vec<Note> {
    let version = |number: u64| {
        let lamports = (slot + number) % 5 * 1_000;
        let mut account = AccountSharedData::new(lamports, 70 * number as usize, &owner((number % 3) as u8));
        solana_account::WritableAccount::data_as_mut_slice(&mut account).fill(slot as u8);
        Version { key: key(number as u16), account, slot }
    };
    let accounts: Vec<Version> = (0..16).filter(|number| (slot + number).is_multiple_of(4)).map(version).collect();
    let notes = vec![("slot".to_owned(), Some(slot.to_le_bytes().to_vec()))];
    store.commit(&Batch { slot, accounts: &accounts, notes: &notes }).unwrap();
    notes
}

#[test]
fn a_store_of_dad03e48_keeps_its_accounts_and_its_index() {
    let folder = TempDir::new().unwrap();
    for entry in fs::read_dir(Path::new(TESTDATA).join("dad03e48")).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), folder.path().join(entry.file_name())).unwrap();
    }
    let (store, model) = (open(folder.path()), MemoryStore::default());
    let mut notes = Vec::new();
    for slot in 1..=LAST_SLOT {
        notes = commit(&model, slot);
    }
    assert_eq!(content(&store), expected(&model, &notes));
    assert_eq!(content(&store).accounts.len(), 12);

    commit(&store, LAST_SLOT + 1);
    let notes = commit(&model, LAST_SLOT + 1);
    store.tend().unwrap();
    drop(store);
    assert_eq!(content(&open(folder.path())), expected(&model, &notes));
}

#[test]
#[ignore = "it writes testdata/new, to be named after the release"]
fn record() {
    let store = open(&Path::new(TESTDATA).join("new"));
    for slot in 1..=LAST_SLOT {
        commit(&store, slot);
        // This leaves entries in shard files, changes in the checkpoint, and records that only the log has.
        match slot {
            8 => store.tend().unwrap(),
            10 => store.write_checkpoint().unwrap(),
            _ => {}
        }
    }
}
