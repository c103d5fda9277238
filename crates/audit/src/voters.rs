//! Tells the voters of Alpenglow votes apart. A vote does not name its voter, but BLS signatures are deterministic: two
//! signatures of the same vote are equal exactly if the same key made them.

use std::collections::HashMap;

/// The information that the auditor has about who cast an Alpenglow vote.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Voter {
    /// An unknown voter, whose votes are checked for conflicts with those of all voters.
    Any,
    /// The vote is from this identity's vote history file.
    Identity([u8; 32]),
    /// The signer of the votes that one machine logged during one claim of the identity (`term`) in one vote store.
    Run { log: usize, store: u64, term: u64 },
}

/// Which pairs of `Voter`s share a BLS key, as shown by whether their signatures of an identical vote were equal.
#[derive(Default)]
pub struct KeyEvidence(HashMap<(Voter, Voter), bool>);

impl KeyEvidence {
    /// Records whether two voters' signatures of an identical vote were equal, which means that they share a BLS key.
    pub fn add(&mut self, one: Voter, other: Voter, has_equal_signature: bool) {
        *self.0.entry((one.min(other), one.max(other))).or_default() |= has_equal_signature;
    }

    /// Returns whether two voters are provably different validators. If unsure, it is false, so no conflict is missed.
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
