//! Tests block production under Tower BFT, and how the vote store, the signer, the blockstore or a failover stops it.

use {
    super::{super::schedule::next_leader_slots, *},
    crate::{
        stages::testing::{VOTE, world},
        topology::ReplayInput,
    },
    tandem_telemetry::Counter,
    tandem_types::Term,
};

fn new_case() -> Case {
    hashing(None)
}

fn hashing(hashes_per_tick: Option<u64>) -> Case {
    Case::of(|plan| plan.hashes_per_tick = hashes_per_tick)
}

/// Returns a fixture that is in the middle of slot 1 and has sent some of its shreds.
fn producing() -> Case {
    let mut case = new_case();
    case.allow(Term(1));
    case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
    assert!(case.claim(true) == Some(1));
    assert!(matches!(case.replay.pop(), Some(ReplayInput::OwnBegun { slot: 1, parent: 0 })));
    case.pass(case.slot_ms() / 2);
    assert!(!case.take_sent(1).is_empty(), "half a block");
    case
}

impl Case {
    /// Simulates a pause of the whole process for `span`.
    fn stop(&mut self, span: Duration) {
        let pulse = self.world.shared.node_state.pulse.clone();
        let now = self.world.shared.clock.now();
        pulse.heartbeat(now);
        pulse.heartbeat(now + span);
        self.now = self.now + span;
        self.pass(0);
    }
}

#[test]
fn a_claimed_slot_becomes_a_block_and_the_next_is_claimed_meanwhile() {
    let mut case = producing();
    assert_eq!(case.claim(true), Some(2), "one slot ahead");
    case.pass(case.slot_ms());
    assert_eq!(case.outputs(), ["frozen 1"]);
    assert!(is_closed(&case.take_sent(1)));
    assert_eq!(case.world.count(Counter::BlocksProduced), 1);
    assert_eq!(case.world.shared.node_state.metrics.build.read().count(), 1);
}

/// Checks that blocks are filled by compute units used. By units requested, only a third of the transactions would fit.
#[test]
fn a_block_is_filled_by_what_its_transactions_used() {
    let mut case = producing();
    case.world.send_greedy(100);
    case.pass(case.slot_ms());
    let Some(ReplayInput::OwnFrozen { records, .. }) = case.replay.pop() else { panic!("slot 1 has ended") };
    assert_eq!(records.len(), 100);
}

#[test]
fn the_last_tick_waits_for_what_the_workers_have() {
    for hashes_per_tick in [None, Some(2), Some(400)] {
        let mut case = hashing(hashes_per_tick);
        case.allow(Term(1));
        case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
        assert_eq!((case.claim(true), case.outputs()), (Some(1), vec!["begun 1 on 0".to_owned()]));
        case.world.occupy(&mut case.stage, case.now);
        case.now = case.now + Duration::from_millis(case.slot_ms());
        case.pass(0);
        let Some(ReplayInput::OwnFrozen { bank, records }) = case.replay.pop() else { panic!("slot 1 has ended") };
        assert_eq!(records.len(), ARRIVALS_PER_STEP, "{hashes_per_tick:?}");
        let shreds = case.take_sent(1);
        assert_followed(&case.world, &mut case.blockstore, shreds, &bank);
    }
}

#[test]
fn a_refused_claim_yields_no_shreds() {
    let mut case = new_case();
    case.allow(Term(1));
    case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
    assert_eq!(case.claim(false), Some(1));
    case.pass(case.slot_ms() / 2);
    assert!(case.outputs().is_empty() && case.sent.is_empty());
    // The next slot is claimed in time for its start.
    assert_eq!(case.claim(true), Some(2));
    case.pass(case.slot_ms() * 2);
    assert_eq!(case.outputs(), ["begun 2 on 0", "frozen 2"]);
    assert!(case.take_sent(1).is_empty() && is_closed(&case.take_sent(2)));
    assert_eq!((case.world.count(Counter::LeaderSlotsMissed), case.world.slots_lost()), (1, vec![("refused", 1)]));
}

#[test]
fn without_leave_nothing_is_claimed_and_nothing_made() {
    let mut case = new_case();
    case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
    case.pass(case.slot_ms() * 2);
    assert!(case.asks_for_no_claim() && case.outputs().is_empty() && case.sent.is_empty());
}

#[test]
fn a_refused_signature_ends_the_block() {
    let mut case = producing();
    case.world.keyring.lock();
    case.pass(case.slot_ms() * 3);
    assert_eq!(case.outputs(), ["abandoned 1"], "what nobody can have must not be voted on here");
    assert!(case.sent.is_empty(), "and nothing of it leaves");
    assert!(case.world.slots_lost().contains(&("not_signed", 1)), "{:?}", case.world.slots_lost());
    case.send(ProducerInput::Halt { abandon: true });
    assert!(case.halted());
    assert!(case.sent.is_empty());
}

#[test]
fn a_claim_of_another_term_makes_no_block() {
    let mut case = new_case();
    case.allow(Term(1));
    case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
    // Claimed under term 1, but by now the permit is of term 2.
    let permit = case.world.keyring.unlock(Term(2));
    case.send(ProducerInput::Allow { identity: leader().pubkey(), permit, after: None });
    assert_eq!(case.claim(true), Some(1));
    case.pass(case.slot_ms() / 2);
    assert!(case.outputs().is_empty() && case.sent.is_empty());
}

#[test]
fn halting_now_ends_the_block_and_is_answered() {
    let mut case = producing();
    case.send(ProducerInput::Halt { abandon: true });
    assert_eq!(case.outputs(), ["abandoned 1"]);
    assert!(case.halted());
    assert!(is_closed(&case.take_sent(1)), "receivers are told that no more comes");
    case.pass(case.slot_ms() * 3);
    assert!(case.outputs().is_empty() && case.sent.is_empty());
    assert_eq!(case.claim(true), Some(2), "asked for before the halt");
    case.pass(case.slot_ms() * 3);
    assert!(case.outputs().is_empty() && case.sent.is_empty() && case.asks_for_no_claim());
}

#[test]
fn halting_after_the_slot_finishes_it_first() {
    let mut case = producing();
    case.send(ProducerInput::Halt { abandon: false });
    assert!(!case.halted() && case.outputs().is_empty());
    case.pass(case.slot_ms());
    assert_eq!(case.outputs(), ["frozen 1"]);
    assert!(case.halted() && is_closed(&case.take_sent(1)));
    case.send(ProducerInput::Halt { abandon: true });
    assert!(case.halted(), "asked again, it answers again");
}

#[test]
fn a_block_that_the_ledger_refuses_ends_and_the_next_slot_is_made() {
    let mut case = producing();
    assert_eq!(case.claim(true), Some(2));
    case.send(ProducerInput::OwnRefused(1));
    assert_eq!(case.outputs(), ["abandoned 1"]);
    assert!(case.take_sent(1).is_empty());
    // No reset arrives, so the parent stays the same.
    case.pass(case.slot_ms() * 2);
    assert_eq!(case.outputs(), ["begun 2 on 0", "frozen 2"]);
    assert!(case.take_sent(1).is_empty() && is_closed(&case.take_sent(2)));
}

#[test]
fn a_leader_that_was_stopped_makes_a_later_slot_though_nobody_resets() {
    let mut case = producing();
    assert_eq!(case.claim(true), Some(2));
    case.stop(Duration::from_secs(3));
    assert_eq!(case.outputs(), ["abandoned 1"]);
    let slot = case.claim(true).expect("the slot that time has reached");
    assert!(slot > 2, "not slot {slot}, whose time is over");
    case.pass(case.slot_ms() * 2);
    assert_eq!(case.outputs(), [format!("begun {slot} on 0"), format!("frozen {slot}")]);
    assert!(is_closed(&case.take_sent(slot)));
}

#[test]
fn a_stage_that_waited_for_a_disk_keeps_what_it_has_claimed() {
    let mut case = producing();
    assert_eq!(case.claim(true), Some(2));
    case.world.shared.node_state.pulse.heartbeat(case.world.shared.clock.now());
    // This is longer than the process may be paused.
    case.now = case.now + Duration::from_millis(1_200);
    case.pass(0);
    assert_eq!(case.outputs(), ["frozen 1"], "late, and whole");
    assert!(is_closed(&case.take_sent(1)));
    assert_eq!(case.world.count(Counter::ProcessSlept), 0);
}

#[test]
fn the_run_after_this_one_is_found_wherever_it_begins() {
    let (world, _, _) = world();
    let (identity, schedule) = (leader().pubkey(), world.root.epoch_schedule());
    let end = schedule.get_last_slot_in_epoch(0);
    // A leader of every slot has one range per epoch.
    assert_eq!(next_leader_slots(&world.root, &identity, 1), Some((1, end)));
    assert_eq!(next_leader_slots(&world.root, &identity, end - 3), Some((end - 3, end)));
    let after = schedule.get_last_slot_in_epoch(1);
    assert_eq!(next_leader_slots(&world.root, &identity, end + 1), Some((end + 1, after)));
    assert_eq!(next_leader_slots(&world.root, &identity, after + 1), None, "not known yet");
    assert_eq!(next_leader_slots(&world.root, &VOTE, 1), None);
}

#[test]
fn a_slot_of_which_the_ledger_has_shreds_is_not_made() {
    let mut case = new_case();
    let block = case.world.block(1);
    case.blockstore.insert(block.data, Source::Turbine, wall_clock()).expect("a disk");
    case.allow(Term(1));
    case.send(ProducerInput::Reset { bank: case.world.root.clone(), propagated: true });
    assert_eq!(case.claim(true), Some(1));
    assert_eq!(case.claim(true), Some(2));
    case.pass(case.slot_ms() * 2);
    assert_eq!(case.outputs(), ["begun 2 on 0", "frozen 2"]);
    assert!(case.take_sent(1).is_empty(), "there would be two blocks");
}
