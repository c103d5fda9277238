//! The experiments without a handover: the effects of etcd latency and packet loss, and the node's time to vote.

use {
    super::{
        report::Measurement,
        testbed::{Testbed, city_of},
    },
    crate::harness::finalized::ChainCounts,
    serde_json::json,
    std::time::Instant,
    tandem_env::exit::Failure,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW_SLOTS, Slot},
};

/// The machine of the failover pair in whose city etcd's leader runs.
#[derive(Clone, Copy)]
pub enum EtcdLeader {
    Owner,
    Standby,
}

/// Counts the pair's votes and blocks over `windows` leader windows, with this round trip between etcd's members.
pub fn at_distance(
    bed: &mut Testbed,
    round_trip_ms: u64,
    leader: EtcdLeader,
    windows: usize,
) -> Result<Measurement, Failure> {
    let member = city_of(match leader {
        EtcdLeader::Owner => bed.owner,
        EtcdLeader::Standby => bed.standby(),
    });
    bed.set_distance(round_trip_ms, member)?;
    count_windows(bed, member, windows, AIM_PERCENT)
}

/// Works like [`at_distance`] at 80 ms with 5 % packet loss, and with etcd's leader in the standby's city.
pub fn with_loss(bed: &mut Testbed, windows: usize) -> Result<Measurement, Failure> {
    let member = city_of(bed.standby());
    bed.set_distance(80, member)?;
    count_windows(bed, member, windows, AIM_PERCENT_WITH_LOSS)
}

/// Measures the time from freezing a bank to sending its vote, minus the vote store write, over `10 * windows` votes.
pub fn vote_path(bed: &mut Testbed, windows: usize) -> Result<Measurement, Failure> {
    let timed = bed.cluster.status(bed.owner)?.vote_path.votes;
    let missing = (windows * 10).saturating_sub(timed) as u64;
    bed.follow_until(bed.tip()? + missing)?;
    let path = bed.cluster.status(bed.owner)?.vote_path;
    let meets_aim = path.votes > 0 && path.own_p50_us <= AIM_P50_US && path.own_p99_us <= AIM_P99_US;
    let summary = format!("p50 {} us, p99 {} us over {} votes", path.own_p50_us, path.own_p99_us, path.votes);
    Ok(Measurement::new(meets_aim, summary, json!(path)))
}

fn count_windows(bed: &mut Testbed, leader: usize, windows: usize, aim_percent: usize) -> Result<Measurement, Failure> {
    let first = (bed.tip()? + 1).next_multiple_of(WINDOW_SLOTS);
    let end = end_of_windows(bed, first, windows)?;
    println!("  counting {windows} leader windows in slots {first} to {}", end - 1);
    let started = Instant::now();
    bed.follow_until(end)?;
    let mean_slot_ms = started.elapsed().as_secs_f64() * 1e3 / (end - first) as f64;
    let counts = bed.observer.count(first..end)?;
    let shares = [(counts.blocks_made(), counts.leader_slots), (counts.votes_rewarded(), counts.rewardable_slots)];
    let meets_aim = shares.iter().all(|(part, all)| *all > 0 && part * 100 >= all * aim_percent);
    let mut summary = format!("{}, slots of {mean_slot_ms:.0} ms", summarize(&counts));
    let leader_at_end = bed.etcd().leader().ok();
    if leader_at_end != Some(leader) {
        summary += "; etcd's leader changed during the row";
    }
    let values = json!({
        "blocks_made": counts.blocks_made(),
        "votes_rewarded": counts.votes_rewarded(),
        "mean_slot_ms": mean_slot_ms,
        "chain": counts,
        "etcd_leader": leader,
        "etcd_leader_at_end": leader_at_end,
    });
    Ok(Measurement::new(meets_aim, summary, values))
}

/// Returns the slot after the failover pair's `windows`-th leader window from `first` on.
fn end_of_windows(bed: &Testbed, first: Slot, windows: usize) -> Result<Slot, Failure> {
    let (wanted, mut own, mut from) = (windows * WINDOW_SLOTS as usize, Vec::new(), first);
    while own.len() < wanted {
        own.extend(bed.observer.leader_slots(from..from + SCHEDULE_STEP_SLOTS)?);
        from += SCHEDULE_STEP_SLOTS;
    }
    Ok(own[wanted - 1] + 1)
}

fn summarize(counts: &ChainCounts) -> String {
    let share = |part: usize, all: usize| format!("{part} of {all} ({:.1} %)", part as f64 * 100.0 / all.max(1) as f64);
    format!(
        "leader slots made: {}, votes rewarded: {}",
        share(counts.blocks_made(), counts.leader_slots),
        share(counts.votes_rewarded(), counts.rewardable_slots)
    )
}

pub const AIM_PERCENT: usize = 99;
pub const AIM_PERCENT_WITH_LOSS: usize = 95;
pub const AIM_P50_US: u64 = 300;
pub const AIM_P99_US: u64 = 2_000;
const SCHEDULE_STEP_SLOTS: Slot = 256;
