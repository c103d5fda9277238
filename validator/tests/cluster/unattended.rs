//! Tests that a failover pair keeps voting without an operator, and does not fail over while its votes still count.

use {
    crate::{BOTH, PRIMARY, SECONDARY, VALIDATOR, VOTER_A, is_watching, voter_and_pair},
    std::{
        thread,
        time::{Duration, Instant},
    },
    tandem_coordination::intent::IntentRecord,
    tandem_env::exit::Failure,
    tandem_fence::{Keys, records::Record},
    tandem_lab::harness::{Cluster, ClusterSpec, Signal, Slots, Stake, active, standing_by},
    tandem_types::{InstanceId, Term},
};

/// The failover flags that `pair init` writes.
pub const PAIR_FLAGS: &str = "--failback sticky --on-restart resume --on-identity-loss standby --on-store-loss standby";

#[test]
fn the_last_owner_goes_on_without_automatic_failover() -> Result<(), Failure> {
    let mut cluster = voter_and_pair().pair_flags(PAIR_FLAGS).machines().start()?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    cluster.take_over(SECONDARY)?;

    let term = term_of(&cluster, SECONDARY)?;
    cluster.text(SECONDARY, "exit --force")?;
    let term = votes_in_a_later_term(&mut cluster, SECONDARY, term)?;
    cluster.kill(SECONDARY);
    let term = votes_in_a_later_term(&mut cluster, SECONDARY, term)?;
    ask_for_the_identity_and_die(&mut cluster, term)?;
    votes_in_a_later_term(&mut cluster, SECONDARY, term)?;

    cluster.keypair("unstaked")?;
    cluster.set_identity(SECONDARY, "unstaked", &[])?;
    let tip = cluster.status(VOTER_A)?.tip;
    BOTH.into_iter().for_each(|machine| cluster.kill(machine));
    for machine in BOTH {
        cluster.wait(machine, "gone on standing by", |status| standing_by(status) && status.tip > tip + 45)?;
    }
    cluster.take_over(PRIMARY)?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    cluster.finish()
}

#[test]
fn a_halt_moves_nothing_and_a_crash_just_after_a_handover_is_covered() -> Result<(), Failure> {
    // With a third of the stake, the pair takes itself for needed when nothing is finalized.
    let spec = ClusterSpec::new(VALIDATOR).voter(VOTER_A, Stake::percent(65)).pair(Stake::percent(35));
    let mut cluster = spec.pair_flags(PAIR_FLAGS).pair_flags("--failover auto").start()?;
    halt(&mut cluster, Duration::from_secs(7))?;

    cluster.take_over(SECONDARY)?;
    thread::sleep(Duration::from_secs(1));
    let killed_at = Instant::now();
    cluster.kill(SECONDARY);
    cluster.wait(PRIMARY, "taken over", active)?;
    println!("ACTIVE {} ms after the kill", killed_at.elapsed().as_millis());
    assert!(killed_at.elapsed() < Duration::from_secs(6), "it waited for {:?}", killed_at.elapsed());
    cluster.finish()
}

/// Pauses the only other validator, and checks that the primary still owns the identity afterwards.
fn halt(cluster: &mut Cluster, length: Duration) -> Result<(), Failure> {
    cluster.wait(SECONDARY, "seen the owner alive", is_watching)?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    let term = term_of(cluster, PRIMARY)?;
    cluster.signal(VOTER_A, Signal::STOP);
    thread::sleep(length);
    cluster.signal(VOTER_A, Signal::CONT);
    cluster.wait_for_counted_vote(PRIMARY, Slots(200))?;
    assert_eq!(cluster.status(PRIMARY)?.term, Some(term));
    Ok(())
}

/// Writes a handover request to the vote store, like a standby that then dies before it claims the identity.
fn ask_for_the_identity_and_die(cluster: &mut Cluster, term: u64) -> Result<(), Failure> {
    let key = Keys::new(&cluster.genesis()?.hash, &cluster.node(PRIMARY).identity).intent();
    let (from, to, reason) = (SECONDARY.into(), "gone".into(), "set-identity".into());
    let intent =
        IntentRecord { from, to, instance: InstanceId([7; 16]), deadline_ms: 2_000, reason, term_seen: Term(term) };
    cluster.etcd().ctl(None, &["put", &key, &String::from_utf8(intent.encode()).unwrap()]).map(drop)
}

fn term_of(cluster: &Cluster, machine: &str) -> Result<u64, Failure> {
    Ok(cluster.status(machine)?.term.expect("it is the owner"))
}

fn votes_in_a_later_term(cluster: &mut Cluster, machine: &str, term: u64) -> Result<u64, Failure> {
    cluster.wait(machine, "resumed", |status| active(status) && status.term > Some(term))?;
    cluster.wait_for_counted_vote(machine, Slots(100))?;
    term_of(cluster, machine)
}

mod long {
    use {
        super::*,
        crate::{VOTER_B, two_voters_and_pair},
    };

    #[test]
    fn a_halt_and_a_restart_of_two_minutes_move_nothing_at_5_percent() -> Result<(), Failure> {
        halt_and_restart([60, 35, 5])
    }

    #[test]
    fn a_halt_and_a_restart_of_two_minutes_move_nothing_at_35_percent() -> Result<(), Failure> {
        halt_and_restart([44, 21, 35])
    }

    fn halt_and_restart(percents: [u64; 3]) -> Result<(), Failure> {
        let all = [SECONDARY, PRIMARY, VOTER_B, VOTER_A];
        let mut cluster = two_voters_and_pair(percents).pair_flags(PAIR_FLAGS).pair_flags("--failover auto").start()?;
        halt(&mut cluster, Duration::from_secs(120))?;

        let term = term_of(&cluster, PRIMARY)?;
        all.into_iter().try_for_each(|node| cluster.stop(node))?;
        cluster.hard_fork(&all)?;
        [VOTER_A, PRIMARY, SECONDARY].into_iter().try_for_each(|node| cluster.start(node))?;
        thread::sleep(Duration::from_secs(120));
        assert!(cluster.status(PRIMARY)?.awaited_stake.is_some(), "the cluster did not wait for its supermajority");
        cluster.start(VOTER_B)?;
        assert_eq!(votes_in_a_later_term(&mut cluster, PRIMARY, term)?, term + 1);
        cluster.finish()
    }
}
