//! The experiments with planned handovers shortly before the failover pair's own leader windows.

use {
    super::{
        report::Measurement,
        testbed::{STEP_TIME_MAX, Testbed, city_of},
    },
    crate::{
        harness::{cluster::PRIMARY, finalized::ChainCounts, standing_by, until},
        spread::Spread,
    },
    serde::Serialize,
    serde_json::json,
    std::{ops::Range, time::Instant},
    tandem_env::exit::Failure,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW_SLOTS, Slot},
};

#[derive(Serialize)]
struct Handover {
    to: String,
    /// The number of slots from the start of the handover command to the failover pair's next leader window.
    slots_before_window: Slot,
    command_ms: f64,
    /// The newest frozen slot when the handover command returned.
    done_at_slot: Slot,
    chain: ChainCounts,
}

/// Hands the identity back and forth, 1 to 8 slots before its leader windows, and counts lost votes and blocks. etcd's
/// leader stays in one city, so the handovers go alternately towards it and away from it.
pub fn planned(bed: &mut Testbed, round_trip_ms: u64, rounds: u32) -> Result<Measurement, Failure> {
    bed.set_distance(round_trip_ms, city_of(bed.standby()))?;
    let handovers = back_and_forth(bed, rounds)?;
    let meets_aim = total(&handovers, |chain| chain.leader_slots_lost.len()) == 0
        && total(&handovers, |chain| chain.rewards_lost.len()) <= handovers.len();
    Ok(measurement(meets_aim, &handovers))
}

/// Hands the identity back and forth between an older Tandem release on the primary and this build on the secondary.
/// Then upgrades the voting primary, to test that this build starts from the older release's ledger and vote history.
pub fn between_versions(bed: &mut Testbed, rounds: u32) -> Result<Measurement, Failure> {
    let handovers = back_and_forth(bed, rounds.next_multiple_of(2))?;
    println!("  upgrading the primary while it is the owner");
    bed.upgrade(PRIMARY)?;
    let first = bed.tip()? + WINDOW_SLOTS;
    if bed.observer.count(first..first + SLOTS_AFTER)?.votes_rewarded() == 0 {
        return Err(Failure::failed("no vote was rewarded after the primary's upgrade"));
    }
    let was_rewarded = |Handover { chain, done_at_slot, .. }: &Handover| {
        let lost_before = chain.rewards_lost.iter().filter(|slot| *slot <= done_at_slot).count();
        // Even if every slot up to the end of the command was rewardable, a later one must have been rewarded.
        (chain.votes_rewarded() + lost_before) as u64 > done_at_slot + 1 - chain.slots.start
    };
    Ok(measurement(handovers.iter().all(was_rewarded), &handovers))
}

fn back_and_forth(bed: &mut Testbed, rounds: u32) -> Result<Vec<Handover>, Failure> {
    let mut handovers = Vec::new();
    for round in 0..rounds {
        // The distances shift by one after each eight, so that every distance is tried in both directions.
        let distance = u64::from(round + round / 8) % DISTANCE_MAX + 1;
        let handover = hand_over(bed, distance)?;
        let Handover { to, slots_before_window, command_ms, chain, .. } = &handover;
        println!(
            "  {} of {rounds}: to the {to}, {slots_before_window} slots before a window, in {command_ms:.0} ms; \
             lost {} of {} leader slots and {} rewards",
            round + 1,
            chain.leader_slots_lost.len(),
            chain.leader_slots,
            chain.rewards_lost.len()
        );
        handovers.push(handover);
    }
    Ok(handovers)
}

fn hand_over(bed: &mut Testbed, distance: Slot) -> Result<Handover, Failure> {
    let (from, to) = (bed.owner, bed.standby());
    bed.cluster.wait_for(to, "caught up", STEP_TIME_MAX, standing_by)?;
    let Range { start: current, end: window } = wait_for_moment(bed, distance)?;
    let started = Instant::now();
    bed.take_over(to)?;
    let command_ms = started.elapsed().as_secs_f64() * 1e3;
    let done_at_slot = bed.tip()?;
    let end = (window + WINDOW_SLOTS).max(done_at_slot + 1) + SLOTS_AFTER;
    let chain = bed.observer.count(current - SLOTS_BEFORE..end)?;
    bed.cluster.wait_for(from, "stood by", STEP_TIME_MAX, standing_by)?;
    let to = bed.cluster.nodes[to].name.clone();
    Ok(Handover { to, slots_before_window: window - current, command_ms, done_at_slot, chain })
}

/// Waits until the failover pair's next leader window is at most `distance` slots away, with only other leaders before
/// it. Returns the range from the current slot to the window's first one.
fn wait_for_moment(bed: &Testbed, distance: Slot) -> Result<Range<Slot>, Failure> {
    loop {
        let next = bed.tip()? + 2;
        let own = bed.observer.leader_slots(next..next + LOOK_AHEAD_SLOTS)?;
        let is_suitable = |slot: &Slot| {
            slot.is_multiple_of(WINDOW_SLOTS)
                && *slot >= next + distance
                && !own.iter().any(|earlier| (slot - distance..*slot).contains(earlier))
        };
        let Some(window) = own.iter().copied().find(is_suitable) else {
            bed.observer.wait_until_finalized(next + LOOK_AHEAD_SLOTS / 2)?;
            continue;
        };
        let current = until(&format!("slot {} has begun", window - distance), STEP_TIME_MAX, &mut [], || {
            let current = bed.tip().map_err(|failure| failure.to_string())? + 1;
            if current >= window - distance { Ok(current) } else { Err(format!("slot {current}")) }
        })?;
        if current < window {
            return Ok(current..window);
        }
    }
}

fn total(handovers: &[Handover], of: impl Fn(&ChainCounts) -> usize) -> usize {
    handovers.iter().map(|handover| of(&handover.chain)).sum()
}

fn measurement(meets_aim: bool, handovers: &[Handover]) -> Measurement {
    let leader_slots = total(handovers, |chain| chain.leader_slots);
    let leader_slots_lost = total(handovers, |chain| chain.leader_slots_lost.len());
    let mean_rewards_lost = total(handovers, |chain| chain.rewards_lost.len()) as f64 / handovers.len() as f64;
    let command_ms = Spread::of(handovers.iter().map(|handover| handover.command_ms));
    let summary = format!(
        "leader slots lost: {leader_slots_lost} of {leader_slots}, rewards lost: {mean_rewards_lost:.2} a handover, \
         command: {}",
        command_ms.text()
    );
    let values = json!({
        "leader_slots": leader_slots,
        "leader_slots_lost": leader_slots_lost,
        "mean_rewards_lost": mean_rewards_lost,
        "command_ms": command_ms,
        "handovers": handovers,
    });
    Measurement::new(meets_aim, summary, values)
}

const DISTANCE_MAX: Slot = 8;
/// The number of slots before a handover command in which lost votes and blocks are attributed to it.
const SLOTS_BEFORE: Slot = 4;
/// For how many slots after a handover and the next leader window lost votes and blocks are still blamed on it.
const SLOTS_AFTER: Slot = 8;
const LOOK_AHEAD_SLOTS: Slot = 64;
