//! The rows with `--failover auto`: the standby must replace a dead owner quickly, and leave a healthy one alone.

use {
    super::{
        report::Measurement,
        testbed::{STEP_TIME_MAX, Testbed, city_of},
    },
    crate::{
        harness::{Signal, active, finalized::ChainCounts, standing_by, until},
        interrupt::pause,
        spread::Spread,
    },
    serde::Serialize,
    serde_json::json,
    std::time::Duration,
    tandem_admin::status::NodeStatus,
    tandem_env::{exit::Failure, unix_nanos},
    tandem_types::Slot,
    tandem_witness::{RecordKind, read_log, slot_of_ballot},
};

#[derive(Serialize)]
struct Kill {
    killed: String,
    /// The time from the kill until the other machine sent a vote for a slot that the dead one had not voted for.
    voting_again_ms: f64,
    chain: ChainCounts,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Disturbance {
    PauseAll,
    PauseLeader,
    KillLeader,
    CutOffOwnersMember,
    CutOffStandbysMember,
}

/// Returns the time within which the identity should vote again after a kill.
pub fn aim_ms(round_trip_ms: u64) -> f64 {
    if round_trip_ms == 0 { 1_000.0 } else { 2_000.0 }
}

/// Kills the owner and restarts it as the standby, again and again.
pub fn kills(bed: &mut Testbed, round_trip_ms: u64, rounds: u32) -> Result<Measurement, Failure> {
    bed.set_distance(round_trip_ms, city_of(bed.standby()))?;
    let mut kills = Vec::new();
    for round in 1..=rounds {
        wait_until_armed(bed)?;
        // The kills fall on different moments of a leader window.
        pause(Duration::from_millis(u64::from(round) * 337 % 800))?;
        let kill = kill_owner(bed)?;
        println!(
            "  {round} of {rounds}: killed the {}; voting again after {:.0} ms, {} rewards lost",
            kill.killed,
            kill.voting_again_ms,
            kill.chain.rewards_lost.len()
        );
        kills.push(kill);
    }
    let spread = Spread::of(kills.iter().map(|kill| kill.voting_again_ms));
    let figures = json!({ "voting_again_ms": spread, "kills": kills });
    Ok(Measurement::new(spread.max <= aim_ms(round_trip_ms), format!("voting again: {}", spread.text()), figures))
}

fn kill_owner(bed: &mut Testbed) -> Result<Kill, Failure> {
    let (dead, heir, tip) = (bed.owner, bed.standby(), bed.tip()?);
    let killed_at = unix_nanos();
    bed.cluster.kill(dead);
    let is_voting = |status: &NodeStatus| active(status) && status.last_vote > Some(tip + SLOTS_AROUND_KILL);
    let resumed = bed.cluster.wait_for(heir, "taken over and voted", STEP_TIME_MAX, is_voting)?.tip;
    bed.owner = heir;
    let last_slot = sent_votes(bed, dead)?.into_iter().map(|(_, slot)| slot).max();
    bed.restart(dead)?;
    let chain = bed.observer.count(tip - SLOTS_AROUND_KILL..resumed + SLOTS_AROUND_KILL)?;
    let new_votes = sent_votes(bed, heir)?.into_iter().filter(|(at, slot)| *at > killed_at && Some(*slot) > last_slot);
    let voted_at = new_votes.map(|(at, _)| at).min();
    let voted_at = voted_at.ok_or_else(|| Failure::failed("the new owner's release log has no vote after the kill"))?;
    let killed = bed.cluster.nodes[dead].name.clone();
    Ok(Kill { killed, voting_again_ms: (voted_at - killed_at) as f64 / 1e6, chain })
}

/// Returns the Unix time in nanoseconds and the slot of each vote in a node's release log.
fn sent_votes(bed: &Testbed, node: usize) -> Result<Vec<(u64, Slot)>, Failure> {
    let records = read_log(&bed.cluster.nodes[node].release_log).map_err(Failure::failed)?;
    let votes = records.iter().filter(|record| matches!(record.kind, RecordKind::Ballot));
    Ok(votes.filter_map(|record| Some((record.unix_nanos, slot_of_ballot(&record.bytes)?))).collect())
}

/// Disturbs etcd under a healthy owner and counts the standby's promotions. The first half of the rounds runs at a
/// round trip of 0 ms and the second half at 80 ms.
pub fn disturbances(bed: &mut Testbed, rounds: u32) -> Result<Measurement, Failure> {
    let (mut promotions, mut done) = (0, Vec::new());
    for (round, disturbance) in (0..rounds).zip(DISTURBANCES.into_iter().cycle()) {
        let round_trip_ms = if round < rounds.div_ceil(2) { 0 } else { 80 };
        bed.cities()?.set_round_trip(Duration::from_millis(round_trip_ms));
        // Eight lengths and five kinds have no common divisor, so 40 rounds try every combination.
        let ms = 500 * (u64::from(round) % 8 + 1);
        let budget = wait_until_armed(bed)?.failover.promotions_left;
        disturb(bed, disturbance, Duration::from_millis(ms))?;
        let promoted = has_promoted(bed, budget)?;
        promotions += u32::from(promoted);
        println!("  {} of {rounds}: {disturbance:?} for {ms} ms; {promotions} promotions so far", round + 1);
        done.push(json!({ "kind": disturbance, "ms": ms, "round_trip_ms": round_trip_ms, "promoted": promoted }));
        if promoted {
            // A new process has a full budget, so that later promotions are not hidden.
            bed.restart(bed.standby())?;
        }
    }
    let figures = json!({ "promotions": promotions, "disturbances": done });
    Ok(Measurement::new(promotions == 0, format!("{promotions} promotions in {rounds} disturbances"), figures))
}

fn disturb(bed: &mut Testbed, disturbance: Disturbance, length: Duration) -> Result<(), Failure> {
    let (owner, standby) = (city_of(bed.owner), city_of(bed.standby()));
    let cities = bed.cities()?;
    let leader = until("etcd has a leader", STEP_TIME_MAX, &mut [], || cities.leader().map_err(|error| error.what))?;
    let members = 0..cities.etcd.members.len();
    match disturbance {
        Disturbance::PauseAll => members.clone().for_each(|member| cities.etcd.signal(member, Signal::STOP)),
        Disturbance::PauseLeader => cities.etcd.signal(leader, Signal::STOP),
        Disturbance::KillLeader => cities.etcd.kill(leader),
        Disturbance::CutOffOwnersMember => cities.cut_off(owner),
        Disturbance::CutOffStandbysMember => cities.cut_off(standby),
    }
    let paused = pause(length);
    members.for_each(|member| cities.etcd.signal(member, Signal::CONT));
    cities.heal();
    paused?;
    cities.etcd.revive()
}

/// Waits until the identity has voted for some slots after a disturbance, and finds out which machine is the owner.
/// An attempt that failed but used the standby's `budget` counts as a promotion too.
fn has_promoted(bed: &mut Testbed, budget: Option<usize>) -> Result<bool, Failure> {
    let (owner, standby) = (bed.owner, bed.standby());
    let wanted = Some(bed.observer.finalized_slot()? + SLOTS_AFTER_DISTURBANCE);
    let is_voting =
        |node: &usize| bed.cluster.status(*node).is_ok_and(|status| active(&status) && status.last_vote > wanted);
    let voting = || [standby, owner].into_iter().find(is_voting).ok_or_else(String::new);
    bed.owner = until("the identity votes again", STEP_TIME_MAX, &mut [], voting)?;
    let left = bed.cluster.status(standby)?.failover.promotions_left;
    Ok(bed.owner == standby || left.is_some_and(|left| Some(left) < budget))
}

/// Waits until the standby is caught up and has heard from the owner, and returns its status.
fn wait_until_armed(bed: &mut Testbed) -> Result<NodeStatus, Failure> {
    bed.cluster.wait_for(bed.standby(), "become ready to promote itself", STEP_TIME_MAX, |status| {
        let failover = &status.failover;
        standing_by(status) && failover.outlook.as_ref().is_some_and(|outlook| outlook.contains("the owner speaks"))
    })
}

const DISTURBANCES: [Disturbance; 5] = [
    Disturbance::PauseAll,
    Disturbance::PauseLeader,
    Disturbance::KillLeader,
    Disturbance::CutOffOwnersMember,
    Disturbance::CutOffStandbysMember,
];
const SLOTS_AROUND_KILL: Slot = 4;
const SLOTS_AFTER_DISTURBANCE: Slot = 8;
