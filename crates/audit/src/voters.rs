//! Tells the voters of Alpenglow votes apart. A vote does not name its voter, but BLS signatures are deterministic: two
//! signatures of the same vote are equal exactly if the same key made them.

use std::collections::HashMap;

/// The source of a vote.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Voter {
    /// An unknown voter, whose votes are checked for conflicts with those of all voters.
    Any,
    /// The vote is from this identity's vote history file.
    Identity([u8; 32]),
    /// The signer of the votes in one machine's log that were recorded in one vote store during one failover term.
    Run { log: usize, store: u64, term: u64 },
}

/// For each two vote sources that cast the same vote, whether any BLS signatures were equal, which proves one key.
#[derive(Default)]
pub struct KeyEvidence(HashMap<(Voter, Voter), bool>);

impl KeyEvidence {
    /// Records that two vote sources cast the same vote, and whether their BLS signatures were equal.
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
