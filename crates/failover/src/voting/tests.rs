//! Tests how votes and leader slots are recorded before signing. Each test steps the vote store one request at a time.

mod rig;

use {super::*, crate::upcoming::UpcomingSlots, rig::Rig, tandem_role::event::ReadId, tandem_types::Slot};

fn upcoming(slots: impl IntoIterator<Item = Slot>, current: Slot) -> VotingInput {
    let slot_time = Duration::from_millis(200);
    VotingInput::UpcomingSlots(UpcomingSlots { slots: slots.into_iter().collect(), current, step: 4, slot_time })
}

fn read() -> VotingInput {
    VotingInput::Store(StoreCommand::Read { read: ReadId(1) })
}

#[test]
fn a_vote_is_not_sent_before_the_store_has_answered() {
    let mut rig = Rig::owner();
    rig.skip(Some(0), &[4]);
    assert!(rig.events().is_empty());
    assert_eq!(rig.finish_request(), ["sent [4]", "released", "recorded 0"]);
}

#[test]
fn everything_that_waits_shares_the_next_transaction_with_claims_first() {
    let mut rig = Rig::owner();
    let before = rig.revision();
    rig.skip(Some(0), &[1]);
    rig.skip(Some(1), &[2]);
    rig.skip(Some(2), &[3]);
    rig.send(VotingInput::ClaimSlot(4));
    assert_eq!(rig.finish_request(), ["sent [1]", "released", "recorded 0"]);
    assert_eq!(
        rig.finish_request(),
        ["claim 4", "sent [2]", "released", "recorded 1", "sent [3]", "released", "recorded 2"]
    );
    assert!(rig.is_idle() && rig.revision() == before + 2);
}

#[test]
fn a_burst_of_votes_is_split_into_transactions_that_etcd_takes() {
    let mut rig = Rig::owner();
    let before = rig.revision();
    (0..200).for_each(|id| rig.skip(Some(id), &[4 * id + 4]));
    let answers: Vec<String> = rig.finish_all().into_iter().filter(|event| event.starts_with("recorded")).collect();
    assert_eq!(answers, (0..200).map(|id| format!("recorded {id}")).collect::<Vec<_>>());
    assert_eq!(rig.revision() - before, 5, "one vote, then 199 in batches of 64");
}

#[test]
fn votes_overtake_a_read_once() {
    let mut rig = Rig::owner();
    rig.skip(Some(0), &[1]);
    rig.send(read());
    rig.skip(Some(1), &[2]);
    rig.finish_request();
    rig.skip(Some(2), &[3]);
    assert_eq!(rig.finish_request()[0], "sent [2]");
    assert_eq!(rig.finish_request(), ["read"], "steady voting does not starve the read");
    assert_eq!(rig.finish_request()[0], "sent [3]");
}

#[test]
fn a_halt_waits_for_earlier_votes_and_refuses_later_ones() {
    let mut rig = Rig::owner();
    rig.skip(Some(0), &[1]);
    rig.skip(Some(1), &[2]);
    rig.send(VotingInput::Store(StoreCommand::HaltVotes));
    rig.skip(Some(2), &[3]);
    rig.finish_request();
    assert_eq!(rig.finish_request(), ["sent [2]", "released", "recorded 1", "settled", "refused 2"]);
}

#[test]
fn a_slot_that_was_claimed_ahead_needs_no_store() {
    let mut rig = Rig::owner();
    rig.send(upcoming((4..8).chain(12..16), 0));
    assert!(rig.finish_all().is_empty());
    // The store hangs on this vote.
    rig.skip(Some(0), &[3]);
    (4..8).for_each(|slot| rig.send(VotingInput::ClaimSlot(slot)));
    assert_eq!(rig.events(), ["claim 4", "claim 5", "claim 6", "claim 7"]);
    rig.send(VotingInput::ClaimSlot(12));
    assert!(rig.events().is_empty(), "with a fast store only the next window is claimed ahead");
    rig.send(VotingInput::ClaimSlot(4));
    let answers = rig.finish_all();
    assert_eq!(answers[answers.len() - 2..], ["no claim 4", "claim 12"]);
}

#[test]
fn a_slot_that_is_asked_for_while_it_is_being_claimed_is_answered_once() {
    let mut rig = Rig::owner();
    rig.send(upcoming(4..8, 4));
    rig.send(VotingInput::ClaimSlot(4));
    assert_eq!(rig.finish_request(), ["claim 4"]);
    assert!(rig.is_idle());
}

#[test]
fn a_planned_handover_gives_back_the_slots_that_were_not_begun() {
    let mut old = Rig::owner();
    old.send(upcoming(4..12, 4));
    old.finish_all();
    [4, 5].into_iter().for_each(|slot| old.send(VotingInput::ClaimSlot(slot)));
    let unused = old.pop_claim();
    old.send(VotingInput::ReturnClaims(vec![unused]));
    old.send(VotingInput::Store(StoreCommand::HaltVotes));
    old.send(VotingInput::Store(StoreCommand::Release {
        cause: tandem_fence::records::ReleaseCause::Operator,
        reason: "test".into(),
    }));
    old.finish_all();

    let mut new = old.successor();
    new.send(upcoming(4..12, 4));
    [4, 5, 11].into_iter().for_each(|slot| new.send(VotingInput::ClaimSlot(slot)));
    assert_eq!(new.finish_all(), ["no claim 4", "claim 5", "claim 11"]);
}

#[test]
fn after_a_pause_of_the_process_a_slot_needs_a_new_write() {
    for is_in_flight in [false, true] {
        let mut rig = Rig::owner();
        rig.send(upcoming(4..8, 4));
        if !is_in_flight {
            rig.finish_all();
        }
        rig.send(VotingInput::ReturnClaims(Vec::new()));
        rig.send(VotingInput::ClaimSlot(4));
        assert!(rig.events().is_empty());
        if is_in_flight {
            assert!(rig.finish_request().is_empty());
        }
        assert_eq!(rig.finish_all(), ["claim 4"]);
    }
}

#[test]
fn a_fenced_owner_hands_out_no_claim_that_it_made_ahead() {
    let mut old = Rig::owner();
    old.send(upcoming(4..8, 4));
    old.finish_all();
    let _new = old.successor();
    old.skip(Some(0), &[3]);
    assert_eq!(old.finish_all(), ["fenced", "refused 0"]);
    old.send(VotingInput::ClaimSlot(4));
    assert_eq!(old.events(), ["no claim 4"]);
}

#[test]
fn after_a_planned_handover_each_window_belongs_to_one_machine() {
    let mut old = Rig::owner();
    old.send(upcoming(4..12, 0));
    old.finish_all();
    let mut new = old.successor_by_handover();
    old.skip(Some(0), &[3]);
    old.send(VotingInput::Store(StoreCommand::HaltVotes));
    assert_eq!(old.finish_all(), ["fenced", "refused 0", "settled"]);
    for (rig, expected) in [(&mut old, ["claim 7", "no claim 8"]), (&mut new, ["no claim 7", "claim 8"])] {
        [7, 8].into_iter().for_each(|slot| rig.send(VotingInput::ClaimSlot(slot)));
        assert_eq!(rig.finish_all(), expected);
    }
}

#[test]
fn an_owner_that_cannot_sign_its_newest_votes_says_so_however_often_it_repeats_old_ones() {
    let mut rig = Rig::owner();
    let mut skip = |id, slots: &[Slot]| {
        rig.skip(id, slots);
        rig.finish_all()
    };
    assert_eq!(skip(Some(0), &[998, 999]), ["sent [998, 999]", "released", "recorded 0"]);
    assert_eq!(skip(Some(1), &[1000]), ["unreleased", "recorded 1"]);
    assert_eq!(skip(None, &[998, 999]), ["sent [998, 999]"], "a repeat says nothing about new votes");
    assert_eq!(skip(None, &[999, 1000]), ["sent [999]", "unreleased"], "a missing key holds back its own slots only");
}
