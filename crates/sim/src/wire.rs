//! What passes between the stages of one node in the world: the node's `topology.rs`, with blocks that are numbers.

use {
    crate::chain::OTHERS,
    std::sync::Arc,
    tandem_bls::{Certified, Vote},
    tandem_failover::orders::{FailoverInput, Prepared},
    tandem_identity::Permit,
    tandem_role::event::Event,
    tandem_tower_storage::{Claim, LeaderSlotClaim},
    tandem_types::{BlockKey, InstanceId, Pubkey, Slot},
    tandem_votor::Block,
};

pub enum RoleInput {
    Event(Event),
    Claimed(Box<Claim>),
    Prepared(Prepared),
    ProducerHalted,
    Failover(FailoverInput),
}

pub enum TowerInput {
    Frozen(usize),
    /// A vote of our identity comes by, cast by this process or another.
    Seen {
        block: BlockKey,
        by: InstanceId,
    },
    /// The others' newest votes, by voter.
    Others([Slot; OTHERS]),
    /// Somebody has proof of two blocks for this slot.
    Duplicate(Slot),
}

/// What voters send each other, without the signatures.
#[derive(Clone)]
pub enum Heard {
    /// Number 0 is our own voter.
    Vote {
        voter: usize,
        vote: Vote,
    },
    Certificate {
        proves: Certified,
        signers: Arc<[u8]>,
    },
}

pub enum ProducerInput {
    Claimed(LeaderSlotClaim),
    Refused(Slot),
    Reset {
        block: usize,
        propagated: bool,
    },
    Allow {
        identity: Pubkey,
        permit: Permit,
        after: Option<Slot>,
    },
    Halt {
        abandon: bool,
    },
    /// Under Alpenglow, in place of `Reset`.
    ParentReady {
        first: Slot,
        parent: Block,
    },
}
