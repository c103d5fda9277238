//! Tests that a new node can download a snapshot although most peers fail and its known validator has no public RPC.

use {
    crate::{VALIDATOR, VOTER_A},
    std::{
        fs,
        ops::Range,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_lab::harness::{ClusterSpec, NodeSpec, Stake, crowd::CrowdSpec},
    tandem_snapshot::find_highest,
};

const JOINER: &str = "joiner";
const AGE_MAX: u64 = 200;

#[test]
fn a_start_succeeds_among_peers_that_mostly_fail() -> Result<(), Failure> {
    join_crowds(0..1, 20, Duration::from_secs(10))
}

mod long {
    #[test]
    fn twenty_starts_succeed_among_crowds_that_take_a_minute_to_fill() -> Result<(), super::Failure> {
        super::join_crowds(0..20, 40, super::Duration::from_secs(60))
    }
}

fn join_crowds(seeds: Range<u64>, peers: usize, fill_time: Duration) -> Result<(), Failure> {
    let voter = NodeSpec::voter(VOTER_A, Stake::percent(100));
    let voter = voter.flags("--private-rpc --full-snapshot-interval-slots 400 --snapshot-interval-slots 25");
    let joiner = NodeSpec::follower(JOINER).empty_ledger().flags(&format!("--maximum-local-snapshot-age {AGE_MAX}"));
    let mut cluster = ClusterSpec::new(VALIDATOR).node(voter).node(joiner).prepare()?;
    // The first full snapshot comes early.
    cluster.node_mut(VOTER_A).changes.insert("--full-snapshot-interval-slots", Some("30".into()));
    cluster.start_all()?;
    cluster.until("there is a snapshot", |it| find_highest(&it.node(VOTER_A).ledger).map_err(Failure::failed))?;
    cluster.stop(VOTER_A)?;
    cluster.node_mut(VOTER_A).changes.clear();
    cluster.join(VOTER_A)?;
    let (known, shred_version) = (cluster.node(VOTER_A).identity.to_string(), cluster.genesis()?.shred_version);
    cluster.node_mut(JOINER).changes.insert("--known-validator", Some(known));
    for seed in seeds {
        fs::remove_dir_all(&cluster.node(JOINER).ledger).unwrap();
        let spec = CrowdSpec { seed, peers, fill_time, has_faulty_servers: true };
        let (_crowd, began) = (spec.start(cluster.node(VOTER_A), shred_version)?, Instant::now());
        cluster.start(JOINER)?;
        cluster.wait(JOINER, "started", |_| true)?;
        let (took, tip) = (began.elapsed(), cluster.node(VOTER_A).tip()?);
        let (full, incremental) = find_highest(&cluster.node(JOINER).ledger).unwrap().expect("it has a snapshot");
        let behind = tip - incremental.unwrap_or(full).slot;
        cluster.wait_until_ready(JOINER)?;
        let failed = cluster.node(JOINER).last_run_log().matches("no snapshot: ").count();
        println!("crowd {seed}: started after {took:.1?} and {failed} failed downloads, {behind} slots behind");
        assert!(behind <= AGE_MAX);
        cluster.stop(JOINER)?;
    }
    cluster.finish()
}
