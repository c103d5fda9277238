//! What the stages publish for everybody: immutable values, replaced whole by their one writer.

use {
    crate::{
        counters::Counters, figures::Figures, own_tower_votes::OwnTowerVotes, own_votes::OwnVotes, vote_news::VoteNews,
    },
    arc_swap::{ArcSwap, ArcSwapOption},
    std::sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    tandem_admin::status::{AwaitedStake, NodeStatus, StandingReport},
    tandem_bank::Bank,
    tandem_bls::Vote,
    tandem_chain::{Arrived, ChainEvent, ChainView, History},
    tandem_env::Pulse,
    tandem_epoch::PubkeyMap,
    tandem_identity::Speaker,
    tandem_ledger::LedgerReader,
    tandem_role::reach::Reach,
    tandem_telemetry::VotePath,
    tandem_types::{BlockKey, Hash, Pubkey, Slot, Tick},
    tandem_wire::contact_info::ContactInfo,
    tokio::sync::broadcast,
};

pub struct Views {
    /// Written by the vote stage.
    pub chain: Arc<ArcSwap<ChainView>>,
    /// Our root and the heaviest tip, by slot; written by the vote stage.
    pub root: AtomicU64,
    /// How far the cluster is: what voters with a third of the stake have reached. Written by whoever sees votes.
    pub cluster_tip: AtomicU64,
    /// The same without our own vote account.
    pub others_tip: AtomicU64,
    pub reach: Mutex<Reach>,
    /// Newest vote of our vote account that came from elsewhere: in gossip, on the vote port, in a certificate. Written by whoever sees one.
    pub own_vote_seen: AtomicU64,
    /// Votes this process released; written by the promise stage.
    pub own_tower_votes: OwnTowerVotes,
    /// The same under Alpenglow.
    pub own_votes: OwnVotes,
    /// Others with a third of the stake have heard what this node asks for; written by the repair stage.
    pub others_asked: AtomicBool,
    /// A true certificate of Alpenglow has come; written by the Votor stage.
    pub has_certificate: AtomicBool,
    /// The other nodes; written by the gossip stage.
    pub peers: ArcSwap<PubkeyMap<ContactInfo>>,
    /// In a restart of the cluster, as long as too little is there.
    pub awaited_stake: ArcSwapOption<AwaitedStake>,
    /// Ourselves as we announce it; written by the gossip stage.
    pub contact: Arc<ArcSwap<ContactInfo>>,
    /// The node identity in use; written by the role stage.
    pub identity: Arc<ArcSwap<Pubkey>>,
    /// Written by the role stage.
    pub status: Arc<ArcSwap<NodeStatus>>,
    pub ledger: LedgerReader,
    pub history: Arc<History>,
    /// For subscribers. Each kind has its own: many of one must not push out another.
    pub events: broadcast::Sender<ChainEvent>,
    pub arrivals: broadcast::Sender<Arc<Arrived>>,
    pub votes: VoteNews,
    /// Who this node is to others.
    pub speaker: Speaker,
    pub genesis_hash: Hash,
    pub shred_version: u16,
    pub vote_account: Option<Pubkey>,
    pub counters: Counters,
    /// Set by who orders a snapshot, taken back by the snapshot stage when it has nothing left to write.
    pub is_writing_snapshot: Arc<AtomicBool>,
    /// Beats as long as this process runs.
    pub pulse: Pulse,
    /// Written by the promise stage.
    pub vote_path: VotePath,
    /// Written by many.
    pub figures: Figures,
    /// Whether our votes count, as far ahead as can be told; written by the replay stage, under Alpenglow.
    pub standing: ArcSwapOption<StandingReport>,
    /// The cluster has rules that this version lacks: how the process ends says so.
    pub lacks_rules: AtomicBool,
    /// Is true if the node stops only to start again from a newer snapshot; written by the role stage.
    pub is_restarting: AtomicBool,
}

impl Views {
    /// Votes that were seen on their way, their signatures and authorized voters checked.
    pub fn saw_votes(&self, now: Tick, bank: &Bank, votes: &[(Pubkey, BlockKey)]) {
        let Some(stakes) = bank.epoch_stakes(bank.epoch()).filter(|_| !votes.is_empty()) else { return };
        let mut reach = self.reach.lock().unwrap_or_else(PoisonError::into_inner);
        for (vote_account, block) in votes {
            reach.note(now, *vote_account, block.slot);
        }
        let stake_of = |vote_account: &Pubkey| stakes.vote_account_stake(vote_account);
        let tip = reach.slot(stake_of, stakes.total_stake());
        self.others_tip
            .store(reach.slot_of_others(self.vote_account.as_ref(), stake_of, stakes.total_stake()), Relaxed);
        // Under the lock: what was computed later is written later.
        self.cluster_tip.store(tip, Relaxed);
    }

    /// These vote accounts have cast one of these votes each, all for `slot`: a certificate says so. True: ours is among them, and an owner that is not this
    /// process spoke for it. Nobody sends votes to a node without a stake, so this is how a second machine hears of the first.
    pub fn saw_certified<'a>(&self, slot: Slot, votes: &[Vote], mut signers: impl Iterator<Item = &'a Pubkey>) -> bool {
        let has_ours = signers.any(|signer| Some(*signer) == self.vote_account);
        if has_ours {
            self.figures.fates.certified(slot);
        }
        let is_foreign = has_ours && self.own_votes.is_foreign(slot, |vote| votes.contains(vote));
        if is_foreign {
            self.own_vote_seen.fetch_max(slot, Relaxed);
        }
        is_foreign
    }

    /// What `node` last told of itself; `None` when it was not heard of lately.
    pub fn peer(&self, node: &Pubkey) -> Option<ContactInfo> {
        self.peers.load().get(node).cloned()
    }
}
