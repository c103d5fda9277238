//! The role driver's I/O: links to the other stages, the banks, gossip, TLS and waiting admin clients.

use {
    super::{
        chain::{self, Brought},
        errands::{Errands, Meet},
        handover::Stopwatch,
        tower,
    },
    crate::{
        stage::ExitLatch,
        topology::{GossipCommand, ProducerInput, RoleInput, RoleOut, Shared},
    },
    std::{
        collections::BTreeMap,
        sync::{Arc, atomic::Ordering::Relaxed},
    },
    tandem_admin::{
        AdminError,
        status::{HandoverReport, StepDownReport},
    },
    tandem_env::{
        Waits,
        exit::{Failure, Status},
        unix_nanos, wall_clock,
    },
    tandem_failover::{
        AutoSetup, Errand, RolePort, VoterInput,
        orders::{PromiseInput, StoreCommand},
    },
    tandem_identity::{Permit, Vault},
    tandem_net::TpuIdentity,
    tandem_role::{
        ExitStatus,
        event::{Candidate, Refused, RequestId, Transition},
    },
    tandem_tower_storage::{StoredTower, Tower},
    tandem_types::{Keypair, Pubkey, Slot, Tick, UnixMillis},
    tandem_vote::Adopted,
    tandem_wire::contact_info::SocketTag,
    tokio::sync::oneshot,
};

pub type Reply = oneshot::Sender<Result<HandoverReport, AdminError>>;

pub struct Wires {
    pub shared: Shared,
    pub out: RoleOut,
    pub vault: Arc<Vault>,
    /// The link on which background requests to etcd return their results.
    pub(super) heard: Waits<RoleInput>,
    exit: ExitLatch,
    tls: TpuIdentity,
    pub store_name: String,
    pub(super) meet: Meet,
    pub(super) errands: Option<Errands>,
    pub stopwatch: Stopwatch,
    pub replies: BTreeMap<RequestId, Reply>,
    pub exits: Vec<oneshot::Sender<()>>,
    /// Outputs that are held until the driver returns, so that the status published with them is current.
    pub news: Vec<News>,
    /// The latest evidence of another process that uses our identity, and when it was seen.
    pub twin: Option<(String, Tick)>,
    pub last_handover: Option<HandoverReport>,
    pub last_step_down: Option<StepDownReport>,
}

pub struct Setup {
    pub vault: Arc<Vault>,
    pub heard: Waits<RoleInput>,
    pub tls: TpuIdentity,
    pub store_name: String,
    pub meet: Meet,
}

pub enum News {
    Transition(Transition),
    Answer(RequestId, Result<tandem_role::event::HandoverReport, Refused>),
    /// The node must exit. This is queued behind earlier replies, so that clients still receive them.
    End(ExitStatus, String),
}

impl Wires {
    /// Returns an error if another node gossips under the standby identity `name`, because one of the two would lose
    /// its packets. The staked identity is exempt, since the vote store decides who owns it.
    pub fn lives_elsewhere(&self, name: &Pubkey) -> Option<AdminError> {
        let views = &self.shared.views;
        let candidate = chain::candidate(&self.shared, &self.vault, None);
        let is_contested = [candidate.vote_account_node, candidate.node_at_tip].contains(&Some(*name));
        // Until the vote account is known, `name` might be the staked identity.
        if candidate.vote_account_node.is_none() || is_contested || *name == **views.identity.load() {
            return None;
        }
        // The contact may be this node's own from a moment ago.
        let own = views.contact.load().socket(SocketTag::Gossip);
        let elsewhere = views.peer(name)?.socket(SocketTag::Gossip).filter(|address| Some(*address) != own)?;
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
        let Setup { vault, heard, tls, store_name, meet } = setup;
        Self {
            shared,
            out,
            vault,
            heard,
            exit,
            tls,
            store_name,
            meet,
            errands: None,
            stopwatch: Stopwatch::default(),
            replies: BTreeMap::new(),
            exits: Vec::new(),
            news: Vec::new(),
            twin: None,
            last_handover: None,
            last_step_down: None,
        }
    }

    /// Replies to the clients that requested an exit, and then asks the node to exit.
    pub fn request_end(&mut self, status: ExitStatus, reason: &str) {
        for exit in self.exits.drain(..) {
            // The client may have gone.
            let _ = exit.send(());
        }
        self.exit.request(Failure::new(status, reason));
    }

    /// Announces this node in gossip as `pubkey`, with a fresh start time.
    fn show(&self, pubkey: Pubkey) -> Result<(), Failure> {
        let mut contact = (**self.shared.views.contact.load()).clone();
        contact.pubkey = pubkey;
        contact.outset = unix_nanos() / 1_000;
        self.out.gossip.send(GossipCommand::SetIdentity(Box::new(contact)))
    }
}

impl RolePort for Wires {
    fn wall_clock(&self) -> UnixMillis {
        wall_clock()
    }

    fn tip(&self) -> Slot {
        self.shared.views.chain.load().processed.slot()
    }

    fn candidate(&self, with: Option<&Keypair>) -> Candidate {
        chain::candidate(&self.shared, &self.vault, with.map(Brought::Key))
    }

    fn adopted(&self, stored: &StoredTower) -> Adopted {
        let views = &self.shared.views;
        tower::adopted(stored, &views.chain.load().processed, views.root.load(Relaxed))
    }

    fn chain_tower(&self) -> Result<(Adopted, Tower), String> {
        let views = &self.shared.views;
        let bank = views.chain.load().processed.clone();
        let hash_of = |slot| chain::hash_of(views, &bank, slot);
        tower::from_chain(&bank, views.root.load(Relaxed), views.vote_account, hash_of)
    }

    fn meet(&mut self, identity: Pubkey) -> Result<Option<AutoSetup>, Failure> {
        self.errands = None;
        let met = (self.meet)(identity)?;
        Ok(met.and_then(|met| self.go_on_errands(met)))
    }

    fn store(&mut self, command: StoreCommand) -> Result<(), Failure> {
        self.out.promise.send(PromiseInput::Store(command))
    }

    fn errand(&mut self, errand: Errand) -> bool {
        self.errands.as_ref().is_some_and(|errands| errands.offer(errand))
    }

    fn tell_voter(&mut self, input: VoterInput) -> Result<(), Failure> {
        self.out.voter.send(input)
    }

    fn allow_lead(&mut self, identity: Pubkey, permit: Permit, after: Option<Slot>) -> Result<(), Failure> {
        self.out.producer.send(ProducerInput::Allow { identity, permit, after })
    }

    fn halt_lead(&mut self, abandon: bool) -> Result<(), Failure> {
        self.out.producer.send(ProducerInput::Halt { abandon })
    }

    fn speaks_as(&mut self, pubkey: Pubkey) -> Result<(), Failure> {
        let node = self.vault.node();
        self.tls.set_signer(pubkey, Arc::new(move |message: &[u8]| node.sign_handshake(message).ok()));
        self.shared.views.identity.store(Arc::new(pubkey));
        self.show(pubkey)
    }

    fn announce(&mut self) -> Result<(), Failure> {
        self.show(self.vault.node().pubkey())
    }

    fn phase(&mut self, name: &'static str) {
        self.stopwatch.mark(name);
    }

    fn transition(&mut self, transition: Transition) {
        self.news.push(News::Transition(transition));
    }

    fn alarm(&mut self, now: Tick, reason: String) {
        self.shared.views.counters.add("twin_alarms", 1);
        self.twin = Some((reason, now));
    }

    fn count(&mut self, what: &'static str) {
        self.shared.views.counters.add(what, 1);
    }

    fn answer(&mut self, request: RequestId, outcome: Result<tandem_role::event::HandoverReport, Refused>) {
        self.news.push(News::Answer(request, outcome));
    }

    fn end(&mut self, status: ExitStatus, reason: String) {
        self.news.push(News::End(status, reason));
    }
}
