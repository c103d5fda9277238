//! Reports whether the vote account is admitted to Alpenglow's validator set, without which its votes do not count.

use serde::{Deserialize, Serialize};

/// Reports whether the vote account is admitted under Alpenglow, and whether its votes are rewarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdmissionReport {
    pub epoch: u64,
    /// Whether the vote account is in Alpenglow's validator set for this epoch, so that its votes count.
    pub counts: bool,
    pub stake_lamports: u64,
    /// The number of vote accounts that were admitted to this epoch.
    pub voters: usize,
    /// The first current or future epoch in which the vote account's votes will not count, if one is foreseeable.
    pub uncounted_from: Option<u64>,
    pub reason: Option<String>,
    /// Advice for rejoining Alpenglow's validator set. The sets of this epoch and the next are already fixed.
    pub remedy: Option<String>,
    pub next_failure: Option<TicketFailure>,
    /// A pending change of the vote account's identity (`vote-update-validator`).
    #[serde(default)]
    pub next_identity: Option<NextIdentity>,
    /// The outcomes of our votes in the last 100 slots whose rewards are settled.
    #[serde(default)]
    pub recent: InclusionOutcomes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextIdentity {
    pub identity: String,
    pub from_epoch: u64,
}

/// Counts of our votes by outcome, according to certificates and the finalized chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InclusionOutcomes {
    /// Votes that are in the certificate that decided their slot.
    pub in_certificate: usize,
    /// Votes that missed the deciding certificate, but were still rewarded.
    pub in_reward: usize,
    /// Votes that are in no certificate and earned no reward.
    pub lost: usize,
}

impl InclusionOutcomes {
    /// Returns a line that says in how many of the latest slots our vote counted.
    pub fn summary(&self) -> String {
        let rewarded = self.in_certificate + self.in_reward;
        format!("{rewarded} of {} rewarded ({} in the certificate)", rewarded + self.lost, self.in_certificate)
    }
}

/// Why the vote account would fail Alpenglow's next validator admission (agave 4.4.0, bank.rs: `VATHealthError`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TicketFailure {
    VoteAccountNotFound,
    #[serde(rename = "NoBLSPubkey")]
    NoBlsPubkey,
    /// The account's balance and the required balance, in lamports.
    InsufficientFundsInVoteAccount(u64, u64),
}
