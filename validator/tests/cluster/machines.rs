//! Tests failover when one machine drops off the network, and when one runs an older version of Tandem.

use {
    crate::{PRIMARY, SECONDARY, handover::hand_over_and_lose_power, is_watching, voter_and_pair},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{Hosts, LIMIT, NodeSpec, Slots, active, standing_by},
};

/// The standby must take over from a machine that goes silent without closing its connections.
#[test]
fn the_standby_replaces_a_machine_that_vanishes_from_the_network_needs_root() -> Result<(), Failure> {
    hand_over_and_lose_power(Hosts::Namespaces)
}

#[test]
fn an_older_primary_hands_over_and_takes_the_identity_back_needs_older() -> Result<(), Failure> {
    let mut cluster = voter_and_pair().gates_of_agave_4_4().with(PRIMARY, NodeSpec::older).start()?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    cluster.take_over(SECONDARY)?;
    cluster.gone(PRIMARY, &[Status::Fenced], LIMIT)?;
    cluster.wait_for_counted_vote(SECONDARY, Slots(100))?;
    cluster.join(PRIMARY)?;
    cluster.gone(SECONDARY, &[Status::Fenced], LIMIT)?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    cluster.finish()
}

#[test]
fn an_older_and_a_current_machine_replace_each_other_after_a_crash_needs_older() -> Result<(), Failure> {
    let spec = voter_and_pair().gates_of_agave_4_4().pair_flags("--failover auto --failback sticky");
    let mut cluster = spec.with(PRIMARY, NodeSpec::older).start()?;
    cluster.wait_for_counted_vote(PRIMARY, Slots(100))?;
    for (owner, standby) in [(PRIMARY, SECONDARY), (SECONDARY, PRIMARY)] {
        cluster.wait(standby, "seen the owner alive", |status| standing_by(status) && is_watching(status))?;
        cluster.kill(owner);
        cluster.wait(standby, "taken over", active)?;
        cluster.wait_for_counted_vote(standby, Slots(100))?;
        cluster.start(owner)?;
    }
    cluster.wait(SECONDARY, "caught up", standing_by)?;
    cluster.finish()
}
