//! The role driver's I/O: links to the other stages, the banks, gossip, TLS and waiting admin clients.

use {
    super::{
        background_requests::{BackgroundRequests, WatchIdentity},
        chain::{
            OfferedKey, {self},
        },
        handover::Stopwatch,
        tower,
    },
    crate::{
        shared::Shared,
        stage::ExitLatch,
        topology::{GossipCommand, ProducerInput, RoleInput, RoleOut},
    },
    std::{
        collections::BTreeMap,
        sync::{Arc, atomic::Ordering::Relaxed},
    },
    tandem_admin::AdminError,
    tandem_env::{
        BlockingSender,
        exit::{Failure, Status},
        unix_nanos, wall_clock,
    },
    tandem_failover::{
        AutoSetup, BackgroundRequest, RoleCounter, RoleIo, VoterInput,
        inputs::{StoreCommand, VotingInput},
    },
    tandem_fence::tower::{StoredTower, decision::Tower},
    tandem_identity::{Key, Keyring, Permit},
    tandem_monitor::chain::Candidate,
    tandem_net::TpuIdentity,
    tandem_role::{
        ExitStatus,
        event::{RequestId, RoleRefusal, Transition},
    },
    tandem_status::{HandoverReport, StepDownReport},
    tandem_telemetry::Counter,
    tandem_types::{MonoTime, Pubkey, Slot, UnixMillis},
    tandem_vote::AdoptedTower,
    tandem_wire::contact_info::SocketTag,
    tokio::sync::oneshot,
};

pub type Reply = oneshot::Sender<Result<HandoverReport, AdminError>>;

pub struct StageIo {
    pub shared: Shared,
    pub out: RoleOut,
    pub keyring: Arc<Keyring>,
    /// The link on which background requests to etcd return their results.
    pub(super) role_sender: BlockingSender<RoleInput>,
    exit: ExitLatch,
    tls: TpuIdentity,
    pub store_name: String,
    pub(super) watch_identity: WatchIdentity,
    pub(super) background: Option<BackgroundRequests>,
    pub stopwatch: Stopwatch,
    pub replies: BTreeMap<RequestId, Reply>,
    pub exits: Vec<oneshot::Sender<bool>>,
    /// Whether this node was asked to exit while it voted, and the vote store has not recorded its release.
    pub is_release_unrecorded: bool,
    /// The role driver's replies and role changes, queued until it returns so that the status is updated before them.
    pub outputs: Vec<DriverOutput>,
    /// The latest evidence of another process that uses our identity, and when it was seen.
    pub twin: Option<(String, MonoTime)>,
    pub last_handover: Option<HandoverReport>,
    pub last_step_down: Option<StepDownReport>,
}

pub struct Setup {
    pub keyring: Arc<Keyring>,
    pub role_sender: BlockingSender<RoleInput>,
    pub tls: TpuIdentity,
    pub store_name: String,
    pub watch_identity: WatchIdentity,
}

pub enum DriverOutput {
    Transition(Transition),
    Answer(RequestId, Result<tandem_role::event::HandoverReport, RoleRefusal>),
    /// The node must exit. This is queued behind earlier replies, so that clients still receive them.
    End(ExitStatus, String),
}

impl StageIo {
    /// Returns an error if another node already gossips as `name`, because peers would send to only one of the two. The
    /// staked identity is exempt, since the vote store decides which machine uses it.
    pub fn identity_conflict(&self, name: &Pubkey) -> Option<AdminError> {
        let node_state = &self.shared.node_state;
        let candidate = chain::candidate(&self.shared, &self.keyring, None);
        let is_contested = [candidate.vote_account_node, candidate.node_at_tip].contains(&Some(*name));
        // Until the vote account is known, `name` might be the staked identity.
        if candidate.vote_account_node.is_none() || is_contested || *name == **node_state.identity.load() {
            return None;
        }
        // The contact may be this node's own from a moment ago.
        let own = node_state.contact.load().socket(SocketTag::Gossip);
        let elsewhere = node_state.peer(name)?.socket(SocketTag::Gossip).filter(|address| Some(*address) != own)?;
        Some(AdminError {
            status: Status::Refused as u8,
            reason: format!("another node, at {elsewhere}, uses the identity {name}, and would lose its traffic"),
            remedy: Some(
                "give this machine its own unstaked standby identity (solana-keygen new); nothing was changed".into(),
            ),
        })
    }

    /// Creates the role stage's I/O, without starting the background threads.
    pub fn new(shared: Shared, out: RoleOut, exit: ExitLatch, setup: Setup) -> Self {
        let Setup { keyring, role_sender, tls, store_name, watch_identity } = setup;
        Self {
            shared,
            out,
            keyring,
            role_sender,
            exit,
            tls,
            store_name,
            watch_identity,
            background: None,
            stopwatch: Stopwatch::default(),
            replies: BTreeMap::new(),
            exits: Vec::new(),
            is_release_unrecorded: false,
            outputs: Vec::new(),
            twin: None,
            last_handover: None,
            last_step_down: None,
        }
    }

    /// Replies to the clients that requested an exit, and then asks the node to exit.
    pub fn request_end(&mut self, status: ExitStatus, reason: &str) {
        for exit in self.exits.drain(..) {
            // The client may have gone.
            let _ = exit.send(!self.is_release_unrecorded);
        }
        self.exit.request(Failure::new(status, reason));
    }

    /// Announces this node in gossip as `pubkey`, with a fresh start time.
    fn show(&self, pubkey: Pubkey) -> Result<(), Failure> {
        let mut contact = (**self.shared.node_state.contact.load()).clone();
        contact.pubkey = pubkey;
        contact.outset = unix_nanos() / 1_000;
        self.out.gossip.send(GossipCommand::SetIdentity(Box::new(contact)))
    }
}

impl RoleIo for StageIo {
    fn wall_clock(&self) -> UnixMillis {
        wall_clock()
    }

    fn tip(&self) -> Slot {
        self.shared.node_state.chain.load().processed.slot()
    }

    fn candidate(&self, with: Option<&Key>) -> Candidate {
        chain::candidate(&self.shared, &self.keyring, with.map(OfferedKey::Key))
    }

    fn adopted(&self, stored: &StoredTower) -> AdoptedTower {
        let node_state = &self.shared.node_state;
        tower::adopted(stored, &node_state.chain.load().processed, node_state.root.load(Relaxed))
    }

    fn chain_tower(&self) -> Result<(AdoptedTower, Tower), String> {
        let node_state = &self.shared.node_state;
        let bank = node_state.chain.load().processed.clone();
        let hash_of = |slot| chain::hash_of(node_state, &bank, slot);
        tower::from_chain(&bank, node_state.root.load(Relaxed), node_state.vote_account(), hash_of)
    }

    fn watch_identity(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure> {
        self.background = None;
        let shared_store = (self.watch_identity)(identity)?;
        Ok(shared_store.and_then(|shared_store| self.start_background(shared_store)))
    }

    fn store(&mut self, command: StoreCommand) -> Result<(), Failure> {
        self.out.voting.send(VotingInput::Store(command))
    }

    fn request(&mut self, request: BackgroundRequest) -> bool {
        self.background.as_ref().is_some_and(|background| background.offer(request))
    }

    fn send_to_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.out.voter.send(input)
    }

    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure> {
        self.out.producer.send(ProducerInput::Allow { identity, permit, after })
    }

    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure> {
        self.out.producer.send(ProducerInput::Halt { abandon })
    }

    fn set_gossip_identity(&mut self, pubkey: Pubkey) -> Result<(), Failure> {
        let node = self.keyring.node();
        self.tls.set_signer(pubkey, Arc::new(move |message: &[u8]| node.sign_handshake(message).ok()));
        self.shared.node_state.identity.store(Arc::new(pubkey));
        self.show(pubkey)
    }

    fn announce(&mut self) -> Result<(), Failure> {
        self.show(self.keyring.node().pubkey())
    }

    fn phase(&mut self, name: &'static str) {
        self.stopwatch.mark(name);
    }

    fn transition(&mut self, transition: Transition) {
        self.outputs.push(DriverOutput::Transition(transition));
    }

    fn alarm(&mut self, now: MonoTime, reason: String) {
        self.shared.node_state.counters.add(Counter::TwinAlarms, 1);
        self.twin = Some((reason, now));
    }

    fn count(&mut self, counter: RoleCounter) {
        let counter = match counter {
            RoleCounter::AutomaticPromotions => Counter::AutomaticPromotions,
            RoleCounter::Quarantines => Counter::Quarantines,
        };
        self.shared.node_state.counters.add(counter, 1);
    }

    fn answer(&mut self, request: RequestId, outcome: Result<tandem_role::event::HandoverReport, RoleRefusal>) {
        self.outputs.push(DriverOutput::Answer(request, outcome));
    }

    fn end(&mut self, status: ExitStatus, reason: String) {
        self.outputs.push(DriverOutput::End(status, reason));
    }
}
