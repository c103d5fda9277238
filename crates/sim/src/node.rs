//! One machine, and one life of its process: the shells and machines of a running node; what they say to each other goes through the world.

use {
    crate::{
        chain::{self, Chain},
        fiber::Fiber,
        lead::Producing,
        promise::{self, Inbox, Memory},
        sight::Sight,
        world::Time,
    },
    std::{
        collections::{BTreeSet, HashSet, VecDeque},
        sync::{Arc, LazyLock},
        time::Duration,
    },
    tandem_bls::Vote,
    tandem_failover::{AutoSetup, Consensus, LeadShell, RoleShell, TowerShell, VotorShell},
    tandem_fence::records::Preference,
    tandem_follow::certified::Follower,
    tandem_identity::Vault,
    tandem_producer::{Leader, tower::WindowConfig},
    tandem_role::{Config, Machine, OnRestart, auto::AutoConfig, event::RequestId},
    tandem_types::{Block, InstanceId, Keypair, Pubkey, Signer, Slot, Tick, UnixMillis},
    tandem_vote::Now,
};

/// What a machine is configured as, whatever becomes of its processes.
#[derive(Clone, Debug)]
pub struct Spec {
    pub config: Config,
    pub preference: Preference,
    /// Started with the identity, or told which one it stands by for.
    pub knows_identity: bool,
    pub auto: Option<AutoConfig>,
    /// Is false for a machine that writes its owner record as 0.2.0 does, and so is asked to release the identity.
    pub has_machine_id: bool,
    /// How much faster than true time its monotonic clock runs.
    pub clock_ppm: i64,
}

/// What outlives a process.
pub struct Host {
    pub spec: Spec,
    pub consensus: Consensus,
    pub life: Option<Life>,
    pub lives: u64,
    /// Of each life, the first first.
    pub instances: Vec<InstanceId>,
    pub blocks: BTreeSet<usize>,
    pub ledger_root: usize,
    /// What it has seen of the store.
    pub memory: Memory,
    /// `--authorized-voter`: somebody has thought of the vote account's next voter, and of its next identity.
    pub has_voter: bool,
    /// It was told that the store cannot be believed, and no person has said otherwise since.
    pub doubts: bool,
    pub wall_skew_ms: i64,
    /// Stopped (SIGSTOP) until then; what arrives meanwhile waits.
    pub stopped_until: Option<Time>,
    pub stopped_at: Time,
    pub woke_at: Time,
    pub deferred: Vec<crate::world::Event>,
    /// Links: to etcd, to the cluster.
    pub etcd_cut: Option<Cut>,
    pub cluster_cut: bool,
    pub membership: crate::maintenance::Membership,
}

impl Spec {
    /// What the role shell needs to watch over a store that machines share.
    pub fn auto_setup(&self) -> AutoSetup {
        AutoSetup { host: self.config.host.clone(), version: "sim".into(), config: self.auto.clone() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    Refused,
    RequestsDropped,
    RepliesDropped,
}

/// What in a running node has a thread of its own, and blocks there while it waits for the store.
pub struct Lane {
    pub fiber: Option<Fiber>,
    pub state: FiberState,
    pub inbox: VecDeque<Inbox>,
}

/// The lanes of the store worker, of the errands that nothing is decided by, and of the promise shell.
pub const RECORDS: usize = 0;
pub const ERRANDS: usize = 1;
pub const PROMISES: usize = 2;
/// Heartbeats take turns in these lanes, so that they overlap as in a node.
pub const BEATS: [usize; 2] = [3, 4];

impl Lane {
    fn new(fiber: Fiber) -> Self {
        Self { fiber: Some(fiber), state: FiberState::Waiting(0), inbox: VecDeque::new() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FiberState {
    Idle,
    /// Waits for the answer, or the moment, with this number.
    Waiting(u64),
    Dead,
}

pub struct Life {
    pub instance: InstanceId,
    pub boot: Time,
    pub clock_ppm: i64,
    pub vault: Arc<Vault>,
    pub sight: Sight,
    pub role: RoleShell,
    pub vote: TowerShell,
    /// Under Alpenglow, in place of the one before.
    pub votes: Option<VotorShell>,
    /// Under Alpenglow; the vote shell has its own.
    pub follower: Option<Follower>,
    /// When a block has come last.
    pub heard_at: Time,
    /// Since when others could be asked for more without a break, and nothing came.
    pub asks_since: Option<Time>,
    /// What our voter has said under Alpenglow, as far as this process has said it or heard of it.
    pub own_votes: HashSet<Vote>,
    pub lanes: [Lane; 5],
    /// Whose store is watched, and told that this machine is there.
    pub met: Option<Pubkey>,
    /// Requests of operators that were not answered yet.
    pub requests: BTreeSet<RequestId>,
    pub lead: LeadShell,
    /// The block that the next one of ours is built on.
    pub lead_parent: Option<usize>,
    pub producing: Option<Producing>,
    /// Every `ParentReady` that the lead shell was given: the window's first slot, and the parent.
    pub ready_parents: BTreeSet<(Slot, Block)>,
    pub timers: [Option<Time>; 3],
    /// The newest confirmed slot that the role shell was told of, and the last vote that had landed by then.
    pub sampled: (Slot, Option<Slot>),
    // What the oracles hold against it.
    pub seen: Seen,
}

/// The newest this process has seen of the identity (I6), from whatever source.
#[derive(Clone, Copy, Default, Debug)]
pub struct Seen {
    pub vote: Option<Slot>,
    /// As of when the last claim was sent.
    pub vote_at_claim: Option<Slot>,
    /// Where the chain was then.
    pub tip_at_claim: Slot,
    /// And when the claim was answered: who votes for later slots is no owner of before.
    pub tip_at_answer: Slot,
    /// The last slot that is closed, or has votes, in the record that the newest claim has opened.
    pub opened: Option<Slot>,
    pub source: Option<tandem_role::event::TowerSource>,
    pub free_from: Slot,
    /// Since when it has owned the identity without signing, though nothing makes it wait for safety's sake.
    pub idle_since: Option<Time>,
    /// Since when it has stood by with a store that it does not believe, and said nothing of it.
    pub silent_since: Option<Time>,
    /// The term under which its root named another identity.
    pub misnamed: Option<tandem_types::Term>,
    /// The newest vote that the store has shown to this machine, as far as its disk and this process know.
    pub in_store: Option<Slot>,
    /// The same before the newest answer, which may be the one that makes the machine doubt the store.
    pub in_store_before: Option<Slot>,
    /// Of the wish that is answered next: a claim was sent.
    pub claim_out: bool,
    /// Votes in a row that could not be signed.
    pub unsigned: u32,
    /// A request of an operator who insists on a tower.
    pub insists: Option<RequestId>,
    pub store: Option<(u64, u64)>,
    /// The store worker's latest transaction has no write.
    pub is_reading: bool,
    pub went_back: bool,
    pub claimed: Option<tandem_types::Term>,
    pub prepared: bool,
}

// Made once: to find a public key takes longer than most of what happens here.
static IDENTITY: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([77; 32]));
static HEIR: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([78; 32]));
static VOTER: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([88; 32]));

pub fn identity_key() -> Keypair {
    IDENTITY.insecure_clone()
}

pub fn identity() -> Pubkey {
    IDENTITY.pubkey()
}

/// Of the identity that the vote account may be given to.
pub fn heir_key() -> Keypair {
    HEIR.insecure_clone()
}

/// That identity.
pub fn heir() -> Pubkey {
    HEIR.pubkey()
}

/// Signs votes in place of the identity, from some epoch on.
pub fn voter_key() -> Keypair {
    VOTER.insecure_clone()
}

/// The public one.
pub fn voter() -> Pubkey {
    VOTER.pubkey()
}

pub fn standby_key(node: usize) -> Keypair {
    Keypair::new_from_array([10 + node as u8; 32])
}

impl Life {
    /// `identity`: whose key and name the node is started with, if it is told.
    pub fn boot(node: usize, host: &Host, chain: &Chain, now: Time, salt: u64, identity: &Keypair) -> Self {
        let Host { spec, memory, ledger_root: root, .. } = host;
        let root = *root;
        let name = identity.pubkey();
        let mut instance = [0; 16];
        instance[..8].copy_from_slice(&salt.to_le_bytes());
        instance[8] = node as u8;
        let instance = InstanceId(instance);
        let vault = Arc::new(Vault::with_blank_votes(standby_key(node)));
        if spec.knows_identity {
            vault.hold_identity(identity.insecure_clone());
        }
        vault.add_voter(identity_key());
        if host.has_voter {
            vault.add_voter(voter_key());
            vault.add_voter(heir_key());
        }
        let known = spec.knows_identity.then_some(name);
        let machine = Machine::new(spec.config.clone(), instance, known, vault.standby());
        // The other machines lose their id and the list of their runs at each start.
        let knows_runs = spec.config.on_restart == OnRestart::Resume;
        let machine_id = if knows_runs { node.to_string() } else { instance.to_string() };
        let dead_runs = if knows_runs { host.instances.clone() } else { Vec::new() };
        let machine = machine.on_machine(spec.has_machine_id.then_some(machine_id), dead_runs);
        let config = tandem_vote::Config { vote_account: chain::vote_account(), identity: name };
        let block = chain.frozen(root);
        let key = block.key;
        let setup = promise::Setup {
            vault: vault.clone(),
            identity: known,
            vote_account: chain::vote_account(),
            instance,
            host: spec.config.host.clone(),
            preference: spec.preference,
            require_tower: spec.config.require_tower,
            memory: memory.clone(),
        };
        let (shell_vault, account) = (vault.clone(), chain.account);
        Self {
            instance,
            boot: now,
            clock_ppm: spec.clock_ppm,
            sight: Sight::new(vault.clone(), root, key),
            role: RoleShell::new(vault.clone(), machine, host.consensus, known.map(|_| host.spec.auto_setup())),
            lead: LeadShell::new(vault.block_keys(), Leader::tower(WINDOW)),
            vote: TowerShell::new(config, block, Some(chain::vote_account())),
            votes: None,
            follower: None,
            heard_at: now,
            asks_since: None,
            own_votes: HashSet::new(),
            vault,
            lanes: [
                Lane::new(Fiber::spawn(move || promise::run_worker(setup))),
                Lane::new(Fiber::spawn(move || promise::run_errands(instance))),
                Lane::new(Fiber::spawn(move || promise::run_shell(shell_vault, account))),
                Lane::new(Fiber::spawn(move || promise::run_errands(instance))),
                Lane::new(Fiber::spawn(move || promise::run_errands(instance))),
            ],
            requests: BTreeSet::new(),
            met: known,
            lead_parent: None,
            producing: None,
            ready_parents: BTreeSet::new(),
            timers: [None; 3],
            sampled: (key.slot, None),
            seen: Seen { in_store: memory.newest_vote(), ..Seen::default() },
        }
    }

    pub fn tick(&self, now: Time) -> Tick {
        Tick(now.saturating_sub(self.boot) * (1_000_000 + self.clock_ppm) as u64 / 1_000_000)
    }

    /// The true time of a moment of this process's clock.
    pub fn time_of(&self, tick: Tick) -> Time {
        let age = i128::from(tick.0) * 1_000_000 / i128::from(1_000_000 + self.clock_ppm);
        self.boot + age as u64 + 1
    }

    pub fn now(&self, now: Time, wall_skew_ms: i64) -> Now {
        Now { tick: self.tick(now), wall: wall(now, wall_skew_ms) }
    }

    /// Whether a timer has run off; one that was set anew meanwhile has not.
    pub fn takes_timer(&mut self, timer: usize, now: Time) -> bool {
        self.timers[timer].take_if(|armed| *armed <= now).is_some()
    }

    pub fn saw_vote(&mut self, slot: Option<Slot>) {
        self.seen.vote = self.seen.vote.max(slot);
    }
}

pub fn wall(now: Time, skew_ms: i64) -> UnixMillis {
    UnixMillis((1_700_000_000_000 + (now / 1_000_000) as i64 + skew_ms) as u64)
}

pub fn pace(now: Tick) -> Duration {
    Duration::from_nanos(now.0)
}

/// Without a new root for so long, a node does not call itself caught up (`joining.rs` in `crates/role`).
pub const ROOT_STALE: Time = 15_000_000_000;
/// As the node's (`stages/producer.rs` in `crates/node`).
const WINDOW: WindowConfig = WindowConfig { claim_lead: Duration::from_millis(150) };
