//! Tests single takeover and fencing cases. `model.rs` is exhaustive.

use super::*;

#[test]
fn a_paused_owner_wakes_up_and_can_record_nothing() {
    let kv = SharedKv::new();
    let mut old = owner(&kv, 1, &[1]);
    let mut new = owner(&kv, 2, &[2]);
    assert_eq!(new.term(), Some(Term(2)));
    let before = kv.memory();
    let Err(RecordError::Fenced { by, .. }) = record(&mut old, 2) else { panic!("it must be fenced") };
    assert!(by.contains("term 2"), "{by}");
    assert!(matches!(old.claim_leader_slot(99), Err(RecordError::NotOwner { .. })));
    let mut also_old = owner(&SharedKv::new(), 1, &[1]);
    assert!(also_old.claim_leader_slot(5).is_ok());
    assert_eq!(old.release(UnixMillis(1)), Err(StoreError::NotOwner));
    assert_eq!(kv.memory(), before);
    assert!(record(&mut new, 3).is_ok());
}

#[test]
fn a_paused_owner_is_fenced_even_before_the_new_one_has_voted() {
    let kv = SharedKv::new();
    let mut old = owner(&kv, 1, &[1]);
    let mut new = owner(&kv, 2, &[]);
    assert!(matches!(record(&mut old, 2), Err(RecordError::Fenced { .. })));
    assert_eq!(new.tower().unwrap().last_slot(), Some(1));
    assert!(record(&mut new, 2).is_ok());
}

#[test]
fn a_paused_owner_cannot_claim_a_leader_slot_either() {
    let kv = SharedKv::new();
    let mut old = owner(&kv, 1, &[1]);
    let mut new = owner(&kv, 2, &[]);
    assert!(matches!(old.claim_leader_slot(7), Err(RecordError::Fenced { .. })));
    assert!(new.claim_leader_slot(7).is_ok());
}

#[test]
fn the_kernel_ends_a_term_by_itself_after_a_failed_write() {
    let kv = SharedKv::new();
    let VoteStore { mut client, ownership, .. } = owner(&kv, 1, &[]);
    let mut term = ownership.unwrap().term;
    let mut lead = || term.record_batch(&mut client, Batch { leader_slots: vec![5], ..Batch::default() });
    kv.always(Some(Network::Late));
    assert!(matches!(lead(), Err(RecordError::StoreLost { .. })));
    kv.always(None);
    assert!(matches!(lead(), Err(RecordError::NotOwner { .. })));
}

#[test]
fn the_claim_of_a_slot_that_was_given_back_does_not_lower_the_watermark() {
    let mut store = owner(&SharedKv::new(), 1, &[]);
    let unused = store.claim_leader_slot(9).unwrap();
    store.give_back(unused);
    for (slot, watermark) in [(8, 9), (9, 9), (10, 10)] {
        drop(store.claim_leader_slot(slot).unwrap());
        assert_eq!(store.read().unwrap().facts().watermark, Some(watermark));
    }
}

/// After an etcd restore, our vote is refused even if another machine's takeover gets the same revision as ours had.
#[test]
fn revisions_reused_by_a_restored_store_do_not_pass_for_ours() {
    let kv = SharedKv::new();
    let backup = kv.memory();
    let mut ours = owner(&kv, 1, &[]);
    kv.restore(backup);
    assert_eq!(ours.known().revision, owner(&kv, 2, &[]).known().revision, "the premise: revisions match by chance");
    let before = kv.memory();
    assert!(matches!(record(&mut ours, 1), Err(RecordError::Fenced { .. })));
    assert_eq!(kv.memory(), before);
}

#[test]
fn a_foreign_tower_under_our_own_claim_is_quarantined() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[]);
    kv.0.lock().unwrap().memory.apply(&Txn::of(vec![Op::Put { key: store.keys.tower(), value: b"by hand".into() }]));
    assert!(record(&mut store, 1).is_err());
    assert!(store.quarantine().unwrap().starts_with("the tower was changed"));
}

#[test]
fn a_refused_claim_changes_nothing_and_tells_who_won() {
    let kv = SharedKv::new();
    let mut second = open(&kv, 2);
    let seen = second.read().unwrap();
    owner(&kv, 1, &[]);
    let before = kv.memory();
    let Err(ClaimError::Refused(now)) = second.claim(request(&seen)) else { panic!("the second claim lost") };
    assert_eq!((now.owner.unwrap().instance, kv.memory()), (InstanceId([1; 16]), before));
}

#[test]
fn intents_are_for_the_owner_that_was_read() {
    let kv = SharedKv::new();
    owner(&kv, 1, &[]);
    let (mut standby, [from, to, reason]) = (open(&kv, 2), ["a", "b", "operator"].map(String::from));
    let intent = IntentRecord { from, to, instance: standby.instance, deadline_ms: 2000, reason, term_seen: Term(1) };
    assert_eq!(tandem_coordination::legacy::intent_cause(&intent), ReleaseCause::Handover);
    let now = standby.write_intent(0, intent.clone()).unwrap().expect("the owner has changed");
    assert_eq!((now.intent, standby.write_intent(now.owner_revision, intent.clone())), (None, Ok(None)));
    assert_eq!(standby.read().unwrap().intent, Some(intent));
}
