//! Describes the evidence about the owner that a standby gives to the failover policy.

use {
    std::time::Duration,
    tandem_fence::{kv::Revision, records::ReleaseCause},
    tandem_types::Term,
};

/// The state of the owner, as far as the evidence shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    /// This process has just started and has heard from no owner. The owner's machine may be starting too.
    Unknown,
    Works,
    Released,
    /// The owner has written nothing while etcd was accepting writes, so it cannot have voted.
    Dead,
    /// The owner writes nothing to etcd, but new votes arrive from agave or from a process with another vote store.
    VotesWithoutStore,
    /// The owner sends heartbeats, but its replay does not reach a slot that this machine has replayed.
    Behind,
    LosesVotes,
    /// The owner's votes land, but the owner reports that its leader slots are skipped.
    LosesBlocks,
}

/// A standby's input to the failover policy: its evidence about one term's owner, and its own readiness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observation {
    pub term: Term,
    pub condition: Condition,
    /// How long the owner has been in this condition.
    pub lasted: Duration,
    /// The cause in the term's audit entry. Versions up to 0.2.0 record it only there.
    pub release: Option<ReleaseCause>,
    /// The revision of the owner's last heartbeat, if the pair's link is lost. The claim fails if there is a newer one.
    pub last_heartbeat: Option<Revision>,
    /// How many owners in a row have never had their votes counted.
    pub failed_terms: u32,
    pub promotions_left: usize,
    /// See [`super::AutoConfig::turn`].
    pub turn: Duration,
    pub store_answers: bool,
    /// Is true while `failover hold` is on.
    pub is_held: bool,
    /// Is true if this machine has a problem that would cost it votes or blocks as the owner.
    pub is_unfit: bool,
}
