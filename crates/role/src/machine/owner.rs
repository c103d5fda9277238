//! An owner that signs: what it keeps in mind.

use {
    super::Machine,
    crate::event::RequestId,
    tandem_fence::records::OwnerRecord,
    tandem_types::{Pubkey, Slot, Term, Tick},
};

/// An owner that signs.
#[derive(Debug)]
pub(super) struct Active {
    pub term: Term,
    pub identity: Pubkey,
    pub last_vote: Option<Slot>,
    /// What the tower ended with when we became active, or what it may lack and was outlived: votes up to here are those of owners before us.
    pub claimed_vote: Option<Slot>,
    /// Somebody seems to use our identity: once the store confirms that it is ours, tell gossip so.
    pub reannounce: bool,
    /// Either somebody took the identity, and the store will say so; or we must not go on under its word.
    pub doubt: Option<Doubt>,
    /// When an alarm was last given.
    pub alarmed: Option<Tick>,
    /// Decisions in a row of which no vote came.
    pub unreleased: u32,
    /// An operator who wants what this node is already, as far as it knows.
    pub asked: Option<RequestId>,
}

/// What an owner asks the store about.
#[derive(Debug)]
pub(super) enum Doubt {
    /// The voter cannot use its tower.
    Tower(String),
    /// Somebody else has voted for this slot.
    Twin { slot: Slot, voter_stopped: bool },
}

impl Machine {
    pub(super) fn is_me(&self, owner: &OwnerRecord) -> bool {
        owner.instance == self.instance
    }

    /// The same host too: a ledger folder that was copied to another machine names runs of the one it came from.
    pub(super) fn is_dead_run_of_ours(&self, owner: &OwnerRecord) -> bool {
        owner.host == self.config.host && self.dead_runs.contains(&owner.instance)
    }
}
