//! The events of the simulation as a whole, and those of a single node.

use {
    super::Time,
    crate::{
        alpenglow,
        messages::{ConsensusMessage, ProducerInput, RoleInput, TowerInput},
        unattended::Action,
        voting::FiberInput,
    },
    std::cmp::Ordering,
    tandem_failover::VoterInput,
    tandem_fence::kv::{KvError, Txn, TxnReply, WatchEvent},
    tandem_types::{BlockKey, InstanceId, Slot, Term},
    tandem_vote::TowerState,
};

pub enum Event {
    /// An event for one process of a node, which is dropped if that process has exited.
    Node {
        node: usize,
        process: u64,
        what: NodeEvent,
    },
    /// A request reaches the store, though its sender may have given up or died.
    Arrives {
        node: usize,
        process: u64,
        call: u64,
        /// The id of the only etcd cluster that may apply the request, if it is restricted.
        store: Option<u64>,
        txn: Box<Txn>,
    },
    /// An event for one of the other validators of an Alpenglow cluster.
    Peer {
        other: usize,
        news: alpenglow::PeerEvent,
    },
    Slot(Slot),
    VoteAtCluster(BlockKey, Box<TowerState>, InstanceId),
    /// Gossip delivers an earlier vote of our identity to whichever process now runs on the node.
    Hears {
        node: usize,
        block: BlockKey,
    },
    Boot {
        node: usize,
    },
    Continue {
        node: usize,
    },
    EtcdLink {
        node: usize,
    },
    ClusterLink {
        node: usize,
    },
    GossipLink,
    Space,
    Calm,
    Chaos,
    Operator,
    Backup,
    Twin,
    LoseAll,
    Lease,
    Heal,
    Monitor,
    Act(Action),
    Maintain(crate::maintenance::Job),
}

pub enum NodeEvent {
    Role(RoleInput),
    Vote(TowerInput),
    /// An Alpenglow vote or certificate arrives from the cluster.
    Heard(ConsensusMessage),
    Voter(VoterInput),
    Producer(ProducerInput),
    Voting(FiberInput),
    Answer {
        call: u64,
        answer: Result<TxnReply, KvError>,
    },
    Go {
        call: u64,
    },
    Look,
    RoleTimer,
    VoteTimer,
    Watch(WatchEvent),
    Block(usize),
    /// A block arrives that the node has requested through repair.
    Fetched(usize),
    SetIdentity {
        contested: bool,
        require_tower: bool,
    },
    Shutdown,
    LeadTimer,
    LeadSet {
        slot: Slot,
        set: u32,
    },
    /// A check that the node has stepped down from this term. It has the reason, and the time when the node learned it.
    OverBy(Term, &'static str, Time),
    /// A check that the node has stepped down if the store still lacks another process's vote for this slot.
    Behind(Term, Slot),
}

/// A scheduled event, with its time and a sequence number that breaks ties.
pub(super) struct QueuedEvent {
    pub at: Time,
    pub order: u64,
    /// Is boxed because events are large, and the heap moves its entries often.
    pub event: Box<Event>,
}

impl PartialEq for QueuedEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for QueuedEvent {}
impl PartialOrd for QueuedEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for QueuedEvent {
    /// Orders in reverse, so that the max-heap yields the earliest event first, and ties in order of insertion.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}
