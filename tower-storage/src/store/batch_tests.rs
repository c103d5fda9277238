//! Tests writing votes and leader slot reservations in one transaction, and giving unused leader slots back.

use {
    super::{
        tests::claim,
        vote_tests::{A, beginner, decision},
        *,
    },
    crate::testing::{Network, SharedKv, open},
    tandem_bls::Vote::{Finalize, Notarize, Skip},
    tandem_fence::{
        error::RecordError,
        history::check::VoteViolation,
        owned_term::votes::Batch,
        proofs::LeaderSlotClaim,
        records::{Record as _, WindowRecord},
    },
    tandem_types::UnixMillis,
};

fn claim_slots(store: &mut VoteStore, slots: impl IntoIterator<Item = Slot>) -> Vec<LeaderSlotClaim> {
    store.record_batch(Batch { leader_slots: slots.into_iter().collect(), ..Batch::default() }).unwrap().claims
}

fn slots_of(claims: &[LeaderSlotClaim]) -> Vec<Slot> {
    claims.iter().map(LeaderSlotClaim::slot).collect()
}

fn next_validator(kv: &SharedKv, node: u8) -> VoteStore {
    let mut store = open(kv, node);
    claim(&mut store);
    store.reopen_given_back_slots();
    store.open_history(0).unwrap();
    store
}

/// Returns a vote store in which leader slots 8 to 15 were reserved, 8 and 9 were begun, and the rest given back.
fn released_in_slot_9() -> SharedKv {
    let kv = SharedKv::new();
    let mut owner = beginner(&kv, 1, 3);
    for unused in claim_slots(&mut owner, 8..16).split_off(2) {
        owner.give_back(unused);
    }
    owner.release(UnixMillis(1)).unwrap();
    kv
}

#[test]
fn votes_and_claims_share_one_transaction_whatever_happens_to_its_reply() {
    use Network::{Fine, Late, ReplyLost, Unavailable};
    for plan in [vec![], vec![ReplyLost], vec![ReplyLost, Unavailable, ReplyLost], vec![Late, Late, Fine]] {
        let kv = SharedKv::new();
        let mut store = beginner(&kv, 1, 3);
        let before = kv.memory().revision;
        kv.plan(&plan);
        let decisions = vec![decision(&[Notarize { slot: 4, block: A }], 3), decision(&[Finalize { slot: 4 }], 3)];
        let recorded = store.record_batch(Batch { leader_slots: vec![9, 8, 9], decisions }).unwrap();
        assert_eq!(kv.memory().revision, before + 1, "{plan:?}");
        assert_eq!(slots_of(&recorded.claims), [8, 9]);
        assert!(recorded.votes.iter().all(|votes| votes.as_ref().is_ok_and(|votes| votes.at().revision == before + 1)));
        assert_eq!(slots_of(&claim_slots(&mut store, 9..11)), [10], "both revisions were carried on");
        assert!(store.record_votes(decision(&[Skip { slot: 5 }], 3)).is_ok());
    }
}

#[test]
fn a_decision_is_checked_against_those_before_it_in_the_batch() {
    let kv = SharedKv::new();
    let mut store = beginner(&kv, 1, 3);
    let votes = [&[Notarize { slot: 4, block: A }][..], &[Skip { slot: 8 }, Skip { slot: 4 }], &[Skip { slot: 5 }]];
    let decisions = votes.map(|votes| decision(votes, 3)).to_vec();
    let recorded = store.record_batch(Batch { decisions, ..Batch::default() }).unwrap();
    assert!(matches!(
        recorded.votes[..],
        [Ok(_), Err(RecordError::Contradicts(VoteViolation::Conflict { .. })), Ok(_)]
    ));
    let stored = store.inspect_history().unwrap().unwrap().votes;
    assert_eq!(stored, [Notarize { slot: 4, block: A }, Skip { slot: 5 }], "nothing of the refused decision");
}

#[test]
fn a_vote_is_written_even_if_a_later_root_in_the_batch_has_passed_it() {
    let kv = SharedKv::new();
    let mut store = beginner(&kv, 1, 3);
    let has_window_1 = || kv.memory().entries.keys().any(|key| key.ends_with('1') && key.contains("/ballots/window/"));
    let decisions = vec![decision(&[Skip { slot: 4 }], 3), decision(&[Skip { slot: 12 }], 11)];
    let recorded = store.record_batch(Batch { decisions, ..Batch::default() }).unwrap();
    assert!(recorded.votes.iter().all(Result::is_ok) && has_window_1());
    assert!(store.record_votes(decision(&[Skip { slot: 13 }], 11)).is_ok() && !has_window_1());
}

#[test]
fn the_claim_brings_the_vote_history_even_if_its_reply_is_lost() {
    for plan in [vec![], vec![Network::ReplyLost]] {
        let kv = SharedKv::new();
        let _sent = beginner(&kv, 1, 3).record_votes(decision(&[Skip { slot: 4 }], 3)).unwrap();
        let mut next = open(&kv, 2);
        let seen = next.read().unwrap();
        kv.plan(&plan);
        next.claim(crate::testing::request(&seen)).unwrap();
        kv.always(Some(Network::Unavailable));
        assert_eq!(next.open_history(0).unwrap().votes, [Skip { slot: 4 }]);
    }
}

#[test]
fn a_fenced_batch_yields_neither_a_vote_nor_a_claim() {
    let kv = SharedKv::new();
    let mut old = beginner(&kv, 1, 3);
    let mut new = next_validator(&kv, 2);
    let refused = old.record_batch(Batch { leader_slots: vec![8], decisions: vec![decision(&[Skip { slot: 4 }], 3)] });
    assert!(matches!(refused, Err(RecordError::Fenced { .. })), "{refused:?}");
    assert_eq!(slots_of(&claim_slots(&mut new, [8])), [8]);
}

#[test]
fn the_next_owner_gets_exactly_the_slots_that_were_given_back() {
    let kv = released_in_slot_9();
    let mut next = next_validator(&kv, 2);
    assert_eq!(slots_of(&claim_slots(&mut next, 8..12)), [10, 11]);
    // That owner dies. It could have claimed any slot up to the watermark.
    assert_eq!(slots_of(&claim_slots(&mut next_validator(&kv, 3), 8..18)), [16, 17]);
}

#[test]
fn slots_are_passed_on_by_an_owner_that_releases_without_using_them() {
    let kv = released_in_slot_9();
    next_validator(&kv, 2).release(UnixMillis(2)).unwrap();
    assert_eq!(slots_of(&claim_slots(&mut next_validator(&kv, 3), 8..12)), [10, 11]);
}

#[test]
fn slots_are_given_back_to_the_very_next_term_only() {
    let kv = released_in_slot_9();
    let mut second = next_validator(&kv, 2);
    let backup = kv.memory();
    let _begun = claim_slots(&mut second, [10]);
    kv.restore(backup);
    assert_eq!(slots_of(&claim_slots(&mut next_validator(&kv, 3), 8..17)), [16]);
}

#[test]
fn a_slot_below_one_that_was_begun_is_not_given_back() {
    let kv = SharedKv::new();
    let mut owner = beginner(&kv, 1, 3);
    let mut claims = claim_slots(&mut owner, 8..12);
    let _begun = claims.remove(2);
    claims.into_iter().for_each(|unused| owner.give_back(unused));
    owner.release(UnixMillis(1)).unwrap();
    assert_eq!(slots_of(&claim_slots(&mut next_validator(&kv, 2), 8..12)), [11]);
}

#[test]
fn a_claim_of_an_earlier_term_gives_nothing_back() {
    let kv = SharedKv::new();
    let mut first = beginner(&kv, 1, 3);
    let claim = claim_slots(&mut first, [8]).remove(0);
    // A store with the same history yields an equal claim.
    let stale = claim_slots(&mut beginner(&SharedKv::new(), 1, 3), [8]).remove(0);
    assert_eq!(stale, claim);
    first.give_back(claim);
    first.release(UnixMillis(1)).unwrap();
    let mut second = next_validator(&kv, 2);
    let _begun = claim_slots(&mut second, [8]);
    second.give_back(stale);
    assert!(claim_slots(&mut second, [8]).is_empty());
}

#[test]
fn a_tool_does_not_use_slots_that_were_given_back() {
    let kv = released_in_slot_9();
    let mut tool = open(&kv, 2);
    claim(&mut tool);
    assert_eq!(tool.watermark(), Some(15));
}

/// Giving back unused leader slots must not lower the stored highest reserved slot, because Tandem release 5d4af12
/// would take that for a rollback of the vote store.
#[test]
fn the_watermark_that_earlier_versions_read_stays_up() {
    let memory = released_in_slot_9().memory();
    let (_, (bytes, _)) = memory.entries.iter().find(|(key, _)| key.ends_with("/window")).unwrap();
    let window = WindowRecord::decode(bytes).unwrap();
    assert_eq!((window.term, window.watermark, window.given_back_above), (Term(1), 15, Some(9)));
}
