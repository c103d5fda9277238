//! Tests that the identity's next owner obeys the voting limits that `failover recover` has set.

use {
    super::{
        tests::claim,
        vote_tests::{A, beginner, decision, refused},
        *,
    },
    crate::{
        error::RecoverError,
        testing::{SharedKv, open},
    },
    std::time::Duration,
    tandem_bls::Vote::{Finalize, Notarize, Skip},
    tandem_coordination::hints::NoteRecord,
    tandem_fence::{error::RecordError, history::check::VoteViolation, records::Nonce},
    tandem_types::UnixMillis,
};

/// If `failover recover` forbids votes in some slots while another machine is voting, the next owner must obey that.
#[test]
fn slots_that_were_given_up_beside_an_owner_at_work_are_closed_for_the_next_one() {
    let kv = SharedKv::new();
    let mut active = open(&kv, 1);
    let claimed = claim(&mut active);
    active.open_history(7).unwrap();
    let _ = active.record_votes(decision(&[Notarize { slot: 8, block: A }], 0)).unwrap();

    let mut other = open(&kv, 2);
    other.client.retry_clock = heartbeating(&kv, claimed.heartbeat_writer);
    let note = NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() };
    assert_eq!(other.forget_tower(20, None, &note), Ok(true));
    let _ = active.record_votes(decision(&[Notarize { slot: 9, block: A }], 0)).expect("it goes on");
    claim(&mut other);
    assert_eq!(other.open_history(0), Ok(StoredHistory { closed: 20, newest: Some(20), votes: vec![] }));
    refused(&mut other, &[Skip { slot: 20 }]);
    let _ = other.record_votes(decision(&[Skip { slot: 21 }], 0)).unwrap();
    assert_eq!(other.known().accepted, None, "the store has it now");
    claim(&mut active);
    assert_eq!(active.open_history(0).unwrap().closed, 20);
}

/// With a new, empty vote store, voting resumes only after the slot that the operator states as the last vote.
#[test]
fn a_record_begins_behind_the_last_vote_that_a_person_knows() {
    let kv = SharedKv::new();
    let note = NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() };
    let mut one = open(&kv, 1);
    assert_eq!(one.begin_after(20, &note), Ok(()));
    let facts = one.read().unwrap().facts();
    assert_eq!((facts.has_record, facts.last_vote, facts.accepted), (true, Some(23), false));
    claim(&mut one);
    assert_eq!(one.open_history(90), Ok(StoredHistory { closed: 20, newest: Some(23), votes: vec![] }));
    // A leader produces its blocks before it votes for them.
    assert!(matches!(one.claim_leader_slot(23), Err(RecordError::SlotNotAboveWatermark { watermark: 23, .. })));
    let _ = one.claim_leader_slot(24).unwrap();
    refused(&mut one, &[Skip { slot: 20 }]);
    let _ = one.record_votes(decision(&[Notarize { slot: 24, block: A }], 0)).unwrap();

    // Repeating the recovery on the other machine undoes nothing, and closes the slots that it names.
    let mut other = open(&kv, 2);
    assert_eq!(other.begin_after(20, &note), Ok(()));
    assert_eq!(one.record_votes(decision(&[Finalize { slot: 24 }], 0)).map(drop), Ok(()));
    assert_eq!(other.begin_after(25, &note), Ok(()));
    assert!(one.record_votes(decision(&[Skip { slot: 25 }], 0)).is_err(), "an owner that slept through it");
    claim(&mut other);
    assert_eq!(other.open_history(0).unwrap().closed, 25);

    other.client.retry_clock = heartbeating(&kv, claim(&mut open(&kv, 3)).heartbeat_writer);
    assert_eq!(other.begin_after(40, &note), Err(RecoverError::Owned));
}

/// A recorded vote may be resent even in a slot where new votes are forbidden, as the cluster may be waiting for it.
#[test]
fn what_is_on_record_may_be_said_again_in_a_closed_slot() {
    let kv = SharedKv::new();
    let note = NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() };
    let mut store = beginner(&kv, 1, 0);
    let cast = [Notarize { slot: 4, block: A }, Notarize { slot: 5, block: A }];
    let _ = store.record_votes(decision(&cast, 0)).unwrap();
    store.begin_after(5, &note).unwrap();
    claim(&mut store);
    assert_eq!(store.open_history(0).unwrap().closed, 5);
    refused(&mut store, &[Finalize { slot: 5 }]);
    refused(&mut store, &[cast[1], Skip { slot: 5 }]);
    let again = store.record_votes(decision(&[cast[1], Skip { slot: 6 }], 0)).unwrap();
    assert_eq!(again.votes(), [cast[1], Skip { slot: 6 }]);
}

/// A test clock that runs a closure whenever the vote store pauses.
struct PauseHook<F>(F);

impl<F: FnMut() + Send> RetryClock for PauseHook<F> {
    fn now(&mut self) -> Duration {
        Duration::ZERO
    }

    fn pause(&mut self, _span: Duration) {
        (self.0)();
    }

    fn nonce(&mut self) -> Nonce {
        Nonce(rand::random())
    }
}

/// Returns a clock that writes an owner's heartbeat whenever the vote store pauses.
pub(super) fn heartbeating(kv: &SharedKv, heartbeat_writer: HeartbeatWriter) -> Box<dyn RetryClock> {
    let (mut kv, sign) = (kv.clone(), HeartbeatStatus { beat: 1, tip: 8, may_vote: true, finalizes: true });
    Box::new(PauseHook(move || heartbeat_writer.beat(&mut kv, Duration::from_secs(1), sign, UnixMillis(9)).unwrap()))
}

/// `failover recover` must ignore a heartbeat restored from a backup. Otherwise it would assume a live voter and leave
/// the slots of the lost votes open to new, conflicting votes.
#[test]
fn a_heartbeat_that_a_backup_has_brought_back_does_not_count() {
    let kv = SharedKv::new();
    let mut dead = open(&kv, 1);
    heartbeating(&kv, claim(&mut dead).heartbeat_writer).pause(Duration::ZERO);
    dead.open_history(7).unwrap();
    let backup = kv.memory();
    let _ = dead.record_votes(decision(&[Notarize { slot: 8, block: A }], 0)).unwrap();
    kv.restore(backup);

    let note = NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() };
    assert_eq!(open(&kv, 2).forget_tower(20, None, &note), Ok(false));
    let mut newcomer = open(&kv, 3);
    claim(&mut newcomer);
    assert_eq!(newcomer.open_history(0).unwrap().closed, 20);
    refused(&mut newcomer, &[Skip { slot: 8 }]);
}

/// `failover recover` must wait for the first heartbeat of a node that has just claimed the identity, and then leave
/// its vote history alone, because that node would take any change for damage to the vote store.
#[test]
fn an_owner_that_has_just_claimed_is_at_work() {
    let kv = SharedKv::new();
    let note = NoteRecord { at: UnixMillis(1), by: "test".into(), what: "recover".into() };
    let mut owner = open(&kv, 1);
    let heartbeat_writer = claim(&mut owner).heartbeat_writer;
    let mut other = open(&kv, 2);
    other.client.retry_clock = heartbeating(&kv, heartbeat_writer);
    assert_eq!(other.begin_after(20, &note), Err(RecoverError::Owned));
    assert_eq!(owner.open_history(0), Ok(StoredHistory { closed: 0, newest: None, votes: vec![] }));
}

/// After a restore from backup, an operator forbids votes up to slot 40, whether or not any are still stored.
#[test]
fn what_a_person_gives_up_is_never_voted_on_again() {
    let kv = SharedKv::new();
    let mut store = beginner(&kv, 1, 7);
    let _ = store.record_votes(decision(&[Notarize { slot: 8, block: A }], 0)).unwrap();
    let backup = kv.memory();
    let _lost = store.record_votes(decision(&[Notarize { slot: 9, block: A }], 0)).unwrap();
    kv.restore(backup);
    let note = NoteRecord { at: UnixMillis(5), by: "alpha".into(), what: "recovered".into() };
    store.forget_tower(40, None, &note).unwrap();

    let mut next = open(&kv, 2);
    assert_eq!(next.read().unwrap().facts().last_vote, Some(40), "the chain does not know better");
    claim(&mut next);
    assert_eq!(next.open_history(0), Ok(StoredHistory { closed: 40, newest: Some(40), votes: vec![] }));
    assert!(matches!(refused(&mut next, &[Skip { slot: 9 }]), VoteViolation::Closed { .. }));
    assert!(next.record_votes(decision(&[Skip { slot: 41 }], 0)).is_ok());
    // The operator repeats the recovery on each machine.
    open(&kv, 3).forget_tower(40, None, &note).unwrap();
    assert!(next.record_votes(decision(&[Skip { slot: 42 }], 0)).is_ok());
}

#[test]
fn the_chains_tower_replaces_an_outdated_one_whose_lockouts_still_bind() {
    use crate::testing::{TestSigner, vote};
    let mut store = super::tests::owner(&SharedKv::new(), 1, &[1, 2, 3, 4, 5]);
    let on_chain = tandem_fence::tower::decision::Tower { votes: vec![(9, 1)], root: None };
    store.adopt_chain_tower(on_chain.clone()).unwrap();
    let mut record = |slot| store.record(vote(&on_chain, slot, 0), &TestSigner::new()).map(drop);
    assert!(format!("{:?}", record(33)).contains("LockedOut"), "the vote for slot 1 has five confirmations");
    record(34).unwrap();
    assert!(record(35).is_err(), "the stored tower counts again");
}
