//! Tells the voters of Alpenglow votes apart. A vote does not name its voter, but BLS signatures are deterministic:
//! two runs that signed the same vote have equal signatures exactly if they have the same key.

use std::collections::HashMap;

/// The source of a vote.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Voter {
    /// The vote is compared with all others.
    Any,
    /// The vote is from this identity's vote history file.
    Identity([u8; 32]),
    /// The vote is from a release log, and was recorded in this store under this term.
    Run { log: usize, store: u64, term: u64 },
}

/// Holds, for each two runs that cast the same vote, whether any of their signatures were equal.
#[derive(Default)]
pub struct KeyEvidence(HashMap<(Voter, Voter), bool>);

impl KeyEvidence {
    /// Notes that two runs cast the same vote.
    pub fn add(&mut self, one: Voter, other: Voter, has_equal_signature: bool) {
        *self.0.entry((one.min(other), one.max(other))).or_default() |= has_equal_signature;
    }

    /// Returns true only with evidence that the voters differ, so that a doubt never hides a conflict.
    pub fn are_different(&self, one: Voter, other: Voter) -> bool {
        match (one, other) {
            (Voter::Identity(one), Voter::Identity(other)) => one != other,
            (Voter::Run { .. }, Voter::Run { .. }) => {
                one != other && self.0.get(&(one.min(other), one.max(other))) == Some(&false)
            }
            _ => false,
        }
    }
}
