//! A machine of a pair that vanishes from the network, and one that runs an older version of Tandem.

use {
    crate::{PRIMARY, SECONDARY, handover::hand_over_and_lose_power, voter_and_pair},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{Hosts, LIMIT, NodeSpec, Slots},
};

/// In namespaces, no peer hears that the machine's connections have closed.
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
