//! One record of ballots for each chain, and one owner for all of them.

use {
    super::{
        ballot_tests::{A, decision, refused},
        tests::claim,
        *,
    },
    crate::testing::{SharedKv, open, request},
    tandem_bls::Ballot::{Notarize, Skip},
};

const RESTARTED: ChainFork = ChainFork { last: Some(20), previous: None, is_new: true };
const BEFORE: ChainFork = ChainFork { last: None, previous: None, is_new: false };

fn voter(kv: &SharedKv, node: u8, chain: ChainFork) -> PromiseStore {
    open(kv, node).in_chain(chain)
}

/// An owner in the first chain, which has voted up to slot 30 and led slot 29.
fn owner_before(kv: &SharedKv) -> PromiseStore {
    let mut owner = voter(kv, 1, BEFORE);
    claim(&mut owner);
    owner.open_ballots(7).unwrap();
    let said: Vec<_> = (20..=30).map(|slot| Notarize { slot, block: A }).collect();
    assert!(owner.record_ballots(decision(&said, 0)).is_ok());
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
    assert_eq!(owner.open_ballots(20), Ok(Recorded { closed: 20, newest: None, ballots: vec![] }));
    assert!(owner.claim_leader_slot(21).is_ok() && owner.record_ballots(decision(&[Skip { slot: 22 }], 20)).is_ok());
    assert!(before.record_ballots(decision(&[Skip { slot: 31 }], 0)).is_err(), "fenced as by any claim");

    // Whoever comes later needs no flag, and is bound.
    let mut next = voter(&kv, 3, ChainFork { is_new: false, ..RESTARTED });
    claim(&mut next);
    assert_eq!(next.open_ballots(0).unwrap().newest, Some(22));
    refused(&mut next, &[Notarize { slot: 22, block: A }]);
    assert_eq!(open(&kv, 4).read().unwrap().last_vote(), Some(22), "a tool looks at the newest chain");
}

#[test]
fn who_requires_a_record_is_content_with_that_of_the_chain_before() {
    let insist = |store: &mut PromiseStore| {
        let found = store.read().unwrap();
        store.claim(ClaimRequest { require_tower: true, ..request(&found) }).map(drop)
    };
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
    rehearsed.open_ballots(20).unwrap();
    let mut back = voter(&kv, 1, BEFORE);
    claim(&mut back);
    assert_eq!(back.open_ballots(0).unwrap().newest, Some(30));
    refused(&mut back, &[Skip { slot: 30 }]);
}

/// Public clusters had hard forks long before there were ballots.
#[test]
fn an_old_fork_is_no_restart() {
    let kv = SharedKv::new();
    let mut earlier_version = open(&kv, 1);
    claim(&mut earlier_version);
    earlier_version.open_ballots(100).unwrap();
    assert!(earlier_version.record_ballots(decision(&[Skip { slot: 101 }], 0)).is_ok());
    let chain = ChainFork { last: Some(20), previous: Some(5), is_new: false };
    let mut owner = voter(&kv, 2, chain);
    claim(&mut owner);
    assert_eq!(owner.open_ballots(0).unwrap().newest, Some(101));
    let mut restarted = voter(&kv, 2, ChainFork { last: Some(90), previous: Some(20), is_new: false });
    assert_eq!(restarted.read().unwrap().record(), None, "the store knows that there is a later one by now");
}

#[test]
fn a_store_that_has_lost_the_new_record_is_not_believed() {
    let kv = SharedKv::new();
    drop(owner_before(&kv));
    let backup = kv.memory().entries.clone();
    let mut owner = voter(&kv, 2, RESTARTED);
    claim(&mut owner);
    owner.open_ballots(20).unwrap();
    assert!(owner.record_ballots(decision(&[Skip { slot: 22 }], 20)).is_ok());
    let known = owner.known();
    assert_eq!((known.fork, known.newest_vote), (Some(20), Some(22)));
    kv.0.lock().unwrap().memory.entries = backup;
    let mut again = voter(&kv, 2, RESTARTED);
    again.remember(&Known { revision: 0, term: Term(0), ..known });
    assert!(matches!(again.read(), Err(StoreError::Quarantined { .. })));
}
