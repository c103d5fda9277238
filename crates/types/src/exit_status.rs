//! How a process ends, as numbers that scripts and supervisors can tell apart.

use std::process::ExitCode;

/// The exit status of the validator and of its commands. The operator's manual has a runbook for each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ExitStatus {
    Done = 0,
    Failed = 1,
    Usage = 2,
    Refused = 5,
    TimedOut = 6,
    /// Another machine has taken the identity.
    Fenced = 7,
    StoreLost = 8,
    TowerMissing = 9,
    /// Another process uses the identity without sharing this node's vote store.
    Twin = 10,
    /// The cluster uses protocol rules that this validator version does not implement.
    CannotFollow = 11,
}

impl ExitStatus {
    /// Returns the number that the process exits with.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Converts an exit code received over the admin socket. An unknown number becomes `Failed`.
    pub fn from_code(code: u8) -> ExitStatus {
        match code {
            0 => ExitStatus::Done,
            2 => ExitStatus::Usage,
            5 => ExitStatus::Refused,
            6 => ExitStatus::TimedOut,
            7 => ExitStatus::Fenced,
            8 => ExitStatus::StoreLost,
            9 => ExitStatus::TowerMissing,
            10 => ExitStatus::Twin,
            11 => ExitStatus::CannotFollow,
            _ => ExitStatus::Failed,
        }
    }
}

impl From<ExitStatus> for ExitCode {
    fn from(status: ExitStatus) -> ExitCode {
        ExitCode::from(status.code())
    }
}
