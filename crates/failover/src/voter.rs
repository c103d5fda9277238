//! The one interface of a voter. The role driver and the voting driver send the same inputs under Alpenglow and under
//! Tower BFT, and the wiring decides once which voter reads them.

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
    /// Says whether the store has recorded the votes of a request.
    Answered { id: VoteRequestId, recorded: bool },
    /// Holds the vote history that the Alpenglow voter has asked the store for.
    HistoryOpened { term: Term, recorded: StoredHistory },
    /// Holds our own Alpenglow votes after they were sent. Only then may the voter's pool count them.
    Signed(SignedVotes),
}

/// Describes a new term to the voter.
pub struct Takeover {
    pub term: Term,
    pub identity: Pubkey,
    /// If the store has no history, earlier owners may have voted up to this slot. `None` means that nobody can have.
    pub outlives: Option<Slot>,
    /// The tower to continue. It is empty under Alpenglow, where the voter reads its history after the claim.
    pub tower: AdoptedTower,
}
