//! Tests a planned handover of the identity between two machines, and a failover.

use {
    crate::{PRIMARY, SECONDARY, VOTER_A, is_watching, voter_and_pair},
    serde_json::json,
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{Cluster, Hosts, LIMIT, Slots, active, standing_by, until},
    tandem_status::NodeStatus,
};

const WINDOW: u64 = 4;
/// The handover is requested this many slots before the leader window.
const SLOTS_BEFORE: u64 = 10;
const ATTEMPTS: usize = 4;

#[test]
fn a_pair_of_machines_hands_over_and_survives_a_power_cut() -> Result<(), Failure> {
    hand_over_and_lose_power(Hosts::Loopback)
}

/// Tests a planned handover to the secondary, and then a failover when it loses power along with its etcd member.
pub fn hand_over_and_lose_power(hosts: Hosts) -> Result<(), Failure> {
    let spec = voter_and_pair().pair_flags("--failover auto --failback sticky").machines().hosts(hosts);
    let mut cluster = spec.start()?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    cluster.take_over(SECONDARY)?;
    cluster.wait_for_counted_vote(SECONDARY, Slots(100))?;

    cluster.wait(PRIMARY, "come back as a standby", |status| standing_by(status) && is_watching(status))?;
    assert_eq!(cluster.node(PRIMARY).supervisor.as_ref().unwrap().starts(), 2, "it exited when it was fenced");
    cluster.cut_power(SECONDARY)?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(200))?;

    cluster.restore_power(SECONDARY)?;
    cluster.wait(SECONDARY, "caught up", standing_by)?;
    assert!(active(&cluster.status(PRIMARY)?));
    cluster.finish()
}

#[test]
fn a_handover_just_before_a_leader_window_loses_no_slot() -> Result<(), Failure> {
    let mut cluster = voter_and_pair().start()?;
    let first = hand_over_before_a_window(&mut cluster)?;

    let last = first + WINDOW - 1;
    cluster.wait(VOTER_A, "finalized the leader window", |status| status.root > last)?;
    let finalized: Vec<u64> = until("the finalized blocks are listed", LIMIT, &mut [], || {
        let blocks = cluster.rpc(VOTER_A).call::<Vec<u64>>("getBlocks", json!([first]));
        let blocks = blocks.map_err(|error| error.to_string())?;
        if blocks.last() > Some(&last) { Ok(blocks) } else { Err(format!("{blocks:?}")) }
    })?;
    assert!(finalized.starts_with(&Vec::from_iter(first..=last)), "window at {first}, finalized {finalized:?}");

    let status = cluster
        .wait(SECONDARY, "measured the wait for the first vote", |status| count(status, "switch_first_votes") == 1)?;
    println!("the first direct vote came {} ms after the switch", count(&status, "switch_first_vote_wait_ms"));
    assert!(count(&status, "shreds_broadcast") > 0, "the new owner produced the blocks");
    assert!(active(&status) && status.twin.is_none(), "relayed votes and shreds are not a twin's");
    cluster.finish()
}

/// Moves the identity to the secondary shortly before a leader window, and returns the window's first slot. If the
/// handover is so slow that the primary has already reserved that window, it hands back and tries again.
fn hand_over_before_a_window(cluster: &mut Cluster) -> Result<u64, Failure> {
    for _ in 0..ATTEMPTS {
        cluster.wait(SECONDARY, "received certificates, votes and shreds over the relay", |status| {
            let counters = ["relay_certificates_received", "relay_votes_received", "relay_shreds_received"];
            standing_by(status) && counters.iter().all(|name| count(status, name) > 0)
        })?;
        let first = next_window(cluster)?;
        until("the leader window is near", LIMIT, &mut [], || match cluster.node(VOTER_A).tip() {
            Ok(tip) if tip + SLOTS_BEFORE >= first => Ok(()),
            other => Err(format!("{other:?}")),
        })?;
        cluster.take_over(SECONDARY)?;
        let switched_at = cluster.node(VOTER_A).tip()?;
        cluster.gone(PRIMARY, &[Status::Fenced], LIMIT)?;
        println!("handed over at slot {switched_at}, for the window at {first}");
        if switched_at + 1 + WINDOW < first {
            return Ok(first);
        }
        cluster.start(PRIMARY)?;
        cluster.wait(PRIMARY, "taken the identity back", active)?;
        cluster.gone(SECONDARY, &[Status::Fenced], LIMIT)?;
        cluster.start(SECONDARY)?;
    }
    Err(Failure::failed(format!("none of {ATTEMPTS} handovers finished before the leader window")))
}

/// Returns the first slot of the pair's next leader window that follows three windows of other leaders.
fn next_window(cluster: &Cluster) -> Result<u64, Failure> {
    let (from, identity) = (cluster.node(VOTER_A).tip()?, cluster.pair_identity.to_string());
    let leaders = cluster.rpc(VOTER_A).call::<Vec<String>>("getSlotLeaders", json!([from, 1_000]));
    let leaders = leaders.map_err(Failure::failed)?;
    let gap = 3 * WINDOW as usize;
    let found = leaders.windows(gap + 1).position(|slots| slots[gap] == identity && !slots[..gap].contains(&identity));
    found.map(|at| from + (at + gap) as u64).ok_or_else(|| Failure::failed("the pair has no leader window"))
}

fn count(status: &NodeStatus, name: &str) -> u64 {
    status.counters.get(name).copied().unwrap_or(0)
}
