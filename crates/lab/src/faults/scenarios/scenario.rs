//! What a scenario is: a row of the table, and what it takes to play it.

use {
    crate::{
        faults::{lab::Lab, round::Round},
        harness::Genesis,
    },
    tandem_env::exit::Failure,
};

pub struct Scenario {
    pub name: &'static str,
    pub what: &'static str,
    /// What the round is held to: milliseconds p50 / p99 from the trigger until the new owner is ACTIVE, votes missed.
    pub target: &'static str,
    pub needs: &'static [Need],
    pub genesis: Genesis,
    /// What it leaves cannot be mended: the next round gets other machines.
    pub ruins: bool,
    pub run: fn(&mut Lab) -> Result<Round, Failure>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Network,
    Program(&'static str),
    SmallDisk,
    /// Seven of them: played once, however many rounds are asked for.
    Minutes,
    /// Each round begins a cluster: in its first seconds the chain does not show yet that the owner votes.
    NewCluster,
}
