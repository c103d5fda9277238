//! Tests fast leader handover, which starts a block before `ParentReady`. We lead slots 8 to 11, after another leader.

use super::*;

fn optimistic(first: Slot) -> Event {
    Event::OptimisticParent(plain(first, first - 1))
}

fn unfrozen(first: Slot, parent: Slot) -> Event {
    Event::ParentReady(ReadyParent { is_frozen: false, ..plain(first, parent) })
}

fn in_previous_window() -> Run {
    let mut run = allowed();
    run.at(0, Event::ParentReady(ReadyParent { is_mine: false, ..plain(4, 3) }), "");
    run
}

/// Returns a leader that is producing slot 8 on slot 7, for which `ParentReady` has not come yet.
fn started_early() -> Run {
    let mut run = in_previous_window();
    run.at(0, optimistic(8), "claim 8");
    run.at(3, claimed(8), "start 8 early on 7, claim 9");
    run.at(6, claimed(9), "");
    run
}

#[test]
fn the_deadline_counts_from_parent_ready() {
    let mut run = started_early();
    run.due(None);
    run.at(5_000, Event::Timer, "");
    run.at(6_000, ready(8, 7), "confirm 8");
    run.due(Some(6_344));
    // A second ready parent changes nothing.
    run.at(6_010, ready(8, 6), "");
    run.at(6_344, Event::Timer, "end 8");
    run.at(6_350, frozen(8), "start 9 on 8, claim 10");
    run.due(Some(6_744));
}

#[test]
fn another_ready_parent_updates_the_block_once_without_a_new_claim() {
    let mut run = started_early();
    run.at(100, ready(8, 6), "update 8 to 6");
    run.at(110, ready(8, 5), "");
    run.at(120, ready(8, 7), "");
    run.at(130, optimistic(8), "");
    run.at(444, Event::Timer, "end 8");

    let mut run = started_early();
    let other_version = Block { slot: 7, id: id(77) };
    run.at(100, Event::ParentReady(ReadyParent { parent: other_version, ..plain(8, 7) }), "update 8 to 7");
}

#[test]
fn the_marker_waits_until_the_new_parent_is_frozen() {
    let mut run = started_early();
    run.at(100, unfrozen(8, 6), "");
    run.at(200, frozen(6), "update 8 to 6");
    run.due(Some(444));

    let mut run = started_early();
    run.at(100, unfrozen(8, 6), "");
    run.at(200, ready(8, 7), "confirm 8");

    let mut run = started_early();
    run.at(100, unfrozen(8, 6), "");
    run.at(444, Event::Timer, "abandon 8 Late, missed 9 Late, missed 10 Late, missed 11 Late");
    run.at(500, frozen(6), "");
}

#[test]
fn parent_ready_before_the_claim_gives_an_ordinary_start() {
    let mut run = in_previous_window();
    run.at(0, optimistic(8), "claim 8");
    run.at(1, unfrozen(8, 6), "");
    run.at(2, claimed(8), "");
    run.at(3, optimistic(8), "");
    run.at(4, frozen(6), "start 8 on 6, claim 9");
}

#[test]
fn an_early_start_needs_the_slot_claim() {
    let mut run = in_previous_window();
    run.at(0, optimistic(8), "claim 8");
    run.at(1, Event::SlotRefused { slot: 8 }, "");
    run.at(2, optimistic(8), "");
    run.at(100, ready(8, 7), "");
    run.at(444, Event::Timer, "missed 8 Refused, missed 9 Refused, missed 10 Refused, missed 11 Refused");
}

#[test]
fn only_our_next_window_starts_early() {
    allowed().at(0, optimistic(8), "");
    let mut run = in_previous_window();
    run.at(0, optimistic(12), "");
    run.at(0, Event::OptimisticParent(ReadyParent { is_mine: false, ..plain(8, 7) }), "");
    run.at(0, Event::Halt(Halt::AfterSlot), "halted");
    run.at(0, optimistic(8), "");
}

#[test]
fn a_passed_window_ends_the_early_block() {
    let mut run = started_early();
    run.at(900, ready(12, 6), "abandon 8 Late, missed 9 Late, missed 10 Late, missed 11 Late, claim 12");
}

#[test]
fn a_handover_does_not_wait_for_parent_ready() {
    let mut run = started_early();
    run.at(100, Event::Halt(Halt::AfterSlot), "abandon 8 Halted, halted");
    // The slot is not started a second time when the identity comes back.
    run.at(200, Event::Allow, "");
    run.at(210, optimistic(8), "claim 9");
    run.at(220, ready(8, 6), "");
    run.at(230, claimed(9), "");

    let mut run = started_early();
    run.at(100, ready(8, 6), "update 8 to 6");
    run.at(200, Event::Halt(Halt::AfterSlot), "");
    run.at(444, Event::Timer, "end 8");
    run.at(450, frozen(8), "halted");
}

#[test]
fn an_optimistic_parent_does_not_outlive_a_halt() {
    let mut run = in_previous_window();
    run.at(0, optimistic(8), "claim 8");
    run.at(1, Event::Halt(Halt::AfterSlot), "halted");
    run.at(2, Event::Allow, "");
    run.at(3, ready(8, 7), "claim 8");
}
