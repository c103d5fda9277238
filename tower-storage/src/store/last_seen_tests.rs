//! Tests that a restarted validator still detects a rolled-back vote store, and only an operator can override that.

use {
    super::{
        recover_tests::heartbeating,
        tests::{claim, owner, record},
        *,
    },
    crate::{
        MemoryKv,
        error::ClaimError,
        testing::{SharedKv, open},
    },
    tandem_coordination::hints::NoteRecord,
    tandem_fence::{error::RecordError, tower::decision::Tower},
    tandem_types::UnixMillis,
};

/// Opens the vote store as a restarted process would, remembering the newest revision and vote that `before` saw.
fn restarted(kv: &SharedKv, before: &VoteStore) -> VoteStore {
    let mut store = open(kv, 9);
    store.remember(&LastSeen::decode(&before.known().encode()).unwrap());
    store
}

fn is_quarantined(store: &mut VoteStore) -> String {
    match store.read() {
        Err(StoreError::Quarantined { reason, .. }) => reason,
        other => panic!("it must not be believed: {other:?}"),
    }
}

fn note() -> NoteRecord {
    NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() }
}

/// Gives the vote store a new cluster id and keeps its content, as `etcdctl snapshot restore` does.
fn moved(kv: &SharedKv) {
    let mut memory = kv.memory();
    memory.store_id += 1;
    memory.revision += 3;
    kv.restore(memory);
}

#[test]
fn an_owner_that_slept_puts_nothing_on_record_in_a_restored_store() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    moved(&kv);
    let restored = kv.memory();
    let refused = record(&mut store, 2);
    assert!(matches!(refused, Err(RecordError::Quarantined { .. })), "{refused:?}");
    assert_eq!(kv.memory(), restored);
}

#[test]
fn a_restart_does_not_believe_a_store_that_was_wiped_moved_or_restored() {
    let kv = SharedKv::new();
    let store = owner(&kv, 1, &[1]);
    let backup = kv.memory();
    drop(store);
    let mut store = open(&kv, 2);
    claim(&mut store);
    let _ = record(&mut store, 2).unwrap();
    let _ = store.claim_leader_slot(30).unwrap();
    assert!(restarted(&kv, &store).read().is_ok(), "nothing happened to it");

    let truth = kv.memory();
    kv.restore(backup.clone());
    assert!(is_quarantined(&mut restarted(&kv, &store)).contains("went back in time"));
    // The restored store is written to until its revision is newer than any that was seen.
    for (key, why) in [("tower", "was there before"), ("window", "went down"), ("owner", "at term")] {
        let mut patched = truth.clone();
        patched.revision += 50;
        let name = truth.entries.keys().find(|name| name.ends_with(key)).unwrap().clone();
        match backup.entries.get(&name) {
            Some(old) => _ = patched.entries.insert(name, old.clone()),
            None => _ = patched.entries.remove(&name),
        }
        kv.restore(patched);
        let reason = is_quarantined(&mut restarted(&kv, &store));
        assert!(reason.contains(why), "{key}: {reason}");
    }
    kv.restore(MemoryKv::new(5));
    assert!(is_quarantined(&mut restarted(&kv, &store)).contains("another store answers"));
    kv.restore(truth);
    moved(&kv);
    assert!(is_quarantined(&mut restarted(&kv, &store)).contains("another store answers"));
    assert!(open(&kv, 4).read().is_ok(), "a machine that never saw it has nothing to compare with");
}

#[test]
fn a_quarantine_outlives_a_restart_and_the_stores_return() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    let truth = kv.memory();
    moved(&kv);
    let reason = is_quarantined(&mut store);
    kv.restore(truth);
    let mut next = restarted(&kv, &store);
    assert_eq!(is_quarantined(&mut next), reason, "it ends by a person's word alone");
    assert!(matches!(next.claim(request_of_nobody()), Err(ClaimError::Quarantined { .. })));
    // The operator is right this time, because the store has everything that was ever seen.
    assert!(next.trust().is_ok());
    assert_eq!(next.quarantine(), None);
    assert!(restarted(&kv, &next).read().is_ok(), "and stays true");
    claim(&mut next);
    assert!(record(&mut next, 2).is_ok());
}

fn request_of_nobody() -> ClaimRequest {
    let empty = open(&SharedKv::new(), 1).read().unwrap();
    crate::testing::request(&empty)
}

#[test]
fn a_store_that_was_moved_without_a_loss_is_believed_again_and_one_with_a_loss_is_not() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    let older = kv.memory();
    let _ = record(&mut store, 2).unwrap();
    moved(&kv);
    is_quarantined(&mut store);
    assert!(store.trust().is_ok());
    claim(&mut store);
    let _ = record(&mut store, 3).unwrap();

    kv.restore(older);
    let before = {
        is_quarantined(&mut store);
        store.known()
    };
    assert!(store.trust().is_err(), "two votes are missing");
    assert_eq!(store.known(), before, "and nothing is forgotten by asking");
    // A store that does not answer is not believed either.
    kv.always(Some(crate::testing::Network::Unavailable));
    assert!(matches!(store.trust(), Err(StoreError::Unavailable { .. })));
    assert_eq!(store.known(), before);
}

/// A node that lost the identity while paused sees the new owner's votes in the reply to its refused write. It must
/// remember them, to notice if a restored vote store lacks them (simulator seed 72385).
#[test]
fn what_a_refusal_has_shown_is_missed_when_the_store_has_lost_it() {
    let kv = SharedKv::new();
    let mut slept = owner(&kv, 1, &[1]);
    let mut next = open(&kv, 2);
    claim(&mut next);
    let _ = record(&mut next, 2).unwrap();
    let backup = kv.memory();
    let _ = (record(&mut next, 3).unwrap(), next.claim_leader_slot(30).unwrap());
    assert!(matches!(record(&mut slept, 2), Err(RecordError::Fenced { .. })));
    let known = slept.known();
    assert_eq!((known.newest_vote, known.highest_watermark, known.term), (Some(3), Some(30), Term(2)));
    kv.restore(backup);
    is_quarantined(&mut slept);
    assert!(slept.trust().is_err(), "the vote for slot 3 is missing");
}

#[test]
fn a_lost_tower_is_forgotten_by_a_persons_word_and_the_word_outlives_a_restart() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    let backup = kv.memory();
    let _ = record(&mut store, 2).unwrap();
    kv.restore(backup);
    is_quarantined(&mut store);
    assert_eq!(store.forget_tower(600, None, &note()), Ok(false));
    let mut next = restarted(&kv, &store);
    let facts = next.read().unwrap().facts();
    assert!(facts.accepted && !facts.has_record);
    claim(&mut next);
    assert!(next.adopt_chain_tower(Tower { votes: vec![(1, 1)], root: None }).is_ok());
    // The first vote stores a tower again, and losing that one causes a new quarantine.
    let base = Tower { votes: vec![(1, 1)], root: None };
    let vote = crate::testing::vote(&base, 700, 0);
    let _ = next.record(vote, &crate::testing::TestSigner::new()).unwrap();
    assert_eq!(next.known().accepted, None);
    kv.restore(MemoryKv::new(77));
    is_quarantined(&mut restarted(&kv, &next));
}

/// `failover recover` must not discard the stored tower while another machine is voting with it.
#[test]
fn the_tower_of_an_owner_at_work_is_not_forgotten() {
    let kv = SharedKv::new();
    let mut active = open(&kv, 1);
    let claimed = claim(&mut active);
    let _ = record(&mut active, 1).unwrap();
    // This machine has seen newer votes in another store.
    let mut other = open(&kv, 2);
    other.client.retry_clock = heartbeating(&kv, claimed.heartbeat_writer);
    other.remember(&LastSeen { store_id: Some(1), term: Term(8), newest_vote: Some(90), ..LastSeen::default() });
    is_quarantined(&mut other);
    assert!(other.trust().is_err());
    assert_eq!(other.forget_tower(600, None, &note()), Ok(true));
    assert!(record(&mut active, 2).is_ok(), "what it goes by is still there");
    // And the other one may take over again, with that tower.
    let seen = other.read().unwrap();
    assert_eq!(seen.tower.as_ref().and_then(StoredTower::last_slot), Some(2));
    claim(&mut other);
    assert!(record(&mut other, 3).is_ok());
    // After a release, the tower stays only if it has the votes that were cast since the loss.
    other.release(UnixMillis(10)).unwrap();
    assert_eq!(active.forget_tower(600, Some(3), &note()), Ok(true));
    assert!(active.read().unwrap().tower.is_some());
    assert_eq!(active.forget_tower(600, Some(4), &note()), Ok(false), "a vote is missing again");
    assert!(active.read().unwrap().tower.is_none());
}
