//! Every link between stages: what goes over it, how much it holds, who writes to it, and what a writer does when it is full.
//!
//! What may be lost is dropped and counted (packets and hints: the network or the next look makes up for it). Orders wait for room. Answers
//! never wait, and have room of their own: whoever asked may be waiting for the one who answers. `cargo xtask tidy` reads the tables below and
//! fails when stages that wait for room could wait for each other in a circle.
//!
//! `GET /metrics` shows for each link what waits in it, how often a sender had to wait for room, and what was dropped.

mod inputs;

pub use inputs::{
    ChainInput, Destination, Disagreed, EarningsMessage, Forward, GossipCommand, ProducerInput, RelayedMessage,
    RepairInput, ReplayInput, RoleInput, ShredInput, SnapshotOrder, Supplied, VerifiedBatch, VerifiedTransaction,
    VotorInput,
};

use {
    crate::{
        release::ReleaseRecorder,
        stages::stream::{StreamEvent, StreamTap},
    },
    std::sync::Arc,
    tandem_bank::Bank,
    tandem_env::{Doorbell, Drops, Owes, Rx, Tx, Waits, link},
    tandem_failover::{Consensus, StoreRequest, VoterInput, orders::PromiseInput},
    tandem_net::{Packet, PeerDatagram},
    tandem_rpc::Submission,
    tandem_views::{Views, metrics::LinkState},
};

/// The bells of the stages, each rung by every link into it.
#[derive(Default)]
pub struct Bells {
    pub gossip: Doorbell,
    pub shreds: Doorbell,
    pub repair: Doorbell,
    pub replay: Doorbell,
    pub roots: Doorbell,
    /// Under Alpenglow the follow stage's.
    pub vote: Doorbell,
    /// Is the bell of whichever stage votes. See [`Bells::new`].
    pub voter: Doorbell,
    pub promise: Doorbell,
    pub store: Doorbell,
    pub role: Doorbell,
    pub producer: Doorbell,
    pub tpu: Doorbell,
    pub ballots: Doorbell,
    pub courier: Doorbell,
    pub forwarding: Doorbell,
    /// Nothing rings it but the node's end.
    pub accounts: Doorbell,
    /// This stage polls for blocks to write. The durable point rings when it waits for one of them.
    pub history: Doorbell,
    pub snapshots: Doorbell,
    /// No link leads to this stage. Its client rings, and so does a change of ownership or of the settings.
    pub block_engine: Doorbell,
    /// This stage polls for the blocks of this machine.
    pub earnings: Doorbell,
    pub stream: Doorbell,
}

impl Bells {
    /// Creates the bells, with the link `voter` leading to the stage that votes under this consensus.
    pub fn new(consensus: Consensus) -> Self {
        let bells = Self::default();
        let voter = match consensus {
            Consensus::Alpenglow => bells.ballots.clone(),
            Consensus::TowerBft => bells.vote.clone(),
        };
        Self { voter, ..bells }
    }
}

macro_rules! links {
    ($($(#[$doc:meta])* $name:ident: $item:ty, $capacity:expr, $label:literal => $reader:ident;)*) => {
        /// The writing ends, whole, for the wiring.
        #[derive(Clone)]
        pub struct Writers { $($(#[$doc])* pub $name: Tx<$item>,)* }

        impl Writers {
            /// How each link stands now.
            pub fn links(&self) -> Vec<LinkState> {
                vec![$(LinkState {
                    name: self.$name.name(),
                    waiting: self.$name.waiting(),
                    waited: self.$name.waited(),
                    dropped: self.$name.dropped(),
                },)*]
            }
        }

        /// The reading ends, each moved into its one reader.
        pub struct Readers { $($(#[$doc])* pub $name: Rx<$item>,)* }

        pub fn build(bells: &Bells) -> (Writers, Readers) {
            $(let $name = link::<$item>($label, $capacity, &bells.$reader);)*
            (Writers { $($name: $name.0,)* }, Readers { $($name: $name.1,)* })
        }
    };
}

macro_rules! outs {
    ($($stage:ident writes $ends:ident { $($(#[$doc:meta])* $field:ident: $end:ident<$item:ty> => $link:ident,)* })*) => {
        $(
            /// What this stage may write to.
            pub struct $ends { $($(#[$doc])* pub $field: $end<$item>,)* }

            impl $ends {
                pub fn of(writers: &Writers) -> Self {
                    Self { $($field: outs!(@ $end writers.$link),)* }
                }
            }
        )*
    };
    (@ Drops $link:expr) => { $link.drops() };
    (@ Waits $link:expr) => { $link.waits() };
    (@ Owes $link:expr) => { $link.owes() };
}

// name: item, capacity => who reads it.
// The string in each row is the value of the metric label `link`, which must never change.
links! {
    /// From the network.
    gossip_packets: Packet, 4_096, "gossip_packets" => gossip;
    gossip: GossipCommand, 1_024, "gossip" => gossip;
    /// From the network: turbine.
    tvu_packets: Packet, 8_192, "tvu_packets" => shreds;
    shreds: ShredInput, 8_192, "shreds" => shreds;
    /// From the network: answers to our requests.
    repair_packets: Packet, 4_096, "repair_packets" => repair;
    /// From the network: requests of others.
    serve_repair_packets: Packet, 4_096, "serve_repair_packets" => repair;
    repair: RepairInput, 1_024, "repair" => repair;
    replay: ReplayInput, 16_384, "replay" => replay;
    /// To be written; one at a time.
    roots: Arc<Bank>, 1, "roots" => roots;
    vote: ChainInput, 8_192, "vote" => vote;
    /// Is read by the Votor stage or by the Tower stage. Neither ever waits for room in another link.
    voter: VoterInput, 1_024, "voter" => voter;
    promise: PromiseInput, 256, "promise" => promise;
    /// Holds the one request that is in flight.
    store: StoreRequest, 1, "store" => store;
    producer: ProducerInput, 1_024, "producer" => producer;
    transactions: VerifiedTransaction, 16_384, "transactions" => producer;
    bundles: Supplied, 2_048, "bundles" => producer;
    /// Also from people (admin socket, signals), the store's watch, and the errands to the store: each a thread that nobody waits for.
    role: RoleInput, 1_024, "role" => role;
    /// From the network: QUIC.
    tpu_packets: tandem_net::TpuPacket, 16_384, "tpu_packets" => tpu;
    /// Transactions that arrive over QUIC at the TPU forwards port.
    tpu_forwards_packets: tandem_net::TpuPacket, 16_384, "tpu_forwards_packets" => tpu;
    /// Transactions that the other machine of the pair has accepted.
    relayed_transactions: tandem_net::TpuPacket, 32_768, "relayed_transactions" => tpu;
    forwards: Forward, 16_384, "forwards" => forwarding;
    /// From the network: votes over UDP.
    vote_packets: Packet, 8_192, "vote_packets" => tpu;
    /// From the network: votes and certificates of Alpenglow. Six a slot of each voter.
    ballot_packets: PeerDatagram, 16_384, "ballot_packets" => ballots;
    ballots: VotorInput, 1_024, "ballots" => ballots;
    /// Votes and certificates from the other machine of the pair.
    relayed: RelayedMessage, 16_384, "relayed" => ballots;
    /// From JSON-RPC, which tells the client when it is full.
    courier: Submission, 8_192, "courier" => courier;
    earnings: EarningsMessage, 1_024, "earnings" => earnings;
    /// One more than is being written.
    snapshots: SnapshotOrder, 1, "snapshots" => snapshots;
    /// Events for gRPC subscribers. Nobody may wait for this link.
    stream: StreamEvent, 2_048, "stream" => stream;
}

// stage writes { field: what it does when the link is full <item> => link }
outs! {
    gossip writes GossipOut {
        /// Votes of others.
        votes: Drops<ChainInput> => vote,
        duplicates: Waits<ChainInput> => vote,
        /// Our identity elsewhere is told of again as long as it lives.
        role: Drops<RoleInput> => role,
    }
    shreds writes ShredsOut {
        gossip: Waits<GossipCommand> => gossip,
        vote: Waits<ChainInput> => vote,
        /// What is not taken is kept, and offered again.
        progress: Drops<ReplayInput> => replay,
        /// Our own block was refused.
        producer: Owes<ProducerInput> => producer,
    }
    repair writes RepairOut {
        shreds: Waits<ShredInput> => shreds,
        /// Fetched again as long as it is wanted.
        versions: Drops<ReplayInput> => replay,
        /// Tells Votor of a fetched block. Repair offers the block again if the link is full.
        votor: Drops<VotorInput> => ballots,
    }
    replay writes ReplayOut {
        shreds: Waits<ShredInput> => shreds,
        vote: Waits<ChainInput> => vote,
        /// Asked for again as long as it is missing.
        repair: Drops<RepairInput> => repair,
        /// A twin votes again with the next slot.
        role: Drops<RoleInput> => role,
        ballots: Waits<VotorInput> => ballots,
        certificates: Drops<VotorInput> => ballots,
        /// Each block once.
        producer: Owes<ProducerInput> => producer,
        /// There will be others.
        snapshots: Drops<SnapshotOrder> => snapshots,
        /// The next one when this is answered.
        roots: Owes<Arc<Bank>> => roots,
    }
    roots writes RootsOut {
        replay: Owes<ReplayInput> => replay,
    }
    snapshots writes SnapshotsOut {
        gossip: Waits<GossipCommand> => gossip,
    }
    vote writes VoteOut {
        /// One decision is out at a time.
        promise: Owes<PromiseInput> => promise,
        role: Owes<RoleInput> => role,
        /// At most one for each block that replay has told of.
        producer: Owes<ProducerInput> => producer,
        /// Roots and confirmations of blocks that replay has told of.
        replay: Owes<ReplayInput> => replay,
    }
    promise writes PromiseOut {
        gossip: Waits<GossipCommand> => gossip,
        voter: Waits<VoterInput> => voter,
        role: Owes<RoleInput> => role,
        producer: Owes<ProducerInput> => producer,
        /// The next request is sent when this one is answered.
        store: Owes<StoreRequest> => store,
    }
    store writes StoreOut {
        results: Owes<PromiseInput> => promise,
    }
    producer writes ProducerOut {
        replay: Waits<ReplayInput> => replay,
        shreds: Waits<ShredInput> => shreds,
        promise: Waits<PromiseInput> => promise,
        ballots: Waits<VotorInput> => ballots,
        role: Owes<RoleInput> => role,
        forwards: Drops<Forward> => forwards,
    }
    role writes RoleOut {
        gossip: Waits<GossipCommand> => gossip,
        promise: Waits<PromiseInput> => promise,
        voter: Waits<VoterInput> => voter,
        producer: Waits<ProducerInput> => producer,
    }
    tpu writes TpuOut {
        votes: Drops<ChainInput> => vote,
        transactions: Drops<VerifiedTransaction> => transactions,
        forwards: Drops<Forward> => forwards,
        role: Drops<RoleInput> => role,
    }
    ballots writes VotorOut {
        /// The next one will say more.
        follower: Drops<ChainInput> => vote,
        /// A few for each slot.
        promise: Owes<PromiseInput> => promise,
        role: Owes<RoleInput> => role,
        /// Some for each window, and one for each block of ours.
        producer: Owes<ProducerInput> => producer,
        /// A twin votes again with the next slot.
        twins: Drops<RoleInput> => role,
        /// Asked for again as long as it is missing.
        repair: Drops<RepairInput> => repair,
    }
    relay writes RelayOut {
        messages: Drops<RelayedMessage> => relayed,
        role: Drops<RoleInput> => role,
        shreds: Drops<ShredInput> => shreds,
        transactions: Drops<tandem_net::TpuPacket> => relayed_transactions,
        earnings: Drops<EarningsMessage> => earnings,
    }
    block_engine writes BlockEngineOut {
        transactions: Drops<VerifiedTransaction> => transactions,
        bundles: Drops<Supplied> => bundles,
    }
    tap writes StreamOut {
        /// All stages share this end. A dropped event ends the streams with an error.
        stream: Drops<StreamEvent> => stream,
    }
    courier writes CourierOut {
        transactions: Drops<VerifiedTransaction> => transactions,
    }
}

/// What most stages read besides their links.
#[derive(Clone)]
pub struct Shared {
    pub views: Arc<Views>,
    pub release: Arc<ReleaseRecorder>,
    pub clock: tandem_env::MonotonicClock,
    pub probe: crate::shadow::Probe,
    pub relay: crate::stages::relay::Relay,
    pub stream: StreamTap,
    pub leading: Arc<crate::leading::LeadingState>,
    pub threads: crate::config::Threads,
}
