mod random;

use {
    super::*,
    crate::{
        Halt, Leader,
        testing::{Run, describe},
    },
};

/// Returns a Tower BFT leader that may produce blocks. A slot has 4 ticks of 10 ms in these tests.
fn allowed() -> Run {
    Run::of(Leader::tower(WindowConfig { claim_lead: Duration::from_millis(15) }))
}

const PARAMS: BlockParams = BlockParams { ticks_per_slot: 4, hashes_per_tick: None, ns_per_slot: 40_000_000 };

fn reset(parent: Slot, mine: (Slot, Slot)) -> Event {
    Event::Reset(plain(parent, mine))
}

fn plain(parent: Slot, mine: (Slot, Slot)) -> Reset {
    Reset {
        parent,
        parent_id: BlockId::default(),
        parent_blockhash: Hash::new_from_array([u8::try_from(parent % 256).expect("below 256"); 32]),
        parent_was_mine: false,
        others_slot_before: mine.0.checked_sub(1),
        propagated: true,
        mine: Some(mine),
        params: PARAMS,
    }
}

fn finished(slot: Slot) -> Event {
    Event::Frozen(Block { slot, id: BlockId::default() })
}

fn claimed(slot: Slot) -> Event {
    Event::SlotClaimed { slot }
}

#[test]
fn a_window_of_four_built_on_the_slot_before_it() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(5, claimed(9), "");
    run.at(42, finished(8), "");
    run.at(43, reset(8, (9, 11)), "anchor 36, start 9 on 8, claim 10");
    run.at(45, claimed(10), "");
    run.at(80, finished(9), "");
    run.at(81, reset(9, (10, 11)), "anchor 40, start 10 on 9, claim 11");
    run.at(82, claimed(11), "");
    run.at(120, finished(10), "");
    run.at(121, reset(10, (11, 11)), "anchor 44, start 11 on 10");
    run.at(160, finished(11), "");
    run.at(161, reset(11, (40, 43)), "anchor 48");
}

#[test]
fn never_started_without_its_own_claim() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(1, Event::Timer, "");
    run.at(10, claimed(9), "");
    run.at(20, Event::SlotRefused { slot: 8 }, "claim 9");
    // The claim of 9 is there before time reaches 9, but 8 stays refused.
    run.at(21, claimed(9), "");
    run.due(Some(40));
    run.at(40, Event::Timer, "missed 8 Refused, start 9 on 7, claim 10");
}

#[test]
fn a_claim_that_comes_late_makes_a_later_slot() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(45, claimed(8), "missed 8 Unclaimed, claim 9");
    run.at(46, claimed(9), "start 9 on 7, claim 10");
}

#[test]
fn waits_for_grace_when_the_previous_leader_is_not_done() {
    // Slots 8-11 are the previous leader's, 9 is the parent, 12-15 are mine: two slots of grace (half of 4 slots).
    let mut run = allowed();
    run.at(0, reset(9, (12, 15)), "anchor 40");
    run.due(Some(65));
    run.at(65, Event::Timer, "claim 12");
    run.at(66, claimed(12), "");
    run.due(Some(80));
    run.at(80, Event::Timer, "");
    run.at(120, Event::Timer, "claim 13");
    run.at(121, claimed(13), "");
    run.due(Some(160));
    // Grace is over two slots later: time has reached slot 14, so 12 and 13 are gone.
    run.at(160, Event::Timer, "missed 12 Late, missed 13 Late, claim 14");
    run.at(161, claimed(14), "start 14 on 9, claim 15");
}

#[test]
fn grace_ends_when_the_previous_leaders_last_block_arrives() {
    let mut run = allowed();
    run.at(0, reset(9, (12, 15)), "anchor 40");
    run.at(70, Event::Timer, "claim 12");
    run.at(71, claimed(12), "");
    run.at(90, reset(11, (12, 15)), "anchor 48, start 12 on 11, claim 13");
}

#[test]
fn no_grace_after_an_absent_leader() {
    let far = || reset(3, (12, 15));
    let mut run = allowed();
    run.at(0, far(), "anchor 16");
    run.at(310, Event::Timer, "claim 12");
    run.at(311, claimed(12), "");
    run.at(320, Event::Timer, "start 12 on 3, claim 13");
}

#[test]
fn my_own_parent_needs_no_grace() {
    let mut run = allowed();
    let mine = Reset { parent_was_mine: true, others_slot_before: Some(11), ..plain(9, (12, 15)) };
    run.at(0, Event::Reset(mine), "anchor 40");
    run.at(70, Event::Timer, "claim 12");
    run.at(71, claimed(12), "");
    run.at(80, Event::Timer, "start 12 on 9, claim 13");
}

#[test]
fn a_slot_that_has_a_block_is_left_alone() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(1, Event::BlockExists { slot: 8 }, "");
    run.at(2, claimed(8), "claim 9");
    run.at(3, claimed(9), "");
    run.at(40, Event::Timer, "missed 8 Exists, start 9 on 7, claim 10");
}

#[test]
fn after_a_block_that_broke_the_next_slot_is_made_on_the_same_parent() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(3, claimed(9), "");
    run.at(10, Event::Broken { slot: 7 }, "");
    run.at(12, Event::Broken { slot: 8 }, "");
    run.at(20, reset(7, (8, 11)), "");
    run.at(40, Event::Timer, "start 9 on 7, claim 10");
    // A pending halt also completes when the block fails.
    run.at(42, Event::Halt(Halt::AfterSlot), "");
    run.at(50, Event::Broken { slot: 9 }, "halted");
}

#[test]
fn another_fork_winning_abandons_the_slot_and_it_is_not_made_again() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(3, claimed(9), "");
    run.at(10, reset(7, (8, 11)), "");
    run.at(12, reset(5, (8, 11)), "abandon 8 OtherFork, anchor 24");
    // Time counts from the reset: slot 8 comes two slots later, and was ours already. (Slot 5 is not the last of the
    // previous leader, so there is grace: until slot 10.)
    run.at(92, Event::Timer, "");
    run.at(172, Event::Timer, "missed 9 Late, claim 10");
    run.at(173, claimed(10), "start 10 on 5, claim 11");
}

#[test]
fn halting_finishes_or_abandons_and_claims_of_the_old_term_are_void() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(3, claimed(9), "");
    run.at(4, Event::Halt(Halt::AfterSlot), "");
    run.at(40, finished(8), "halted");
    run.at(41, reset(8, (9, 11)), "anchor 36");
    run.at(42, claimed(9), "");
    run.at(50, Event::Allow, "claim 9");
    run.at(51, claimed(9), "start 9 on 8, claim 10");
    run.at(52, Event::Halt(Halt::Now), "abandon 9 Halted, halted");
    run.at(53, Event::Halt(Halt::AfterSlot), "halted");
    run.at(54, claimed(10), "");
}

#[test]
fn after_a_sleep_nothing_claimed_before_is_used() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(3, claimed(9), "");
    run.at(60, Event::Slept, "abandon 8 Slept, claim 9");
    run.at(61, finished(8), "");
    run.at(63, Event::Slept, "claim 9");
    run.at(64, Event::SlotRefused { slot: 9 }, "claim 10");
    // A pause also completes a pending halt.
    run.at(103, claimed(10), "missed 9 Refused, start 10 on 7, claim 11");
    run.at(104, Event::Halt(Halt::AfterSlot), "");
    run.at(200, Event::Slept, "abandon 10 Slept, halted, missed 11 Late, run from 13?");
}

#[test]
fn a_halted_slot_that_loses_to_another_fork_ends_the_wait_for_it() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(4, Event::Halt(Halt::AfterSlot), "");
    run.at(20, reset(6, (8, 11)), "abandon 8 OtherFork, halted, anchor 28");
    run.at(40, finished(8), "");
}

#[test]
fn an_unpropagated_leader_waits() {
    let mut run = allowed();
    run.at(0, Event::Reset(Reset { propagated: false, ..plain(7, (8, 11)) }), "anchor 32");
    run.at(5, reset(7, (8, 11)), "claim 8");
    run.at(6, claimed(8), "start 8 on 7, claim 9");
}

#[test]
fn a_window_that_went_by_is_told_once() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 9)), "anchor 32, claim 8");
    run.at(500, Event::Timer, "missed 8 Unclaimed, missed 9 Unclaimed, run from 20?");
    run.at(510, Event::Timer, "");
    run.due(None);
}

fn run_is(parent: Slot, from: Slot, mine: Option<(Slot, Slot)>) -> Event {
    Event::Run(super::LeaderRange {
        parent,
        from,
        mine,
        others_slot_before: mine.and_then(|(first, _)| first.checked_sub(1)),
    })
}

#[test]
fn a_leader_who_sleeps_through_its_run_makes_the_next_one_though_nobody_resets() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    // Time counted on from the parent: slot 15.
    run.at(300, Event::Slept, "abandon 8 Slept, missed 9 Late, missed 10 Late, missed 11 Late, run from 15?");
    run.at(300, run_is(7, 15, Some((20, 23))), "");
    run.due(Some(465));
    run.at(465, Event::Timer, "claim 20");
    run.at(470, claimed(20), "");
    run.at(480, Event::Timer, "start 20 on 7, claim 21");
}

#[test]
fn whoever_leads_every_slot_goes_on_after_a_sleep_wherever_its_epoch_ends() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 13)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(90, Event::Slept, "abandon 8 Slept, missed 9 Late, claim 10");
    run.at(95, Event::SlotRefused { slot: 10 }, "claim 11");
    run.at(96, claimed(11), "");
    run.at(120, Event::Timer, "missed 10 Refused, start 11 on 7, claim 12");
    // The pause crosses the epoch boundary, where the range of leader slots ends.
    run.at(300, Event::Slept, "abandon 11 Slept, missed 12 Late, missed 13 Late, run from 15?");
    run.at(300, run_is(7, 15, Some((15, 47))), "claim 15");
    run.at(301, claimed(15), "start 15 on 7, claim 16");
}

#[test]
fn past_the_end_of_the_schedule_time_starts_again_at_the_parent() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 11)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(5_000, Event::Slept, "abandon 8 Slept, missed 9 Late, missed 10 Late, missed 11 Late, run from 133?");
    run.at(5_000, run_is(7, 133, None), "anchor 32, run from 8?, claim 9");
    // Slot 8 was begun and is not made again, 9 follows when its time has come.
    run.at(5_000, run_is(7, 8, Some((8, 11))), "");
    run.at(5_001, claimed(9), "");
    run.due(Some(5_040));
    run.at(5_040, Event::Timer, "start 9 on 7, claim 10");
}

#[test]
fn no_more_slots_are_skipped_than_a_block_holds_the_ticks_of() {
    let mut run = allowed();
    let far = 8 + SKIPPED_SLOTS_MAX;
    run.at(0, reset(7, (8, far + 9_000)), "anchor 32, claim 8");
    run.at(2, Event::SlotRefused { slot: 8 }, "claim 9");
    let late = (SKIPPED_SLOTS_MAX + 1) * 40;
    let mut out = Vec::new();
    run.window.handle(MonoTime::from_millis(late), Event::Slept, &mut out);
    assert_eq!(out.iter().map(describe).next_back(), Some(format!("run from {}?", far + 1)));
    run.at(late, run_is(7, far + 1, Some((far + 1, far + 9_000))), "anchor 32, run from 8?, claim 8");
    run.at(late, run_is(7, 8, Some((8, far + 9_000))), "");
}

#[test]
fn a_run_that_does_not_exist_is_asked_for_once() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 9)), "anchor 32, claim 8");
    run.at(500, Event::Timer, "missed 8 Unclaimed, missed 9 Unclaimed, run from 20?");
    run.at(500, run_is(7, 20, None), "anchor 32, run from 8?");
    run.at(500, run_is(7, 8, None), "");
    run.at(9_000, Event::Timer, "");
    run.due(None);
    // A reply to an older request is ignored.
    run.at(9_001, run_is(7, 20, Some((20, 21))), "");
    run.at(9_002, reset(9, (12, 15)), "anchor 40");
}

#[test]
fn a_finished_block_that_never_becomes_the_parent_does_not_end_the_leading() {
    let mut run = allowed();
    run.at(0, reset(7, (8, 19)), "anchor 32, claim 8");
    run.at(2, claimed(8), "start 8 on 7, claim 9");
    run.at(3, claimed(9), "");
    run.at(40, finished(8), "");
    // The block was late or another fork is heavier, so the parent stays. The leader waits four slots for a reset.
    run.at(41, reset(7, (8, 19)), "");
    run.due(Some(200));
    run.at(199, Event::Timer, "");
    run.at(200, Event::Timer, "missed 9 Late, missed 10 Late, missed 11 Late, missed 12 Late, claim 13");
    run.at(201, claimed(13), "start 13 on 7, claim 14");
}

#[test]
fn naming_the_same_parent_again_does_not_stop_time() {
    let mut run = allowed();
    run.at(0, reset(9, (12, 15)), "anchor 40");
    run.at(60, reset(9, (12, 15)), "");
    run.at(70, Event::Timer, "claim 12");
}
