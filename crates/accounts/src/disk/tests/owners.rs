use super::*;

/// A restart may change which programs' accounts are indexed. Opening with `owners: None` keeps the existing index.
#[test]
fn the_accounts_of_an_owner_are_found_after_a_start_with_another_index() {
    let folder = TempDir::new().unwrap();
    let mut accounts: Vec<_> = (0..60).map(|n| (key(n), owner(n as u8 % 3))).collect();
    accounts.sort_unstable();
    let versions: Vec<_> = accounts
        .iter()
        .map(|(key, owner)| Version { key: *key, account: AccountSharedData::new(1, 10, owner), slot: 1 })
        .collect();
    open(folder.path()).commit(&Batch { slot: 1, accounts: &versions, notes: &[] }).unwrap();
    let all_but_two = OwnerFilter::AllBut([owner(2)].into());
    let found = |wanted: Option<OwnerFilter>| {
        let options = StoreOptions { owners: wanted, ..options() };
        let store = DiskStore::open(folder.path(), &options, &mut |_| {}).unwrap();
        store.write_checkpoint().unwrap();
        [0, 1, 2].map(|n| {
            let mut keys: Vec<_> = store.keys_of(&owner(n))?.collect();
            keys.sort_unstable();
            let of_owner = accounts.iter().filter(|(_, of)| *of == owner(n)).map(|(key, _)| *key);
            assert_eq!(keys, of_owner.collect::<Vec<_>>());
            Some(keys.len())
        })
    };
    assert_eq!(found(Some(all_but_two.clone())), [Some(20), Some(20), None]);
    assert_eq!(found(None), [Some(20), Some(20), None]);
    assert_eq!(found(Some(all_but_two.and([owner(2)]))), [Some(20); 3]);
    assert_eq!(found(Some(only_one())), [None, Some(20), None]);
}
