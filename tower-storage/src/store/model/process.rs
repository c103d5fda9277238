//! A process of the product as a value. The promise store blocks on its port, so it cannot be stopped in the middle and copied;
//! but it is a function of the answers it gets. Where it stands in the middle of a call is the list of answers so far: run it again
//! with these, and it asks the next question.

use {
    super::super::{PromiseStore, Tenure},
    crate::{
        decision::TowerVoteDecision,
        error::{ClaimError, RecordError, StoreError},
        known::Known,
        pace::Pace,
        store::{Batch, ClaimRequest, LeaderSlotClaim, Limits, Opening, PromisedAt, RecordedBatch},
        testing::{TestSigner, request, vote, vote_account},
        tower::TowerSigner,
    },
    std::{
        collections::HashMap,
        hash::{DefaultHasher, Hash, Hasher},
        sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
        time::Duration,
    },
    tandem_fence::{
        kv::{Kv, KvError, Txn, TxnReply},
        protocol::ClaimOptions,
        records::Nonce,
    },
    tandem_types::{Hash as BankHash, InstanceId, Keypair, Slot, Term, UnixMillis},
};

pub type Answer = Result<TxnReply, KvError>;

/// Every run so far. Most steps of the exploration differ in what the others did, and meet a node that was at the same place before.
#[derive(Default)]
pub struct Runs(Mutex<HashMap<u64, Progress>>);

/// What a process can be told to do: one or several transactions, and what lies between them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Deed {
    /// Looks at the store and claims on the strength of that look, however old it is by then.
    TakeOver,
    /// Takes over by a planned handover, so that the old owner's release completes its audit entry.
    HandOver,
    Vote,
    Lead,
    /// Claims two slots, begins the first, and keeps the claim of the second.
    LeadAndClaimAhead,
    Release,
    /// Gives back the claim that was kept, and releases.
    GiveBackAndRelease,
    /// Reads the store, and seals it whoever owns the identity.
    Seal,
}

/// Who a process is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Who {
    pub node: u8,
    /// How many processes this node had before.
    pub life: u8,
}

/// A process between two deeds.
pub struct Process {
    /// Which identity it speaks under, of those that the vote account has one after the other.
    pub identity: usize,
    // Locked for the sake of `Sync` alone: it is copied, never changed.
    store: Mutex<PromiseStore>,
    /// The claim of a slot that is not begun yet. It may be begun at any time, until it is given back.
    pub unused: Option<LeaderSlotClaim>,
    /// Stands for all that decides what it will do; reasons given to people do not.
    digest: u64,
}

/// A process at one place of a deed.
pub struct Place<'a> {
    pub who: Who,
    /// Before the deed.
    pub process: &'a Process,
    pub deed: Deed,
    /// Where its random numbers begin: no other deed draws them.
    pub nonces: u64,
    pub answers: &'a [Arc<Answer>],
}

/// How far a deed came with the answers there were.
#[derive(Clone)]
pub enum Progress {
    Asks(Arc<Txn>),
    Did(Arc<Process>, Arc<Outcome>),
}

#[derive(PartialEq, Eq, Debug)]
pub enum Outcome {
    Owns(Term),
    PromisedTowerVote {
        slot: Slot,
        at: PromisedAt,
    },
    Leads {
        /// The first and the last of the claimed slots.
        slots: [Slot; 2],
        at: PromisedAt,
    },
    /// The store is sealed, and the exported tower ends with this slot.
    Sealed(Slot),
    /// Refused, fenced, given up, or given back.
    Nothing,
    /// It takes the store for damaged or restored.
    Doubts(String),
}

impl Process {
    /// `is_mirrored`: it keeps agave's keys in step.
    pub fn start(instance: InstanceId, identity: usize, known: Option<&Known>, is_mirrored: bool) -> Self {
        let opening = Opening {
            genesis_hash: BankHash::default(),
            identity: signer(identity).identity(),
            vote_account: Some(vote_account()),
            instance,
            limits: LIMITS,
        };
        let tape = Tape::default();
        let mut store = PromiseStore::open(Box::new(tape.clone()), Box::new(tape), opening);
        if is_mirrored {
            store = store.mirror_agave();
        }
        known.iter().for_each(|known| store.remember(known));
        Self::of(store, identity, None)
    }

    fn of(store: PromiseStore, identity: usize, unused: Option<LeaderSlotClaim>) -> Self {
        let digest = digest(&store, unused.as_ref());
        Self { identity, store: Mutex::new(store), unused, digest }
    }

    fn store(&self) -> MutexGuard<'_, PromiseStore> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn term(&self) -> Option<Term> {
        self.store().term()
    }

    /// What it would find on its disk after a crash.
    pub fn known(&self) -> Known {
        self.store().known()
    }

    /// The tower it will vote on top of.
    pub fn tower(&self) -> Option<Vec<u8>> {
        self.store().tower().map(|tower| tower.bytes().to_vec())
    }
}

impl Runs {
    /// Runs the product's code from before the deed: with the answers there are, then as far as it gets without one.
    pub fn run(&self, place: &Place) -> Progress {
        let Place { who, process, deed, nonces, answers } = place;
        let mut hasher = DefaultHasher::new();
        (who, process.digest, deed, nonces, answers).hash(&mut hasher);
        let mut runs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        runs.entry(hasher.finish()).or_insert_with(|| run(place)).clone()
    }
}

fn run(Place { who, process, deed, nonces, answers }: &Place) -> Progress {
    let recording = Recording { answers: answers.to_vec(), next_nonce: *nonces, ..Recording::default() };
    let tape = Tape(Arc::new(Mutex::new(recording)));
    let mut store = copy(&process.store(), Box::new(tape.clone()), Box::new(tape.clone()));
    let mut unused = process.unused.as_ref().map(LeaderSlotClaim::copy);
    let outcome = perform(&mut store, &mut unused, *who, signer(process.identity), *deed);
    match tape.recording().asks.take() {
        // What it made of a store that did not answer never happened.
        Some(txn) => Progress::Asks(Arc::new(txn)),
        None => Progress::Did(Arc::new(Process::of(store, process.identity, unused)), Arc::new(outcome)),
    }
}

impl PartialEq for Process {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for Process {}

impl Hash for Process {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

fn perform(
    store: &mut PromiseStore,
    unused: &mut Option<LeaderSlotClaim>,
    who: Who,
    signer: &TestSigner,
    deed: Deed,
) -> Outcome {
    match deed {
        Deed::TakeOver | Deed::HandOver => {
            let options = ClaimOptions { handover: (deed == Deed::HandOver).then(String::new), ..Default::default() };
            let claimed = match store.read() {
                Ok(snapshot) => store.claim(ClaimRequest { options, ..request(&snapshot) }),
                Err(StoreError::Quarantined { reason, .. }) => return Outcome::Doubts(reason),
                Err(_no_answer) => return Outcome::Nothing,
            };
            match claimed {
                Ok(claim) => {
                    store.reopen_given_back_slots();
                    *unused = None;
                    Outcome::Owns(claim.term)
                }
                Err(ClaimError::Quarantined { reason, .. }) => Outcome::Doubts(reason),
                Err(_refused_or_no_answer) => Outcome::Nothing,
            }
        }
        Deed::Seal => match store.read().map(|snapshot| store.seal(&snapshot, UnixMillis(1))) {
            Ok(Ok(claim)) => Outcome::Sealed(claim.facts().last_vote.unwrap_or(0)),
            Err(StoreError::Quarantined { reason, .. }) | Ok(Err(ClaimError::Quarantined { reason, .. })) => {
                Outcome::Doubts(reason)
            }
            Ok(Err(_)) | Err(_) => Outcome::Nothing,
        },
        Deed::Vote => {
            let tower = store.tower().map(|tower| tower.tower().clone()).unwrap_or_default();
            // Each node is on a fork of its own: two votes for one slot contradict each other.
            let decision = vote(&tower, tower.last_slot().unwrap_or(0) + 1, who.node);
            match store.record(TowerVoteDecision { identity: signer.identity(), ..decision }, signer) {
                Ok(promised) => Outcome::PromisedTowerVote { slot: promised.decision().slot, at: promised.at() },
                Err(error) => not_recorded(error),
            }
        }
        Deed::Lead => match store.claim_leader_slot(store.watermark().unwrap_or(0) + 1) {
            Ok(claim) => Outcome::Leads { slots: [claim.slot(); 2], at: claim.at() },
            Err(error) => not_recorded(error),
        },
        Deed::LeadAndClaimAhead => {
            let next = store.watermark().unwrap_or(0) + 1;
            match store.record_batch(Batch { leader_slots: vec![next, next + 1], ..Batch::default() }) {
                Ok(RecordedBatch { mut claims, .. }) => {
                    let outcome = Outcome::Leads { slots: [claims[0].slot(), claims[1].slot()], at: claims[0].at() };
                    *unused = claims.pop();
                    outcome
                }
                Err(error) => not_recorded(error),
            }
        }
        Deed::GiveBackAndRelease => {
            unused.take().into_iter().for_each(|claim| store.give_back(claim));
            perform(store, unused, who, signer, Deed::Release)
        }
        Deed::Release => match store.release(UnixMillis(1)) {
            Err(StoreError::Quarantined { reason, .. }) => Outcome::Doubts(reason),
            Ok(()) | Err(_) => Outcome::Nothing,
        },
    }
}

fn not_recorded(error: RecordError) -> Outcome {
    match error {
        RecordError::Quarantined { reason, .. } => Outcome::Doubts(reason),
        _fenced_or_no_answer => Outcome::Nothing,
    }
}

/// The same process on other ports. Spelled out, so that a new field of the product cannot be forgotten here.
fn copy(store: &PromiseStore, kv: Box<dyn Kv>, pace: Box<dyn Pace>) -> PromiseStore {
    let tenure = store.tenure.as_ref().map_err(String::clone).map(|tenure| Tenure {
        held: tenure.held,
        owner: tenure.owner.clone(),
        log: tenure.log.clone(),
        tower: tenure.tower.clone(),
        base: tenure.base.clone(),
        votes: tenure.votes.clone(),
        history_at_claim: tenure.history_at_claim.clone(),
        leader_slots: tenure.leader_slots.clone(),
    });
    PromiseStore {
        kv,
        pace,
        keys: store.keys.clone(),
        identity: store.identity,
        vote_account: store.vote_account,
        finds_account: store.finds_account,
        chain: store.chain.clone(),
        instance: store.instance,
        limits: store.limits,
        knowledge: store.knowledge,
        newest_term: store.newest_term,
        newest_vote: store.newest_vote,
        highest_watermark: store.highest_watermark,
        quarantine: store.quarantine.clone(),
        accepted: store.accepted,
        // Only a claim goes by it, and each deed that claims looks first.
        seen: None,
        tenure,
        // A process that knows of the fence releases nothing in this model.
        handed_over: None,
        // Each deed has a clock of its own.
        gave_up_at: None,
    }
}

fn digest(store: &PromiseStore, unused: Option<&LeaderSlotClaim>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&store.known().encode(), store.instance, unused.map(LeaderSlotClaim::slot)).hash(&mut hasher);
    if let Ok(Tenure { held, owner, log, tower, base, votes, history_at_claim: _, leader_slots }) = &store.tenure {
        (
            format!("{held:?}{owner:?}{log:?}{base:?}{votes:?}{leader_slots:?}"),
            tower.as_ref().map(|tower| tower.bytes()),
        )
            .hash(&mut hasher);
    }
    hasher.finish()
}

/// Both ports: plays the answers there are, and takes down the first question that has none. Time passes only in pauses.
#[derive(Clone, Default)]
struct Tape(Arc<Mutex<Recording>>);

#[derive(Default)]
struct Recording {
    answers: Vec<Arc<Answer>>,
    played: usize,
    asks: Option<Txn>,
    now: Duration,
    next_nonce: u64,
}

impl Tape {
    fn recording(&self) -> MutexGuard<'_, Recording> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kv for Tape {
    fn txn(&mut self, txn: &Txn, _deadline: Duration) -> Answer {
        let mut recording = self.recording();
        let at = recording.played;
        if let Some(answer) = recording.answers.get(at).cloned() {
            recording.played += 1;
            return Answer::clone(&answer);
        }
        recording.asks.get_or_insert_with(|| txn.clone());
        Err(KvError::Unavailable { endpoint: String::new(), reason: String::new() })
    }

    fn describe(&self) -> String {
        "the model's store".into()
    }
}

impl Pace for Tape {
    fn now(&mut self) -> Duration {
        self.recording().now
    }

    fn pause(&mut self, span: Duration) {
        self.recording().now += span;
    }

    fn nonce(&mut self) -> Nonce {
        let mut recording = self.recording();
        recording.next_nonce += 1;
        Nonce(recording.next_nonce)
    }
}

/// Long enough for each transaction, its reading back, and one more try; then the process gives up.
const LIMITS: Limits = Limits { call_deadline: Duration::from_millis(1), write_timeout: Duration::from_millis(12) };

pub const IDENTITIES: usize = 3;

/// The first one is the key that all tests here have.
pub fn signer(identity: usize) -> &'static TestSigner {
    static SIGNERS: LazyLock<[TestSigner; IDENTITIES]> =
        LazyLock::new(|| [42, 43, 44].map(|seed| TestSigner(Keypair::new_from_array([seed; 32]))));
    &SIGNERS[identity]
}
