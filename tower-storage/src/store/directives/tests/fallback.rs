//! Tests the fallback's seal.

use {
    super::*,
    crate::{AgaveVotes, VoteFile},
    tandem_coordination::{
        fallback::{FallbackSeal, FallbackState, Phase},
        hints::NoteRecord,
    },
};

fn seal_in(phase: Phase) -> FallbackSeal {
    FallbackSeal { machine: "gamma".into(), phase, ..FallbackSeal::unknown() }
}

fn fallback_request(store: &mut VoteStore) -> ClaimRequest {
    ClaimRequest::of_fallback(&store.read().unwrap(), "agave on gamma", 0, String::new(), NOW)
}

fn seal_as(store: &mut VoteStore, authority: Authority) -> Result<(), ClaimError> {
    let mut request = fallback_request(store);
    request.options.authority = authority;
    store.seal_for_fallback(&request, &seal_in(Phase::Sealed))
}

fn sealed() -> (SharedKv, VoteStore) {
    let kv = SharedKv::new();
    let (mut active, mut service) = (owner(&kv, 1, &[1]), open(&kv, 2));
    seal_as(&mut service, Unattended).unwrap();
    assert!(matches!(record(&mut active, 2), Err(RecordError::Fenced { .. })));
    (kv, service)
}

fn assert_nothing_is_claimed(kv: &SharedKv) {
    let (mut store, before) = (open(kv, 3), kv.memory());
    let snapshot = store.read().unwrap();
    let mut results = vec![store.seal(&snapshot, NOW), store.unseal(&snapshot, NOW)];
    results.extend([Tool, Operator, Unattended].map(|authority| claim_as(&mut store, authority)));
    assert!(results.iter().all(|result| *result == Err(ClaimError::WithAgave)), "{results:?}");
    assert_eq!((silence(&mut store), kv.memory()), (Err(ClaimError::WithAgave), before));
    assert!(text(kv, keys().account().unwrap().1).contains(r#""shape":5"#), "72aa4d92 can lift shape 4");
}

#[test]
fn only_a_return_lifts_the_seal_and_it_brings_agaves_votes_and_leader_slots() {
    for has_restarted in [false, true] {
        let (kv, service) = sealed();
        hold(&kv);
        assert_nothing_is_claimed(&kv);
        let mut service = if has_restarted { open(&kv, 4) } else { service };
        let file = VoteFile::Tower(Box::new(owner(&SharedKv::new(), 1, &[1, 2, 3]).tower().unwrap().clone()));
        let votes = AgaveVotes { file: Some(&file), led_until: 9, unknown_until: None };
        let request = fallback_request(&mut service);
        let request = service.merge_from_agave(request, &seal_in(Phase::Returning), votes).unwrap();
        assert_nothing_is_claimed(&kv);
        service.lift_fallback_seal(&request).unwrap();
        let facts = claim_as(&mut open(&kv, 3), Unattended).unwrap().facts();
        assert_eq!((facts.last_vote, facts.watermark, in_force(&kv).as_str()), (Some(3), Some(11), "hold"));
        let repeated = fallback_request(&mut service);
        assert!(is_refused(service.lift_fallback_seal(&repeated)), "a second return would fence the new owner");
    }
}

#[test]
fn the_seal_yields_to_a_silence_a_later_hold_and_an_export() {
    let kv = stopped();
    let mut service = open(&kv, 3);
    assert!(is_refused(seal_as(&mut service, Unattended)));
    let request = fallback_request(&mut service);
    hold(&kv);
    assert!(is_refused(service.seal_for_fallback(&request, &seal_in(Phase::Sealed))));
    service.seal(&open(&kv, 9).read().unwrap(), NOW).unwrap();
    assert_eq!(seal_as(&mut service, Operator), Err(ClaimError::Sealed));
    service.unseal(&open(&kv, 9).read().unwrap(), NOW).unwrap();
    seal_as(&mut service, Operator).unwrap();
    assert_eq!(in_force(&kv), "hold seal");
}

#[test]
fn a_phase_is_stored_despite_a_lost_reply_but_never_after_a_return() {
    let (kv, mut service) = sealed();
    let offered = FallbackState { request: None, seal: Some(seal_in(Phase::Offered)) };
    let snapshot = service.read().unwrap();
    kv.plan(&[Network::ReplyLost]);
    service.update_fallback(&snapshot, offered.clone()).unwrap();
    assert_eq!(directives(&kv).fallback, offered);
    let snapshot = service.read().unwrap();
    open(&kv, 3).lift_fallback_seal(&fallback_request(&mut open(&kv, 3))).unwrap();
    assert!(is_refused(service.update_fallback(&snapshot, offered)) && in_force(&kv).is_empty());
}

#[test]
fn a_reset_of_the_directives_and_a_rescue_keep_the_seal_and_take_it_from_the_service() {
    let reset: fn(&SharedKv) = |kv| {
        put(kv, keys().directives().unwrap(), "{");
        assert_eq!(open(kv, 4).reset_directives("a", NOW, false), Ok(ResetOutcome::Rebuilt));
    };
    let rescue: fn(&SharedKv) = |kv| assert_eq!(open(kv, 4).rescue(20, true, NOW).unwrap(), 52);
    for repair in [reset, rescue, |kv| assert_eq!(open(kv, 4).rescue(20, false, NOW).unwrap(), 52)] {
        let kv = rescued_copy(&sealed().0);
        repair(&kv);
        assert_eq!(directives(&kv).fallback.seal, Some(FallbackSeal::unknown()));
        assert_nothing_is_claimed(&kv);
    }
}

#[test]
fn a_recovery_discards_no_votes_under_the_seal() {
    let (kv, note) = (sealed().0, NoteRecord { at: NOW, by: "a".into(), what: "recover".into() });
    let before = kv.memory();
    assert!(open(&kv, 3).forget_tower(600, None, &note).unwrap());
    assert!(open(&kv, 3).begin_after(600, &note).is_err() && kv.memory() == before);
}
