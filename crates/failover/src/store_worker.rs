//! The store worker performs one request at a time on the vote store, and blocks until its outcome is known. It
//! runs on a thread of its own, so that the voting driver can sign and answer meanwhile.

mod commands;
mod files;

pub use files::{FileCommand, FileWriteReport, VoteFiles};

use {
    crate::inputs::StoreCommand,
    tandem_bls::Vote,
    tandem_env::exit::Failure,
    tandem_fence::{
        error::RecordError,
        history::{ProposedVote, VoteDecision},
        owned_term::votes::{Batch, RecordedBatch},
        proofs::{LeaderSlotClaim, RecordedTowerVote},
        records::Preference,
        tower::decision::{Tower, TowerVoteDecision, TowerVoteKind},
    },
    tandem_identity::VoteKeys,
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{Claim, LastSeen, StoreError, StoredHistory, VoteStore},
    tandem_types::{InstanceId, Pubkey, Slot, Term, UnixMillis},
    tandem_vote::{Decision, DecisionKind},
};

/// A function that opens the vote store of an identity and its vote account.
pub type OpenStore =
    Box<dyn FnMut(&Pubkey, Option<Pubkey>) -> Result<(VoteStore, Box<dyn LastSeenStorage>), Failure> + Send>;

/// Local storage for the last id, revision and vote seen in the vote store, to detect a rollback after a restart.
pub trait LastSeenStorage: Send {
    /// Saves `known` as the last-seen state of the vote store, replacing the earlier one.
    fn keep(&mut self, known: &LastSeen, when: Durability) -> Result<(), Failure>;
}

/// How soon a [`LastSeenStorage`] must make a value durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// The value is durable when the call returns.
    Now,
    /// The call returns without waiting for the value to become durable.
    Soon,
}

/// The description of this machine in the vote store's records.
pub struct OwnerInfo {
    pub instance: InstanceId,
    pub host: String,
    pub version: String,
    pub preference: Preference,
    pub require_tower: bool,
}

/// A request from the voting driver to the thread that accesses the vote store.
pub struct StoreRequest {
    /// Unused leader slot claims, which are given back to the vote store before the request's task runs.
    pub(crate) returned_claims: Vec<LeaderSlotClaim>,
    pub(crate) task: Task,
}

impl StoreRequest {
    /// Returns the slots whose blocks this request votes for.
    pub fn voted_blocks(&self) -> Vec<Slot> {
        match &self.task {
            Task::Write { votes, .. } => {
                votes.iter().flat_map(|votes| &votes.casts).filter_map(|cast| voted_block(&cast.vote)).collect()
            }
            Task::TowerVote(decision) => vec![decision.slot],
            Task::OpenHistory { .. } | Task::Command(_) => Vec::new(),
        }
    }
}

/// Returns the slot of a Notarize vote, the only kind of vote that implies that the slot's block was replayed.
fn voted_block(vote: &Vote) -> Option<Slot> {
    if let Vote::Notarize { slot, .. } = vote { Some(*slot) } else { None }
}

pub(crate) enum Task {
    /// Claims leader slots and records Alpenglow votes in one transaction.
    Write {
        slots: Vec<Slot>,
        votes: Vec<VoteCasts>,
    },
    TowerVote(Box<Decision>),
    OpenHistory {
        term: Term,
        floor: Slot,
        lacks_votes: bool,
    },
    Command(StoreCommand),
}

/// The Alpenglow votes that Votor decided in one step, and Votor's root slot at that time.
pub(crate) struct VoteCasts {
    pub casts: Vec<ProposedVote>,
    pub root: Slot,
}

/// The outcome of one [`StoreRequest`].
pub enum StoreResult {
    /// The result of recording votes and leader slots. `newest_vote` is the vote history's highest slot afterwards.
    Written { batch: Result<RecordedBatch, RecordError>, newest_vote: Option<Slot> },
    /// Answers a Tower vote.
    TowerVote(Result<RecordedTowerVote, RecordError>),
    /// The stored Alpenglow vote history, which the identity's owner in `term` must not contradict.
    HistoryOpened { term: Term, recorded: StoredHistory },
    /// This machine owns the identity now.
    Claimed(Claim),
    /// The result of a `StoreCommand`, as an event for the role state machine.
    Event(RoleEvent),
    /// The result of an operator's command. `answer` replies to the operator, after the role driver has got `event`.
    Answered { event: Option<RoleEvent>, answer: Box<dyn FnOnce() + Send> },
    /// The vote store has refused a request that has no reply of its own, so only the error is reported.
    Failed(RecordError),
    /// The request has completed and has no result.
    Done,
}

impl StoreResult {
    /// Returns the newest slot whose block the identity has voted for, if this result loads its tower or vote history.
    pub fn block_voted_before(&self) -> Option<Slot> {
        match self {
            Self::HistoryOpened { recorded, .. } => recorded.votes.iter().filter_map(voted_block).max(),
            Self::Claimed(claim) if claim.votes.is_none() => claim.facts().last_vote,
            Self::Claimed(_) | Self::Written { .. } | Self::TowerVote(_) => None,
            Self::Event(_) | Self::Answered { .. } | Self::Failed(_) | Self::Done => None,
        }
    }

    /// Returns whether this result allows signing a vote.
    fn has_votes(&self) -> bool {
        matches!(self, Self::TowerVote(Ok(_)))
            || matches!(self, Self::Written { batch: Ok(batch), .. } if batch.votes.iter().any(Result::is_ok))
    }

    /// Returns the term (period of owning the identity) in which the vote store accepted this write, if it did.
    pub fn written_term(&self) -> Option<Term> {
        match self {
            Self::Written { batch: Ok(RecordedBatch { claims, votes }), .. } => {
                claims.first().map(LeaderSlotClaim::term).or_else(|| Some(votes.iter().flatten().next()?.term()))
            }
            Self::TowerVote(Ok(vote)) => Some(vote.term()),
            Self::Claimed(claim) => Some(claim.term),
            Self::Written { batch: Err(_), .. } | Self::TowerVote(Err(_)) | Self::HistoryOpened { .. } => None,
            Self::Event(_) | Self::Answered { .. } | Self::Failed(_) | Self::Done => None,
        }
    }
}

/// The settings of the [`StoreWorker`], which performs the blocking calls to the vote store.
pub struct StoreSetup {
    /// The keys that sign the tower which is stored with each Tower vote.
    pub keys: VoteKeys,
    pub open: OpenStore,
    pub owner: OwnerInfo,
    pub vote_account: Option<Pubkey>,
    /// The identity whose vote store is opened at startup. `StoreCommand::Open` can switch to another one later.
    pub identity: Option<Pubkey>,
    pub wall_clock: fn() -> UnixMillis,
}

/// The worker that performs requests on the open vote store, one at a time.
pub struct StoreWorker {
    setup: StoreSetup,
    open: Option<OpenedStore>,
    files: Option<Box<dyn VoteFiles>>,
}

struct OpenedStore {
    identity: Pubkey,
    store: VoteStore,
    last_seen_storage: Box<dyn LastSeenStorage>,
    /// The vote store state that was most recently saved to [`LastSeenStorage`].
    kept: Option<LastSeen>,
}

impl StoreWorker {
    /// Creates the worker, and opens the vote store of `setup.identity` if that is set.
    pub fn new(setup: StoreSetup) -> Result<Self, Failure> {
        let identity = setup.identity;
        let mut worker = Self { setup, open: None, files: None };
        identity.map_or(Ok(()), |identity| worker.open_store(identity))?;
        Ok(worker)
    }

    /// Lets the worker import and write agave's vote history or tower file.
    pub fn with_files(self, files: Box<dyn VoteFiles>) -> Self {
        Self { files: Some(files), ..self }
    }

    /// Closes the vote store at exit, after letting [`VoteFiles`] bring agave's tower or vote history file up to date.
    pub fn stop(&mut self) {
        if let (Some(mut open), Some(files)) = (self.open.take(), &mut self.files) {
            files.stopped_voting(&mut open.store);
        }
    }

    /// Lets [`VoteFiles`] prepare for the next vote. Call it after passing a request's result on.
    pub fn tidy_up(&mut self) {
        self.files.iter_mut().for_each(|files| files.tidy_up());
    }

    /// Performs a request, however long the vote store takes.
    pub fn perform(&mut self, request: StoreRequest) -> Result<StoreResult, Failure> {
        let StoreRequest { returned_claims, task } = request;
        if let Some(open) = &mut self.open {
            returned_claims.into_iter().for_each(|claim| open.store.give_back(claim));
        }
        let result = match task {
            Task::Write { slots, votes } => {
                let batch = self.write(slots, votes);
                StoreResult::Written { batch, newest_vote: self.store().and_then(|store| store.known().newest_vote) }
            }
            Task::TowerVote(decision) => StoreResult::TowerVote(self.record_tower_vote(&decision)),
            Task::OpenHistory { term, floor, lacks_votes } => self.open_history(term, floor, lacks_votes),
            Task::Command(command) => self.command(command),
        };
        if let (true, Some(open), Some(files)) = (result.has_votes(), &self.open, &mut self.files) {
            files.voted(&open.store);
        }
        self.keep()?;
        Ok(result)
    }

    fn open_history(&mut self, term: Term, floor: Slot, lacks_votes: bool) -> StoreResult {
        // The request may be for a term that has ended since.
        let Some(store) = self.store().filter(|store| store.term() == Some(term)) else { return StoreResult::Done };
        let opened = if lacks_votes { store.open_history_after(floor) } else { store.open_history(floor) };
        opened.map_or_else(StoreResult::Failed, |recorded| StoreResult::HistoryOpened { term, recorded })
    }

    fn write(&mut self, leader_slots: Vec<Slot>, votes: Vec<VoteCasts>) -> Result<RecordedBatch, RecordError> {
        let (Some(open), Some(vote_account)) = (&mut self.open, self.setup.vote_account) else {
            return Err(not_open());
        };
        let identity = open.identity;
        let decision = |VoteCasts { casts, root }| VoteDecision { identity, vote_account, votes: casts, root };
        open.store.record_batch(Batch { leader_slots, decisions: votes.into_iter().map(decision).collect() })
    }

    fn record_tower_vote(&mut self, decision: &Decision) -> Result<RecordedTowerVote, RecordError> {
        let (Some(open), Some(vote_account)) = (&mut self.open, self.setup.vote_account) else {
            return Err(not_open());
        };
        open.store.record(tower_decision(decision, open.identity, vote_account), &self.setup.keys)
    }

    fn store(&mut self) -> Option<&mut VoteStore> {
        self.open.as_mut().map(|open| &mut open.store)
    }

    fn open_store(&mut self, identity: Pubkey) -> Result<(), Failure> {
        let (store, last_seen_storage) = (self.setup.open)(&identity, self.setup.vote_account)?;
        self.open = Some(OpenedStore { identity, store, last_seen_storage, kept: None });
        Ok(())
    }

    /// Saves locally what this machine last saw of the vote store, to detect a rollback later. It waits for the disk
    /// only the first time, and when the store's id, its quarantine or the slot accepted by an operator has changed.
    fn keep(&mut self) -> Result<(), Failure> {
        let Some(OpenedStore { store, last_seen_storage, kept, .. }) = &mut self.open else { return Ok(()) };
        let known = store.known();
        let judged = |known: &LastSeen| (known.quarantine.clone(), known.accepted, known.store_id);
        match kept {
            Some(kept) if *kept == known => return Ok(()),
            Some(kept) if judged(kept) == judged(&known) => last_seen_storage.keep(&known, Durability::Soon)?,
            Some(_) | None => last_seen_storage.keep(&known, Durability::Now)?,
        }
        *kept = Some(known);
        Ok(())
    }
}

/// Reads the vote store at startup, and fails if it has foreign data and this machine has never used it (`seen_before`
/// is false). A suspected rollback is only logged. `store` must already have been given the saved [`LastSeen`].
pub fn check_store_at_start(store: &mut VoteStore, seen_before: bool) -> Result<(), Failure> {
    match store.read() {
        // This machine has never seen the store, and it holds something that this software does not write.
        Err(error @ StoreError::Quarantined { .. }) if !seen_before => Err(Failure::refused(error)
            .remedy("bring the identity's own store back, or point this validator at the right one")),
        // The node stands by all the same, because `failover recover` needs a node that follows the chain.
        Err(error @ StoreError::Quarantined { .. }) => {
            tracing::error!("{error}; bring the identity's own store back, or see `validator failover recover`");
            Ok(())
        }
        // A store that does not answer now may answer when it is needed.
        Ok(_) | Err(StoreError::Unavailable { .. } | StoreError::Fenced { .. } | StoreError::NotOwner) => Ok(()),
    }
}

fn not_open() -> RecordError {
    RecordError::NotOwner { why: "no store is open".to_owned() }
}

/// Converts a Tower vote into the vote store's type. The store checks each vote again, and deliberately shares no types
/// with the voter, so that one bug cannot defeat both checks.
fn tower_decision(decision: &Decision, identity: Pubkey, vote_account: Pubkey) -> TowerVoteDecision {
    TowerVoteDecision {
        identity,
        vote_account,
        kind: match decision.kind {
            DecisionKind::Vote => TowerVoteKind::Vote,
            DecisionKind::Refresh => TowerVoteKind::Refresh,
        },
        slot: decision.slot,
        hash: decision.hash,
        block_id: decision.block_id,
        tower: Tower {
            votes: decision.tower.votes.iter().map(|vote| (vote.slot(), vote.confirmation_count())).collect(),
            root: decision.tower.root,
        },
        timestamp: decision.timestamp,
        recent_blockhash: decision.recent_blockhash,
        switch: decision.switch,
    }
}
