//! Describes why a node refuses `set-identity` or a takeover.

use {crate::ExitStatus, std::fmt};

/// A reason not to claim the identity or to fail a command, with advice for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoleRefusal {
    pub kind: RefusalKind,
    pub reason: String,
    pub remedy: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefusalKind {
    Busy,
    NotCaughtUp,
    WrongVoteAccount,
    NoAuthorizedVoter,
    TowerMissing,
    /// Neither the store nor the cluster shows the identity's last votes.
    NoRecord,
    Quarantined,
    /// The identity's store could not be opened.
    WrongStore,
    /// Another process uses the identity, and does not share this node's store.
    Twin,
    TakenMeanwhile,
    /// The node could not vote within `takeover_deadline` of its claim.
    TooLong,
    StoreUnavailable,
    Unresolved,
    Stopping,
}

impl RefusalKind {
    pub(crate) fn because(self, reason: impl Into<String>, remedy: &'static str) -> RoleRefusal {
        RoleRefusal { kind: self, reason: reason.into(), remedy }
    }

    /// Returns the exit status that reports this refusal.
    pub fn exit_status(self) -> ExitStatus {
        match self {
            Self::TowerMissing => ExitStatus::TowerMissing,
            Self::StoreUnavailable => ExitStatus::StoreLost,
            Self::Unresolved | Self::TooLong => ExitStatus::TimedOut,
            Self::Twin => ExitStatus::Twin,
            _ => ExitStatus::Refused,
        }
    }
}

impl fmt::Display for RoleRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.reason, self.remedy)
    }
}
