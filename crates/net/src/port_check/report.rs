//! Stores the latest result of the port check as one line in the ledger folder, where `doctor` reads it.

use std::{
    fs, io,
    path::Path,
    time::{Duration, SystemTime},
};

/// Classifies the result of a port check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Probes reached every port that was probed.
    Open,
    /// The UDP ports are open, but an announced TCP port is closed. The node can still vote and produce blocks.
    TcpClosed,
    /// A UDP port is closed, or the announced address is wrong.
    Unreachable,
    NotChecked,
}

/// The result of a port check, with a description for the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub verdict: Verdict,
    pub text: String,
}

impl Report {
    /// Replaces the stored report atomically.
    pub fn write(&self, ledger: &Path) -> io::Result<()> {
        let temporary = ledger.join(FILE).with_extension("new");
        fs::write(&temporary, format!("{}: {}\n", self.verdict.name(), self.text))?;
        fs::rename(temporary, ledger.join(FILE))
    }

    /// Returns the stored report and its age.
    pub fn read(ledger: &Path) -> Option<(Self, Duration)> {
        let path = ledger.join(FILE);
        let age = SystemTime::now().duration_since(fs::metadata(&path).ok()?.modified().ok()?).unwrap_or_default();
        let line = fs::read_to_string(path).ok()?;
        let (name, text) = line.trim_end().split_once(": ")?;
        let all = [Verdict::Open, Verdict::TcpClosed, Verdict::Unreachable, Verdict::NotChecked];
        let verdict = all.into_iter().find(|verdict| verdict.name() == name)?;
        Some((Self { verdict, text: text.to_owned() }, age))
    }

    /// Removes the stored report, so that the result of an earlier run is not taken for a current one.
    pub fn remove(ledger: &Path) -> io::Result<()> {
        fs::remove_file(ledger.join(FILE))
    }
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::TcpClosed => "tcp closed",
            Self::Unreachable => "unreachable",
            Self::NotChecked => "not checked",
        }
    }
}

const FILE: &str = "port-check";
