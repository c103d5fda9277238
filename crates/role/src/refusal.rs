//! Describes why a node refuses `set-identity` or a takeover.

use {crate::ExitStatus, std::fmt};

/// Nothing was claimed, or what was claimed was given back; the node is as it was.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoleRefusal {
    pub kind: RefusalKind,
    pub reason: String,
    /// The advice for the operator.
    pub remedy: String,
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
    /// Somebody else votes or speaks for the identity, and does not share our store.
    Twin,
    TakenMeanwhile,
    /// It took too long from the claim to the first signature.
    TooLong,
    StoreUnavailable,
    Unresolved,
    Stopping,
}

impl RefusalKind {
    /// Returns the exit status that reports this refusal.
    pub fn exit_status(self) -> ExitStatus {
        match self {
            Self::TowerMissing => ExitStatus::TowerMissing,
            Self::StoreUnavailable => ExitStatus::StoreLost,
            Self::Unresolved | Self::TooLong => ExitStatus::TimedOut,
            Self::Twin => ExitStatus::Twin,
            Self::Busy
            | Self::NotCaughtUp
            | Self::WrongVoteAccount
            | Self::NoAuthorizedVoter
            | Self::NoRecord
            | Self::Quarantined
            | Self::WrongStore
            | Self::TakenMeanwhile
            | Self::Stopping => ExitStatus::Refused,
        }
    }
}

impl fmt::Display for RoleRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "refused: {}; {}", self.reason, self.remedy)
    }
}
