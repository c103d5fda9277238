//! Tests how the vote store finds out whether a write was applied when its reply is lost.

use {
    super::{
        tests::{claim, owner, record},
        *,
    },
    crate::{
        error::ClaimError,
        testing::{FakeClock, Network, SharedKv, open},
    },
    std::{
        sync::{Arc, Mutex},
        time::Duration,
    },
    tandem_fence::{
        error::RecordError,
        kv::{KvError, Txn, TxnReply},
        records::Nonce,
    },
};

#[test]
fn the_write_that_crosses_the_quota_is_found_done_though_nothing_can_be_written_any_more() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    kv.plan(&[Network::NoSpace]);
    let recorded = record(&mut store, 2).expect("it is in the store, and a look shows it");
    assert_eq!(recorded.decision().slot, 2);
    // The next vote does not fit into the store.
    let lost = record(&mut store, 3);
    assert!(matches!(lost, Err(RecordError::StoreLost { .. })), "{lost:?}");
    assert_eq!(open(&kv, 2).read().unwrap().tower.unwrap().last_slot(), Some(2));

    // The same for a leader slot, and for a claim.
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    kv.plan(&[Network::NoSpace]);
    assert!(store.claim_leader_slot(9).is_ok());
    let kv = SharedKv::new();
    let mut store = open(&kv, 1);
    kv.plan(&[Network::Fine, Network::NoSpace]);
    assert_eq!(claim(&mut store).term, Term(1));
}

/// A process must not mistake a write by a clone of its VM for its own, although both have the same instance id.
#[test]
fn what_a_clone_of_this_process_wrote_is_not_ours() {
    // Both claim the first term at the same moment. The clone is faster, and the answer to our claim is lost.
    let kv = SharedKv::new();
    let (mut store, mut clone) = (open(&kv, 1), open(&kv, 1));
    let (seen, also) = (store.read().unwrap(), clone.read().unwrap());
    clone.claim(crate::testing::request(&also)).unwrap();
    let refused = store.claim(crate::testing::request(&seen));
    assert!(matches!(refused, Err(ClaimError::Refused(_))), "{refused:?}");

    // A clone made during a term shares that term, but only one of the two gets a leader slot.
    let kv = SharedKv::new();
    let request = crate::testing::request(&seen);
    let mut both = [open(&kv, 1), open(&kv, 1)];
    both.iter_mut().for_each(|store| drop(store.read()));
    for store in &mut both {
        // With equal nonces both take the one claim for their own, which leaves them in the same state.
        store.client.retry_clock = Box::new(FixedNonce);
        store.claim(request.clone()).unwrap();
        store.client.retry_clock = Box::new(FakeClock::default());
    }
    let [mut store, mut clone] = both;
    let _ = clone.claim_leader_slot(9).unwrap();
    let refused = store.claim_leader_slot(9);
    assert!(matches!(refused, Err(RecordError::Quarantined { .. })), "{refused:?}");
}

struct FixedNonce;

impl RetryClock for FixedNonce {
    fn now(&mut self) -> Duration {
        Duration::ZERO
    }

    fn pause(&mut self, _: Duration) {}

    fn nonce(&mut self) -> Nonce {
        Nonce(1)
    }
}

/// A shared clock that the test advances to simulate a paused process.
#[derive(Clone, Default)]
struct Clock(Arc<Mutex<FakeClock>>);

impl RetryClock for Clock {
    fn now(&mut self) -> Duration {
        self.0.lock().unwrap().now()
    }

    fn pause(&mut self, span: Duration) {
        self.0.lock().unwrap().pause(span);
    }

    fn nonce(&mut self) -> Nonce {
        self.0.lock().unwrap().nonce()
    }
}

/// A key-value store whose next calls time out without being applied, each after the time given in `spans`.
struct PausedKv {
    kv: SharedKv,
    clock: Clock,
    spans: Arc<Mutex<Vec<Duration>>>,
}

impl Kv for PausedKv {
    fn txn(&mut self, txn: &Txn, deadline: Duration) -> Result<TxnReply, KvError> {
        let Some(span) = self.spans.lock().unwrap().pop() else { return self.kv.txn(txn, deadline) };
        self.clock.pause(span);
        Err(KvError::Unknown { endpoint: self.describe(), reason: "no answer in time".into() })
    }

    fn describe(&self) -> String {
        "test store".into()
    }
}

/// Returns a vote store whose next calls time out, each after one of `seconds`, and direct access to the same data.
fn owner_whose_calls_take(seconds: &[u64]) -> (VoteStore, SharedKv) {
    let (kv, clock, spans) = (SharedKv::new(), Clock::default(), Arc::new(Mutex::new(Vec::new())));
    let stopped = PausedKv { kv: kv.clone(), clock: clock.clone(), spans: spans.clone() };
    let mut store = open(&kv, 1);
    (store.client.kv, store.client.retry_clock) = (Box::new(stopped), Box::new(clock));
    claim(&mut store);
    *spans.lock().unwrap() = seconds.iter().rev().map(|seconds| Duration::from_secs(*seconds)).collect();
    (store, kv)
}

#[test]
fn an_owner_that_was_stopped_in_a_write_learns_who_took_over() {
    let (mut store, kv) = owner_whose_calls_take(&[60]);
    claim(&mut open(&kv, 2));
    let fenced = record(&mut store, 1);
    assert!(matches!(fenced, Err(RecordError::Fenced { .. })), "{fenced:?}");

    // Without a takeover, the owner continues after the pause.
    let (mut store, _) = owner_whose_calls_take(&[60]);
    assert!(record(&mut store, 1).is_ok());
}

#[test]
fn a_store_that_is_slow_to_fail_is_given_up_all_the_same() {
    let (mut store, _) = owner_whose_calls_take(&[60; 9]);
    let lost = record(&mut store, 1);
    assert!(matches!(lost, Err(RecordError::StoreLost { .. })), "{lost:?}");
}

/// During an etcd outage, a vote must fail after about one write timeout, however many reads are queued before it.
#[test]
fn reads_ahead_of_a_vote_do_not_make_an_owner_outstay_the_write_timeout() {
    let kv = SharedKv::new();
    let mut store = owner(&kv, 1, &[1]);
    kv.always(Some(Network::Unavailable));
    let began = store.client.retry_clock.now();
    assert!((0..3).all(|_| store.read().is_err()));
    assert!(matches!(record(&mut store, 2), Err(RecordError::StoreLost { .. })));
    let took = store.client.retry_clock.now() - began;
    assert!((4..7).contains(&took.as_secs()), "{took:?}");
}
