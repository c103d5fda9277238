//! All that can happen, to the world and to one node in it.

use {
    super::Time,
    crate::{
        alpenglow,
        promise::Inbox,
        unattended::Action,
        wire::{Heard, ProducerInput, RoleInput, TowerInput},
    },
    std::cmp::Ordering,
    tandem_failover::VoterInput,
    tandem_fence::kv::{KvError, Txn, TxnReply, WatchEvent},
    tandem_types::{BlockKey, InstanceId, Slot, Term},
    tandem_vote::TowerState,
};

pub enum Event {
    /// Something for one life of one node; void when that life is over.
    Node {
        node: usize,
        life: u64,
        what: What,
    },
    /// A request reaches the store, though its sender may have given up or died.
    Arrives {
        node: usize,
        life: u64,
        call: u64,
        /// The one that it is meant for.
        store: Option<u64>,
        txn: Box<Txn>,
    },
    /// Something for one of the cluster's other voters, under Alpenglow.
    Other {
        other: usize,
        news: alpenglow::News,
    },
    /// The slot begins.
    Slot(Slot),
    VoteAtCluster(BlockKey, Box<TowerState>, InstanceId),
    /// Gossip brings a vote that was cast before, whoever runs there by now.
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

pub enum What {
    Role(RoleInput),
    Vote(TowerInput),
    /// Under Alpenglow: a vote or a certificate of the cluster arrives.
    Heard(Heard),
    Voter(VoterInput),
    Producer(ProducerInput),
    Promise(Inbox),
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
    /// One that was asked for.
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
    /// An oracle's: the node has learned that it must not go on as the owner under this term, how, and when.
    OverBy(Term, &'static str, Time),
    /// An oracle's: somebody else has voted for this slot, which the store does not have.
    Behind(Term, Slot),
}

/// When it happens, and as what number of all that were put in.
pub(super) struct Queued {
    pub at: Time,
    pub order: u64,
    /// Is boxed because events are large, and the heap moves its entries often.
    pub event: Box<Event>,
}

impl PartialEq for Queued {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for Queued {}
impl PartialOrd for Queued {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Queued {
    /// The heap gives the greatest first: the earliest, and of one moment the first that was put in.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}
