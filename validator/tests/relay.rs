//! Tests the relay between the two machines of a pair with real processes and a real etcd, under Alpenglow.

use {
    serde_json::json,
    std::time::Duration,
    tandem_admin::status::NodeStatus,
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{
        Genesis, Ports, active,
        cluster::{Cluster, PRIMARY, Plan, SECONDARY, VOTER_A},
        etcd::{self, Etcd},
        standing_by, until,
    },
};

const PATIENCE: Duration = Duration::from_secs(120);
const WINDOW: u64 = 4;
/// The handover is requested this many slots before the leader window.
const SLOTS_BEFORE: u64 = 4;
const ATTEMPTS: usize = 4;

#[test]
fn a_handover_just_before_a_leader_window_loses_no_slot() -> Result<(), Failure> {
    if !etcd::is_installed("a_handover_just_before_a_leader_window_loses_no_slot") {
        return Ok(());
    }
    let (folder, ports, etcd) = (tempfile::tempdir().map_err(Failure::failed)?, Ports::take(5)?, Etcd::alone(1)?);
    let mut cluster = Cluster::prepare(Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: Vec::new(),
        genesis: Genesis::Alpenglow,
        makes_snapshots: false,
    })?;
    cluster.start_all()?;
    let first = hand_over_before_a_window(&mut cluster)?;

    let last = first + WINDOW - 1;
    cluster.wait_for(VOTER_A, "finalized the leader window", PATIENCE, |status| status.root > last)?;
    let finalized: Vec<u64> = until("the finalized blocks are listed", PATIENCE, &mut [], || {
        let blocks = cluster.rpc(VOTER_A).call::<Vec<u64>>("getBlocks", json!([first]));
        let blocks = blocks.map_err(|error| error.to_string())?;
        if blocks.last() > Some(&last) { Ok(blocks) } else { Err(format!("{blocks:?}")) }
    })?;
    assert!(finalized.starts_with(&Vec::from_iter(first..=last)), "window at {first}, finalized {finalized:?}");

    let status = cluster.wait_for(SECONDARY, "measured the wait for the first vote", PATIENCE, |status| {
        count(status, "switch_first_votes") == 1
    })?;
    println!("the first direct vote came {} ms after the switch", count(&status, "switch_first_vote_wait_ms"));
    assert!(count(&status, "shreds_broadcast") > 0, "the new owner produced the blocks");
    assert!(active(&status) && status.twin.is_none(), "relayed votes and shreds are not a twin's");
    Ok(())
}

/// Moves the identity to the secondary shortly before a leader window, and returns the window's first slot.
/// A busy machine may finish the handover only inside the window; that attempt is undone and repeated.
fn hand_over_before_a_window(cluster: &mut Cluster) -> Result<u64, Failure> {
    for _ in 0..ATTEMPTS {
        cluster.wait_for(SECONDARY, "received certificates, votes and shreds over the relay", PATIENCE, |status| {
            let counters = ["relay_certificates_received", "relay_votes_received", "relay_shreds_received"];
            standing_by(status) && counters.iter().all(|name| count(status, name) > 0)
        })?;
        let first = next_window(cluster)?;
        until("the leader window is near", PATIENCE, &mut [], || match tip(cluster) {
            Ok(tip) if tip + SLOTS_BEFORE >= first => Ok(()),
            other => Err(format!("{other:?}")),
        })?;
        cluster.take_over(SECONDARY)?;
        let switched_at = tip(cluster)?;
        cluster.gone(PRIMARY, &[Status::Fenced], PATIENCE)?;
        println!("handed over at slot {switched_at}, for the window at {first}");
        if switched_at + 1 < first {
            return Ok(first);
        }
        cluster.start(PRIMARY)?;
        cluster.wait_for(PRIMARY, "taken the identity back", PATIENCE, active)?;
        cluster.gone(SECONDARY, &[Status::Fenced], PATIENCE)?;
        cluster.start(SECONDARY)?;
    }
    Err(Failure::failed(format!("none of {ATTEMPTS} handovers finished before the leader window")))
}

/// Returns the first slot of the pair's next leader window that follows two windows of other leaders.
fn next_window(cluster: &Cluster) -> Result<u64, Failure> {
    let (from, identity) = (tip(cluster)?, cluster.pair_identity.to_string());
    let leaders = cluster.rpc(VOTER_A).call::<Vec<String>>("getSlotLeaders", json!([from, 1_000]));
    let leaders = leaders.map_err(Failure::failed)?;
    let gap = 2 * WINDOW as usize;
    let found = leaders.windows(gap + 1).position(|slots| slots[gap] == identity && !slots[..gap].contains(&identity));
    found.map(|at| from + (at + gap) as u64).ok_or_else(|| Failure::failed("the pair has no leader window"))
}

fn tip(cluster: &Cluster) -> Result<u64, Failure> {
    cluster.rpc(VOTER_A).call("getSlot", json!([{"commitment": "processed"}])).map_err(Failure::failed)
}

fn count(status: &NodeStatus, name: &str) -> u64 {
    status.counters.get(name).copied().unwrap_or(0)
}
