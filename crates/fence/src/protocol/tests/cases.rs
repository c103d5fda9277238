//! Tests single takeover and fencing cases of the vote store. `tower-storage/src/store/tests/model.rs` is exhaustive.

use {
    crate::{
        memory::MemoryKv,
        protocol::*,
        records::{Nonce, Preference},
    },
    tandem_types::{Hash, UnixMillis},
};

fn keys() -> Keys {
    Keys::new(&Hash::default(), &Pubkey::default())
}

fn instance(id: u8) -> InstanceId {
    InstanceId([id; 16])
}

fn request(id: u8, view: &StoreView) -> ClaimRequest {
    ClaimRequest {
        options: Default::default(),
        owner_revision: view.owner_revision(),
        term_seen: view.term(),
        previous_host: None,
        previous: None,
        instance: instance(id),
        host: format!("node{id}"),
        version: String::new(),
        standby_identity: String::new(),
        slot_at_claim: 0,
        preference: Preference::Primary,
        reason: String::new(),
        claimed_at: UnixMillis(0),
        lease: None,
        nonce: Nonce(id.into()),
        succession: None,
    }
}

fn tower(slot: u64, id: u8) -> Vec<u8> {
    format!("{slot}/{id}").into_bytes()
}

/// Makes node `id` the identity's owner with a claim based on `view`.
fn claim(store: &mut MemoryKv, id: u8, view: &StoreView) -> Ownership {
    let claim = Claim::new(&keys(), request(id, view));
    match claim.interpret(&store.apply(claim.txn())).unwrap() {
        ClaimOutcome::Claimed(claimed) => claimed.held,
        ClaimOutcome::Refused(view) => panic!("{view:?}"),
    }
}

/// A voting node that was paused while another took over the identity cannot write to the vote store when it resumes.
#[test]
fn a_paused_owner_wakes_up_fenced() {
    let mut store = MemoryKv::new(1);
    let old = claim(&mut store, 1, &StoreView::empty());
    assert_eq!(old.fence.term, Term(1));
    let read_all = ReadAll::new(&keys());
    let view = read_all.interpret(&store.apply(read_all.txn())).unwrap();
    let new = claim(&mut store, 2, &view);
    assert_eq!(new.fence.term, Term(2));

    let mut seen_revision = SeenRevision::default();
    let vote = RecordTowerVote::new(&keys(), &old, tower(1, 1));
    let reply = store.apply(vote.txn());
    let fault = PendingOperation::new(vote).handle(&mut seen_revision, Ok(reply)).expect_err("fenced");
    assert!(fault.to_string().contains("term 2 belongs to node2"), "{fault}");

    let slot = ClaimLeaderSlot::new(&keys(), &old, 5, Nonce(1));
    let reply = store.apply(slot.txn());
    assert!(matches!(PendingOperation::new(slot).handle(&mut seen_revision, Ok(reply)), Err(Fault::Fenced { .. })));
    assert!(!store.entries.contains_key(&keys().tower()) && !store.entries.contains_key(&keys().window()));

    // The watermark never goes down, not even for the claim of a slot that was given back.
    let held = Ownership { watermark: Some(9), ..new };
    assert_eq!([8, 9, 10].map(|slot| ClaimLeaderSlot::new(&keys(), &held, slot, Nonce(2)).watermark()), [9, 9, 10]);
}

/// After an etcd restore, our vote is refused even if another machine's takeover gets the same revision as ours had.
#[test]
fn revisions_reused_by_a_restored_store_do_not_pass_for_ours() {
    let mut store = MemoryKv::new(1);
    let backup = store.clone();
    let ours = claim(&mut store, 1, &StoreView::empty());
    store = backup;
    let theirs = claim(&mut store, 2, &StoreView::empty());
    assert_eq!(ours.fence.owner_revision, theirs.fence.owner_revision, "the premise: revisions match by chance");
    let vote = RecordTowerVote::new(&keys(), &ours, tower(1, 1));
    let reply = store.apply(vote.txn());
    assert!(!reply.succeeded, "it would write over their votes");
    let fault = PendingOperation::new(vote).handle(&mut SeenRevision::default(), Ok(reply)).expect_err("not ours");
    assert!(matches!(fault, Fault::Fenced { owner: Some(owner) } if owner.instance == instance(2)));
}

#[test]
fn a_foreign_tower_under_our_own_claim_is_quarantined() {
    let mut store = MemoryKv::new(1);
    let view = StoreView::empty();
    let claim = Claim::new(&keys(), request(1, &view));
    let reply = store.apply(claim.txn());
    let ClaimOutcome::Claimed(claimed) = claim.interpret(&reply).unwrap() else { panic!("the store was empty") };
    store.apply(&Txn { then: vec![Op::Put { key: keys().tower(), value: b"by hand".to_vec() }], ..Txn::default() });
    let vote = RecordTowerVote::new(&keys(), &claimed.held, tower(1, 1));
    let reply = store.apply(vote.txn());
    let fault =
        PendingOperation::new(vote).handle(&mut SeenRevision::default(), Ok(reply)).expect_err("not what we wrote");
    assert!(matches!(fault, Fault::Quarantined(Quarantine::ForeignWrite { key: "tower", .. })), "{fault}");
}

#[test]
fn a_refused_claim_changes_nothing_and_tells_who_won() {
    let mut store = MemoryKv::new(1);
    let view = StoreView::empty();
    let first = Claim::new(&keys(), request(1, &view));
    let second = Claim::new(&keys(), request(2, &view));
    store.apply(first.txn());
    let before = store.clone();
    let reply = store.apply(second.txn());
    let ClaimOutcome::Refused(now) = second.interpret(&reply).unwrap() else { panic!("the second claim lost") };
    assert_eq!(now.owner.unwrap().value.host, "node1");
    assert_eq!(store, before);
}

#[test]
fn intents_are_for_the_owner_that_was_read() {
    let mut store = MemoryKv::new(1);
    let view = StoreView::empty();
    let claim = Claim::new(&keys(), request(1, &view));
    let reply = store.apply(claim.txn());
    let intent = IntentRecord {
        from: "node1".into(),
        to: "node2".into(),
        instance: instance(2),
        deadline_ms: 2000,
        reason: "operator".into(),
        term_seen: Term(1),
    };
    let stale = WriteIntent::new(&keys(), 0, intent.clone());
    let answer = store.apply(stale.txn());
    assert!(matches!(stale.interpret(&answer).unwrap(), IntentOutcome::OwnerChanged(view) if view.term() == Term(1)));
    let fresh = WriteIntent::new(&keys(), reply.revision, intent.clone());
    let answer = store.apply(fresh.txn());
    assert_eq!(fresh.interpret(&answer).unwrap(), IntentOutcome::Written);
    let read = ReadAll::new(&keys());
    let answer = store.apply(read.txn());
    assert_eq!(read.interpret(&answer).unwrap().intent.unwrap().value, intent);
}
