//! The description of a fault scenario, with its target and its requirements.

use {
    crate::{
        faults::setup::Setup,
        faults::{lab::Lab, round::Round},
        harness::cities::handover_delay,
    },
    std::time::Duration,
    tandem_env::exit::Failure,
};

pub struct Scenario {
    pub name: &'static str,
    pub what: &'static str,
    /// The downtime that the scenario aims for.
    pub target: Target,
    pub needs: &'static [Requirement],
    pub setup: Setup,
    /// Whether the scenario leaves the cluster unusable, so that the next round needs a new one.
    pub ruins: bool,
    pub run: fn(&mut Lab) -> Result<Round, Failure>,
}

/// The downtime that a scenario aims for with etcd on loopback.
#[derive(Clone, Copy)]
pub enum Target {
    /// The target p50 and p99 of a handover in milliseconds, and a text to print after them.
    Handover(u128, u128, &'static str),
    /// The voting node votes again within `RESUME_TIME_MAX`.
    Resumes,
    /// A target that does not depend on the latency of the vote store.
    Text(&'static str),
}

impl Target {
    /// Describes the target for an etcd whose members are `round_trip` apart.
    pub fn describe(self, round_trip: Duration) -> String {
        let delay = handover_delay(round_trip);
        match self {
            Self::Handover(p50, p99, more) => {
                format!("{} / {} ms{more}", p50 + delay.as_millis(), p99 + delay.as_millis())
            }
            Self::Resumes => format!("votes again within {} s", (RESUME_TIME_MAX + delay).as_millis() as f64 / 1e3),
            Self::Text(text) => text.to_owned(),
        }
    }
}

/// The target p50 and p99 in ms for taking over from an unresponsive node, including the wait for it to go silent.
pub const FORCED: Target = Target::Handover(625, 750, "");
pub const PLANNED: Target = Target::Handover(25, 150, ", 0 slots missed");
pub const RESUMES: Target = Target::Resumes;
pub const SAFE_ONLY: Target = Target::Text("SAFE; takes nothing");

/// How long the voting node may take to vote again after an etcd fault. It allows for an etcd leader election.
pub const RESUME_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Requirement {
    Network,
    Program(&'static str),
    SmallDisk,
    /// A round takes about seven minutes, so the scenario runs only once.
    Minutes,
    /// Each round needs a freshly started cluster, in whose chain no vote of the failover pair has landed yet.
    NewCluster,
}
