//! The messages between a simulated node's stages. They mirror the real node's `topology.rs`, but name blocks by index.

use {
    crate::chain::OTHERS,
    std::sync::Arc,
    tandem_bls::{CertificateType, Vote},
    tandem_failover::{
        BackgroundRequest, StoreRequest,
        inputs::{FailoverInput, PreparedHistory, VotingInput},
    },
    tandem_fence::proofs::LeaderSlotClaim,
    tandem_identity::Permit,
    tandem_role::event::Event,
    tandem_tower_storage::Claim,
    tandem_types::{BlockKey, InstanceId, Pubkey, Slot},
    tandem_votor::Block,
};

pub enum RoleInput {
    Event(Event),
    Claimed(Box<Claim>),
    Prepared(PreparedHistory),
    ProducerHalted,
    Failover(FailoverInput),
}

pub enum TowerInput {
    Frozen(usize),
    /// Gossip has delivered a vote of our identity, which this process or another has cast.
    Seen {
        block: BlockKey,
        by: InstanceId,
    },
    /// The last voted slot of each of the other validators.
    Others([Slot; OTHERS]),
    /// A duplicate-block proof for this slot has arrived.
    Duplicate(Slot),
}

/// An Alpenglow vote or certificate, without its signature.
#[derive(Clone)]
pub enum ConsensusMessage {
    /// A vote of the validator with the rank `voter`. Ours has rank 0.
    Vote {
        voter: usize,
        vote: Vote,
    },
    Certificate {
        proves: CertificateType,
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
    /// Alpenglow's ParentReady event: the leader window that starts at slot `first` may be built on this parent.
    ParentReady {
        first: Slot,
        parent: Block,
    },
}

/// An input for one of a node's fibers.
pub enum FiberInput {
    Order(VotingInput),
    /// A background request to the vote store, with the validator identity that it concerns.
    BackgroundRequest(Box<BackgroundRequest>, Pubkey),
    Request(Box<StoreRequest>),
}

impl FiberInput {
    /// Returns the index of the node's fiber that handles this input.
    pub fn lane(&self) -> usize {
        match self {
            Self::Order(_) => VOTING,
            Self::BackgroundRequest(request, _) => lane_of(request),
            Self::Request(_) => RECORDS,
        }
    }
}

/// Returns the index of the node's fiber that performs this background request to the vote store.
pub fn lane_of(request: &BackgroundRequest) -> usize {
    match request {
        BackgroundRequest::Heartbeat { sign, .. } => HEARTBEATS[sign.beat as usize % HEARTBEATS.len()],
        _other => BACKGROUND,
    }
}

/// The index of the vote store worker among a node's fibers.
pub const RECORDS: usize = 0;
pub const BACKGROUND: usize = 1;
pub const VOTING: usize = 2;
/// The indexes of a node's two fibers that write heartbeats to etcd. With two, writes can overlap as in a real node.
pub const HEARTBEATS: [usize; 2] = [3, 4];
