//! Tests that lost votes move the identity if the other machine does better, and at most once if it does not.

use {
    super::{FAR, automatic, start, wait_for_owner, wait_for_votes},
    crate::{BOTH, PRIMARY, SECONDARY, VOTE_PORT, VOTER_A, VOTER_B, problem, two_voters_and_pair},
    std::time::{Duration, Instant},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Cluster, Hosts, Slots, active, network::Line},
    tandem_status::problem::ProblemKind,
    tandem_types::Slot,
};

#[test]
fn a_deaf_leader_is_named_needs_root() -> Result<(), Failure> {
    drop_votes_to_one_leader(Duration::ZERO)
}

#[test]
fn a_deaf_leader_is_named_at_80_ms_needs_root() -> Result<(), Failure> {
    drop_votes_to_one_leader(FAR)
}

#[test]
fn a_lossy_owner_is_replaced_needs_root() -> Result<(), Failure> {
    drop_a_third_of_the_owners_packets(Duration::ZERO)
}

#[test]
fn a_lossy_owner_is_replaced_at_80_ms_needs_root() -> Result<(), Failure> {
    drop_a_third_of_the_owners_packets(FAR)
}

fn drop_votes_to_one_leader(round_trip: Duration) -> Result<(), Failure> {
    let mut cluster = start_with_etcd_at(round_trip)?;
    let (term, first) = (cluster.status(PRIMARY)?.term.unwrap(), cluster.reference().tip()?);
    let port = cluster.node(VOTER_B).ports.gossip + VOTE_PORT;
    for machine in BOTH {
        cluster.network().drop_udp_from(cluster.index(machine), cluster.index(VOTER_B), port)?;
    }
    cluster.wait_for_finalized(first + 300)?;
    check_that_rewards_were_lost(&cluster, first)?;

    let owner =
        cluster.until("a machine votes", |it| Ok(BOTH.iter().flat_map(|name| it.status(*name)).find(active)))?;
    let changes = owner.term.unwrap() - term;
    println!("the owner has changed {changes} times");
    assert!(changes <= 1);
    for machine in BOTH {
        assert_eq!(problem(&cluster.status(machine)?, ProblemKind::VotesNotLanding), None, "{machine} is blamed");
    }
    let leader = cluster.node(VOTER_B).identity.to_string();
    assert!(owner.health.checks.iter().any(|check| check.text.contains(&leader)), "{leader}: {:?}", owner.health);
    cluster.finish()
}

fn drop_a_third_of_the_owners_packets(round_trip: Duration) -> Result<(), Failure> {
    let mut cluster = start_with_etcd_at(round_trip)?;
    let first = cluster.reference().tip()?;
    // The line to etcd stays good, so that a late heartbeat cannot be what moves the identity.
    for voter in [VOTER_A, VOTER_B] {
        set_lines(&cluster, PRIMARY, cluster.index(voter), Line { loss: 0.35, ..Line::default() })?;
    }
    let started = Instant::now();
    let replaced = wait_for_owner(&mut cluster, SECONDARY, Slots(100));
    println!("waited {:?} for the standby to take over", started.elapsed());
    check_that_rewards_were_lost(&cluster, first)?;
    replaced?;
    wait_for_votes(&mut cluster, SECONDARY)?;
    cluster.finish()
}

fn start_with_etcd_at(round_trip: Duration) -> Result<Cluster, Failure> {
    let cluster = automatic(two_voters_and_pair([74, 18, 8])).hosts(Hosts::Namespaces).prepare()?;
    let etcd_host = cluster.nodes.len();
    for machine in BOTH {
        set_lines(&cluster, machine, etcd_host, Line { delay: round_trip / 2, ..Line::default() })?;
    }
    start(cluster)
}

fn set_lines(cluster: &Cluster, machine: &str, host: usize, line: Line) -> Result<(), Failure> {
    cluster.network().set_line(cluster.index(machine), host, line)?;
    cluster.network().set_line(host, cluster.index(machine), line)
}

fn check_that_rewards_were_lost(cluster: &Cluster, first: Slot) -> Result<(), Failure> {
    let counts = cluster.observer(VOTER_A).count(first..cluster.reference().tip()?)?;
    println!("{} of {} rewards were lost", counts.rewards_lost.len(), counts.rewardable_slots);
    assert!(!counts.rewards_lost.is_empty(), "the fault had no effect");
    Ok(())
}
