//! Defines the inputs that the Alpenglow voter and the Tower BFT voter share. A node runs only one of the two.

use {
    tandem_identity::SignedVotes,
    tandem_tower_storage::StoredHistory,
    tandem_types::{Pubkey, Slot, Term},
    tandem_vote::AdoptedTower,
};

/// The consensus protocol that the cluster runs. It does not change while a node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consensus {
    Alpenglow,
    TowerBft,
}

/// Identifies a voter's request to record votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoteRequestId(pub u64);

/// An input for the voter.
pub enum VoterInput {
    /// This machine has claimed the identity. The voter loads its vote history and answers `RoleDriver::prepared`.
    Prepare(Box<Takeover>),
    /// The voter may vote from now on, bound by the history that it has loaded.
    Activate,
    /// The voter decides nothing more until the next `Activate`.
    StandDown,
    /// The answer to a vote request, which says whether the vote store has recorded its votes.
    Answered { id: VoteRequestId, recorded: bool },
    /// The vote history that the Alpenglow voter has requested from the vote store.
    HistoryOpened { term: Term, recorded: StoredHistory },
    /// Our own Alpenglow votes after they were sent. Only then may the consensus pool count them.
    Signed(SignedVotes),
}

/// The data that the voter needs when this machine takes the identity over.
pub struct Takeover {
    pub term: Term,
    pub identity: Pubkey,
    /// The slot up to which the identity may have voted if the vote store has no history, or `None` if it cannot have.
    pub outlives: Option<Slot>,
    /// The tower to continue. It is empty under Alpenglow, where the voter reads the vote history itself.
    pub tower: AdoptedTower,
}
