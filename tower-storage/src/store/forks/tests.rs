//! Tests that each hard fork has its own vote history, while the identity has one owner across all of them.

use {
    super::stored_data_tests::stored_by_5d4af12,
    crate::{
        error::ClaimError,
        store::{
            tests::claim,
            vote_tests::{A, decision, refused},
            *,
        },
        testing::{SharedKv, open, request},
    },
    tandem_bls::Vote::{Notarize, Skip},
    tandem_fence::records::{AccountRecord, Record as _},
    tandem_types::UnixMillis,
};

pub(super) const BEFORE: ChainFork =
    ChainFork { last: None, previous: None, is_new: false, shred_version: None, is_repeated: false };
pub(super) const RESTARTED: ChainFork = ChainFork { last: Some(20), is_new: true, shred_version: Some(7), ..BEFORE };
/// A second cluster restart at the same slot as `RESTARTED`, with another shred version.
const AGAIN: ChainFork = ChainFork { shred_version: Some(8), is_repeated: true, ..RESTARTED };

fn voter(kv: &SharedKv, node: u8, chain: ChainFork) -> VoteStore {
    open(kv, node).in_chain(chain)
}

/// Returns a vote store that owns the identity before the hard fork, and has voted up to slot 30 and led slot 29.
fn owner_before(kv: &SharedKv) -> VoteStore {
    let mut owner = voter(kv, 1, BEFORE);
    claim(&mut owner);
    owner.open_history(7).unwrap();
    let cast: Vec<_> = (20..=30).map(|slot| Notarize { slot, block: A }).collect();
    assert!(owner.record_votes(decision(&cast, 0)).is_ok());
    assert!(owner.claim_leader_slot(29).is_ok());
    owner
}

#[test]
fn after_a_restart_of_the_cluster_nothing_binds_that_was_said_before() {
    let kv = SharedKv::new();
    let mut before = owner_before(&kv);
    let mut owner = voter(&kv, 2, RESTARTED);
    let found = owner.read().unwrap();
    assert_eq!((found.record(), found.last_vote(), found.window), (None, None, None));
    assert!(found.owner.is_some(), "who owns the identity is the same question");
    claim(&mut owner);
    assert_eq!(owner.open_history(20), Ok(StoredHistory { closed: 20, newest: None, votes: vec![] }));
    assert!(owner.claim_leader_slot(21).is_ok() && owner.record_votes(decision(&[Skip { slot: 22 }], 20)).is_ok());
    assert!(before.record_votes(decision(&[Skip { slot: 31 }], 0)).is_err(), "fenced as by any claim");

    // A later owner needs no flag, and the new chain's votes bind it.
    let mut next = voter(&kv, 3, ChainFork { is_new: false, ..RESTARTED });
    claim(&mut next);
    assert_eq!(next.open_history(0).unwrap().newest, Some(22));
    refused(&mut next, &[Notarize { slot: 22, block: A }]);
    assert_eq!(open(&kv, 4).read().unwrap().last_vote(), Some(22), "a tool looks at the newest chain");
}

#[test]
fn who_requires_a_record_is_content_with_that_of_the_chain_before() {
    let wrong_store = insist(&mut voter(&SharedKv::new(), 2, RESTARTED));
    assert!(matches!(wrong_store, Err(ClaimError::TowerMissing { .. })), "{wrong_store:?}");

    let kv = SharedKv::new();
    drop(owner_before(&kv));
    insist(&mut voter(&kv, 2, RESTARTED)).expect("the first start in the new chain");
    insist(&mut voter(&kv, 3, RESTARTED)).expect("a handover while the cluster still waits");
}

#[test]
fn the_chain_before_keeps_its_record() {
    let kv = SharedKv::new();
    drop(owner_before(&kv));
    let mut rehearsed = voter(&kv, 2, RESTARTED);
    claim(&mut rehearsed);
    rehearsed.open_history(20).unwrap();
    let mut back = voter(&kv, 1, BEFORE);
    claim(&mut back);
    assert_eq!(back.open_history(0).unwrap().newest, Some(30));
    refused(&mut back, &[Skip { slot: 30 }]);
}

/// A hard fork that is older than the stored votes, as on public clusters, must not start a new vote history.
#[test]
fn an_old_fork_is_no_restart() {
    let kv = SharedKv::new();
    let mut earlier_version = open(&kv, 1);
    claim(&mut earlier_version);
    earlier_version.open_history(100).unwrap();
    assert!(earlier_version.record_votes(decision(&[Skip { slot: 101 }], 0)).is_ok());
    let chain = ChainFork { last: Some(20), previous: Some(5), is_new: false, ..RESTARTED };
    let mut owner = voter(&kv, 2, chain);
    claim(&mut owner);
    assert_eq!(owner.open_history(0).unwrap().newest, Some(101));
    let mut restarted = voter(&kv, 2, ChainFork { last: Some(90), previous: Some(20), is_new: false, ..RESTARTED });
    assert_eq!(restarted.read().unwrap().record(), None, "the store knows that there is a later one by now");
}

#[test]
fn a_store_that_has_lost_the_new_record_is_not_believed() {
    let kv = SharedKv::new();
    drop(owner_before(&kv));
    let backup = kv.memory().entries.clone();
    let mut owner = voter(&kv, 2, RESTARTED);
    claim(&mut owner);
    owner.open_history(20).unwrap();
    assert!(owner.record_votes(decision(&[Skip { slot: 22 }], 20)).is_ok());
    let known = owner.known();
    assert_eq!((known.fork, known.newest_vote), (Some(20), Some(22)));
    kv.0.lock().unwrap().memory.entries = backup;
    let mut again = voter(&kv, 2, RESTARTED);
    again.remember(&LastSeen { revision: 0, term: Term(0), ..known });
    assert!(matches!(again.read(), Err(StoreError::Quarantined { .. })));
}

/// Claims the identity as a validator with `--require-tower` does.
fn insist(store: &mut VoteStore) -> Result<(), ClaimError> {
    let found = store.read().unwrap();
    store.claim(ClaimRequest { require_tower: true, ..request(&found) }).map(drop)
}

/// Imports a vote history with this root and a Skip vote for `slot`.
fn import(mut tool: VoteStore, root: Slot, slot: Slot) {
    let found = tool.read().unwrap();
    tool.claim(ClaimRequest { host: IMPORT_HOST.into(), ..request(&found) }).unwrap();
    tool.import_votes(root, &[Skip { slot }]).unwrap();
    tool.release(UnixMillis(2)).unwrap();
}

fn skip(kv: &SharedKv, node: u8, chain: ChainFork, slot: Slot) -> VoteStore {
    let mut owner = voter(kv, node, chain);
    claim(&mut owner);
    owner.open_history(20).unwrap();
    assert!(owner.record_votes(decision(&[Skip { slot }], 0)).is_ok());
    owner
}

fn assert_bound(validator: &mut VoteStore, slot: Slot) {
    insist(validator).unwrap();
    assert!(validator.open_history(20).unwrap().votes.contains(&Skip { slot }));
    refused(validator, &[Notarize { slot, block: A }]);
}

fn assert_asks_for_chain(validator: &mut VoteStore) {
    let error = validator.read().expect_err("the import must not be ignored").to_string();
    assert!(error.contains("vote-history import --hard-fork 20 --shred-version 7"), "{error}");
}

/// Changes the vote account's record in place, and returns it.
fn edit_account(kv: &SharedKv, edit: impl FnOnce(&mut AccountRecord)) -> AccountRecord {
    let key = open(kv, 9).keys.account().unwrap().1;
    let mut shared = kv.0.lock().unwrap();
    let (bytes, _) = shared.memory.entries.get_mut(&key).unwrap();
    let mut record = AccountRecord::decode(bytes).unwrap();
    edit(&mut record);
    *bytes = record.encode();
    record
}

/// Reduces the vote account's record to hard fork slots, as release 5d4af12 does when it claims the identity.
fn drop_new_fields(kv: &SharedKv) {
    edit_account(kv, |account| account.chains.clear());
}

#[test]
fn an_import_into_an_empty_store_binds_the_restarted_validator() {
    let tools: [fn(VoteStore) -> VoteStore; 3] = [
        |tool| tool,
        |tool| tool.in_chain_of_validator(RESTARTED),
        |tool| tool.in_named_chain(ChainFork { is_new: false, is_repeated: true, ..RESTARTED }),
    ];
    for tool in tools {
        let kv = SharedKv::new();
        let mut standby = voter(&kv, 2, RESTARTED);
        assert_eq!(standby.read().unwrap().record(), None);
        import(tool(open(&kv, 1)), 20, 23);
        assert_bound(&mut standby, 23);
        assert_bound(&mut voter(&kv, 3, ChainFork { is_new: false, ..RESTARTED }), 23);
    }
}

#[test]
fn an_import_that_may_be_in_the_wrong_chain_stops_the_validator_until_it_is_named() {
    for case in ["no chain", "beside a validator in the old chain", "by 5d4af12"] {
        let kv = SharedKv::new();
        drop(owner_before(&kv));
        let tool = open(&kv, 2);
        import(if case.starts_with("beside") { tool.in_chain_of_validator(BEFORE) } else { tool }, 20, 35);
        if case == "by 5d4af12" {
            drop_new_fields(&kv);
        }
        let mut validator = voter(&kv, 3, RESTARTED);
        assert_asks_for_chain(&mut validator);
        let found = open(&kv, 4).read().unwrap();
        assert!(matches!(validator.claim(request(&found)), Err(ClaimError::Quarantined { .. })), "{case}");
        import(open(&kv, 4).in_named_chain(RESTARTED), 20, 35);
        assert_bound(&mut validator, 35);
    }
}

#[test]
fn an_unnamed_import_that_spans_the_hard_fork_must_be_named() {
    let kv = SharedKv::new();
    import(open(&kv, 1), 18, 23);
    assert_asks_for_chain(&mut voter(&kv, 2, RESTARTED));
    claim(&mut open(&kv, 3).in_named_chain(BEFORE));
    assert_eq!(voter(&kv, 2, RESTARTED).read().unwrap().record(), None);
}

#[test]
fn neither_an_import_nor_a_backup_from_before_the_fork_satisfies_require_tower() {
    let is_missing = |kv, chain| matches!(insist(&mut voter(kv, 5, chain)), Err(ClaimError::TowerMissing { .. }));
    let [unnamed, named, backup] = [(); 3].map(|()| SharedKv::new());
    import(open(&unnamed, 1), 10, 12);
    assert!(is_missing(&unnamed, RESTARTED) && is_missing(&unnamed, ChainFork { is_new: false, ..RESTARTED }));
    import(open(&named, 1).in_named_chain(BEFORE), 18, 23);
    assert!(is_missing(&named, RESTARTED));
    drop(owner_before(&backup));
    assert!(is_missing(&backup, ChainFork { last: Some(31), ..RESTARTED }), "its votes end before the fork");
    assert!(is_missing(&backup, ChainFork { is_new: false, ..RESTARTED }), "the new chain has gone on without it");
}

#[test]
fn after_a_restart_is_called_off_tools_read_the_old_chain() {
    let kv = SharedKv::new();
    drop(owner_before(&kv));
    skip(&kv, 2, RESTARTED, 22);
    claim(&mut voter(&kv, 3, BEFORE));
    assert_eq!(open(&kv, 9).read().unwrap().last_vote(), Some(30));
    skip(&kv, 4, BEFORE, 78);
    drop_new_fields(&kv);
    assert_eq!(open(&kv, 9).read().unwrap().last_vote(), Some(78));
    let chains = open(&kv, 9).chains().unwrap();
    let summary: Vec<_> = chains.iter().map(|chain| (chain.fork, chain.last_vote, chain.is_current)).collect();
    assert_eq!(summary, [(None, Some(78), true), (Some(20), Some(22), false)]);
}

#[test]
fn two_restarts_at_one_slot_have_separate_histories() {
    let kv = stored_by_5d4af12();
    let known = skip(&kv, 2, RESTARTED, 23).known();
    let account = edit_account(&kv, |_| {});
    assert_eq!((account.shape, account.forks), (2, vec![None, Some(20)]), "5d4af12 can still take over");

    let mut second = voter(&kv, 2, AGAIN);
    second.remember(&known);
    insist(&mut second).unwrap();
    assert_eq!(second.open_history(20).unwrap().newest, None);
    assert!(second.claim_leader_slot(21).is_ok());
    assert!(second.record_votes(decision(&[Skip { slot: 21 }], 20)).is_ok());
    assert_eq!((second.known().fork, second.known().shred_version), (Some(20), Some(8)));
    assert_eq!(edit_account(&kv, |_| {}).shape, 3, "5d4af12 refuses this shape");

    let mut first = voter(&kv, 2, RESTARTED);
    first.remember(&second.known());
    assert_bound(&mut first, 23);
    assert_bound(&mut voter(&kv, 3, AGAIN), 21);
}

#[test]
fn a_history_of_unknown_shred_version_binds_a_second_restart_until_it_is_assigned() {
    let kv = stored_by_5d4af12();
    assert_bound(&mut voter(&kv, 2, AGAIN), 22);
    assert_bound(&mut voter(&kv, 2, ChainFork { previous: Some(9), is_repeated: false, ..AGAIN }), 22);
    let account = edit_account(&kv, |_| {});
    assert_eq!((account.shape, account.chains[1].shred_version), (2, None), "5d4af12 uses the same keys");
    claim(&mut open(&kv, 3).in_named_chain(RESTARTED));
    assert_eq!(voter(&kv, 4, AGAIN).read().unwrap().record(), None);

    // After a claim by 5d4af12 the history may hold votes of either restart again.
    drop_new_fields(&kv);
    assert_bound(&mut voter(&kv, 4, AGAIN), 22);
}

#[test]
fn recovery_closes_slots_in_the_validators_own_chain() {
    let kv = stored_by_5d4af12();
    let note = tandem_coordination::hints::NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recovery".into() };
    voter(&kv, 2, RESTARTED).begin_after(50, &note).unwrap();
    let closed = |chain| voter(&kv, 3, chain).read().unwrap().votes.unwrap().closed;
    assert_eq!((closed(BEFORE), closed(RESTARTED)), (19, 50));
}
