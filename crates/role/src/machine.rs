//! The role machine decides when this node may sign for the identity, and in which order it starts and stops.
//!
//! ```text
//! STANDBY -> ACQUIRED -> RECOVERED -> CAUGHT_UP -> ACTIVE -> HALT_LEAD -> HALT_VOTE -> LOCKED -> STANDBY or exit
//!                 \__________\____________\__________\___________\____________\_______/  fence lost
//! ```
//!
//! The machine has no clock and does no I/O. [`crate::RoleState`] describes each state.

mod active;
mod attempt;
mod automatic;
mod handover;
mod identity;
mod objections;
mod plan;
mod requests;
mod standby;
mod step_down;
mod takeover;
#[cfg(test)]
mod tests;
mod twin;

pub use plan::{Plan, PlanStep, Recovery};

use {
    crate::{
        ExitStatus,
        config::{Config, ConfiguredRole, OnRestart},
        event::{ChainStatus, Effect, Event, HandoverReport, ReadId, RefusalKind, RoleState, Transition},
        policy::Interruption,
    },
    active::ActiveOwner,
    attempt::{Attempt, Trigger},
    handover::Successor,
    requests::SharedRequest,
    std::{collections::BTreeMap, time::Duration},
    step_down::{Loss, StepDown},
    takeover::Takeover,
    tandem_coordination::facts::StoreFacts,
    tandem_types::{InstanceId, MonoTime, Pubkey, Slot, Term},
};

/// The role machine of one process.
#[derive(Debug)]
pub struct Machine {
    config: Config,
    instance: InstanceId,
    machine_id: Option<String>,
    /// Lists earlier processes of this ledger, for owner records that have no machine id.
    dead_runs: Vec<InstanceId>,
    /// The staked identity. A secondary learns it from its vote account or from `set-identity`.
    identity: Option<Pubkey>,
    standby_identity: Pubkey,
    has_identity_key: bool,
    state: State,
    /// The time of the event that is being handled, and its effects so far.
    now: MonoTime,
    out: Vec<Effect>,
    chain: ChainStatus,
    /// The tip goes back when another fork becomes the heaviest, but votes may have been cast up to this slot.
    highest_tip: Slot,
    /// See [`crate::policy::Situation::is_starting`]. A node reclaims only once, or two machines would take turns.
    is_starting: bool,
    /// A failed attempt is not repeated before this time.
    retry_at: MonoTime,
    /// A claim was never answered. If the store turns out to name this process, it claims again.
    is_claim_unresolved: bool,
    /// The last term that this process owned, why it stopped voting, and when.
    last_term: Option<(Term, Interruption, MonoTime)>,
    last_takeover: Option<HandoverReport>,
    successor: Option<Successor>,
    shared_request: SharedRequest,
    /// An operator has made this node give up the identity, so another machine may vote without this store.
    has_stepped_down: bool,
    /// Says why the store is not trusted.
    quarantine: Option<String>,
    /// The quarantine comes from comparing the store with the chain, and not from the store itself.
    is_behind_chain: bool,
    /// The cluster's tip when the quarantine began. Any vote that the store has lost is older.
    quarantined_at: Option<Slot>,
    seen: SeenState,
    seen_in_other_stores: BTreeMap<Pubkey, SeenState>,
    watermark: Option<Slot>,
    read: LastRead,
    /// The identity whose store is being opened, and the last error of such an attempt.
    opening: Option<Pubkey>,
    open_error: Option<String>,
    /// When a standby reads the store next.
    poll_at: Option<MonoTime>,
    store_latency: Duration,
    /// These two keep a lasting refusal from being logged again and again.
    logged_objection: Option<(RefusalKind, Option<Pubkey>)>,
    logged_unknown_history: Option<&'static str>,
}

#[derive(Debug)]
enum State {
    Standby,
    /// The role is still STANDBY, and nothing has changed yet.
    Attempt(Box<Attempt>),
    Takeover(Box<Takeover>),
    Active(ActiveOwner),
    StepDown(Box<StepDown>),
    /// The process exits, and ignores all events.
    Ended(RoleState),
}

/// The newest state that an identity's store has shown. A store that later shows less is quarantined (I6).
#[derive(Clone, Copy, Debug, Default)]
struct SeenState {
    last_vote: Option<Slot>,
    term: Term,
    /// An operator has accepted that the store has lost its votes.
    is_loss_accepted: bool,
}

/// The latest read of the store.
#[derive(Debug, Default)]
struct LastRead {
    id: ReadId,
    sent_at: MonoTime,
    /// The newest vote that was known when the read was sent. The answer must not be older.
    known_vote: Option<Slot>,
    /// The latest answer, with the vote that was known before it.
    answer: Option<(Box<StoreFacts>, Option<Slot>)>,
}

impl Machine {
    /// Creates a standby. `identity` is the staked identity, if it is known. `instance` must be random and new.
    pub fn new(config: Config, instance: InstanceId, identity: Option<Pubkey>, standby_identity: Pubkey) -> Self {
        let is_starting = match config.role {
            ConfiguredRole::Primary => identity.is_some(),
            ConfiguredRole::Secondary => config.on_restart == OnRestart::Resume,
        };
        Self {
            config,
            instance,
            machine_id: None,
            dead_runs: Vec::new(),
            identity,
            standby_identity,
            has_identity_key: true,
            state: State::Standby,
            now: MonoTime::ZERO,
            out: Vec::new(),
            chain: ChainStatus::default(),
            highest_tip: 0,
            is_starting,
            retry_at: MonoTime::ZERO,
            is_claim_unresolved: false,
            last_term: None,
            last_takeover: None,
            successor: None,
            shared_request: SharedRequest::default(),
            has_stepped_down: false,
            quarantine: None,
            is_behind_chain: false,
            quarantined_at: None,
            seen: SeenState::default(),
            seen_in_other_stores: BTreeMap::new(),
            watermark: None,
            read: LastRead::default(),
            opening: None,
            open_error: None,
            poll_at: None,
            store_latency: Duration::ZERO,
            logged_objection: None,
            logged_unknown_history: None,
        }
    }

    /// Sets how this machine recognizes its own earlier processes. A mistake costs a needless change of owner at worst.
    pub fn on_machine(self, machine_id: Option<String>, dead_runs: Vec<InstanceId>) -> Self {
        Self { machine_id, dead_runs, ..self }
    }

    /// Returns how many slots a node may be behind the cluster and still count as caught up.
    pub fn caught_up_slots_max(&self) -> u64 {
        self.config.caught_up_slots_max
    }

    /// Returns the current role.
    pub fn role(&self) -> RoleState {
        match &self.state {
            State::Standby | State::Attempt(_) => RoleState::Standby,
            State::Takeover(takeover) => takeover.role,
            State::Active(_) => RoleState::Active,
            State::StepDown(down) => down.role,
            State::Ended(role) => *role,
        }
    }

    /// Returns the term under which this node owns the identity, or is stepping down.
    pub fn term(&self) -> Option<Term> {
        match &self.state {
            State::Standby | State::Attempt(_) | State::Ended(_) => None,
            State::Takeover(takeover) => Some(takeover.term),
            State::Active(active) => Some(active.term),
            State::StepDown(down) => Some(down.term),
        }
    }

    /// Returns the report of this process's last takeover.
    pub fn last_takeover(&self) -> Option<&HandoverReport> {
        self.last_takeover.as_ref()
    }

    /// Returns the staked identity, once it is known.
    pub fn identity(&self) -> Option<Pubkey> {
        self.identity
    }

    /// Returns true in STANDBY while no takeover is under way.
    pub fn is_standing_by(&self) -> bool {
        matches!(self.state, State::Standby)
    }

    /// Handles one event, and appends its effects to `out`.
    pub fn handle(&mut self, now: MonoTime, event: Event, out: &mut Vec<Effect>) {
        self.now = now;
        if !self.is_about_previous_store(&event) {
            self.dispatch(event);
            // Deadlines are checked after every event, so that a busy node misses none.
            self.standby_timer();
            self.attempt_timer();
            self.takeover_timer();
            self.step_down_timer();
            self.watch_successor();
        }
        self.track_quarantine();
        self.shared_request.copy_reply(&mut self.out);
        out.append(&mut self.out);
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::SetIdentity(request) => self.set_identity(request),
            _ if matches!(self.state, State::Ended(_)) => {}
            Event::Chain(chain) => {
                (self.chain, self.highest_tip) = (chain, self.highest_tip.max(chain.tip));
                self.check_vote_account();
                self.standby_chain();
                self.takeover_chain();
            }
            Event::StoreRead { read, facts } => self.store_read(read, &facts),
            Event::StoreUnavailable { call, reason } => {
                self.attempt_unavailable(call, &reason);
                self.takeover_unavailable(&reason);
                self.active_unavailable(&reason);
                self.note_successor(None);
            }
            Event::StoreQuarantined { reason } => {
                (self.quarantine, self.is_behind_chain) = (Some(reason.clone()), false);
                self.store_quarantined(&reason);
            }
            Event::StoreOpened { identity } => self.store_opened(identity),
            Event::StoreNotOpened { identity, kind, reason } => self.store_not_opened(identity, kind, reason),
            Event::StoreRecovered { tower_forgotten } => self.end_quarantine(tower_forgotten),
            Event::OwnerChanged(owner) if self.term().is_some() => self.owner_changed(owner.as_deref()),
            Event::OwnerChanged(owner) => self.standby_owner_changed(owner.as_deref()),
            Event::IntentSeen(intent) => self.intent_seen(&intent),
            Event::IntentWritten => self.intent_written(),
            Event::Promote { reason, observed, candidate } => {
                self.promote(Trigger::Policy(reason, Some(observed)), candidate);
            }
            Event::ClaimDone(claim) => self.claim_done(&claim),
            Event::ClaimRefused(facts) => {
                self.remember(&facts);
                self.claim_refused(&facts.after_merge());
            }
            Event::ClaimUnresolved { reason } => self.claim_unresolved(&reason),
            Event::TowerAdopted { last_vote, last_vote_replayed, free_from } => {
                self.history_adopted(last_vote, last_vote_replayed, free_from);
            }
            Event::TowerQuarantined { reason, safe_from } => self.history_unusable(reason, safe_from),
            Event::NodeIdentitySwitched(to) => {
                self.takeover_switched(to);
                self.step_down_switched(to);
            }
            Event::Recorded { slot } => self.vote_recorded(slot),
            Event::VoteReleased => self.vote_sent(),
            Event::VoteUnreleased { reason } => self.vote_not_sent(&reason),
            Event::RecordFenced { by } => self.fenced(None, &by),
            Event::RecordTimeout { .. } if matches!(self.state, State::Takeover(_)) => {}
            Event::RecordTimeout { reason } => self.stop_at_once(Loss::StoreLost, &reason),
            Event::LeaderSlotDone => self.production_halted(),
            Event::VotesSettled { last_claimed } => self.votes_settled(last_claimed),
            // The keys are locked whether or not the store has heard of the release.
            Event::Released | Event::ReleaseFailed { .. } => self.released(),
            Event::SeenElsewhere { alive } => self.seen_in_gossip(alive),
            Event::VoteElsewhere { slot, voter_stopped } => self.foreign_vote(slot, voter_stopped),
            Event::Shutdown => self.shut_down(),
            Event::GiveUp { reason } => self.exit(ExitStatus::Done, &reason),
            Event::CannotFollow { reason } => self.exit(ExitStatus::Refused, &reason),
            Event::Timer => {}
        }
    }

    /// Returns when `Event::Timer` is due.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        let own = match &self.state {
            State::Standby => self.poll_at,
            State::Attempt(attempt) => attempt.next_deadline(),
            State::Takeover(takeover) => takeover.next_deadline(),
            State::StepDown(down) => down.deadline,
            State::Active(_) | State::Ended(_) => None,
        };
        own.into_iter().chain(self.next_successor_poll()).min()
    }

    fn store_read(&mut self, read: ReadId, stored: &StoreFacts) {
        let facts = stored.clone().after_merge();
        if read == self.read.id {
            // A standby finds a damaged store before anybody needs it.
            self.quarantine = self.history_objection(&facts, self.read.known_vote).map(|it| it.reason);
            self.is_behind_chain = !facts.is_sealed;
            self.read.answer = Some((Box::new(facts.clone()), self.read.known_vote));
        }
        // A file may be replaced or removed, so only the store's own content is remembered.
        self.remember(stored);
        self.note_successor(Some(stored));
        match self.state {
            State::Standby => self.resume(facts.owner.as_ref()),
            State::Attempt(_) => self.attempt_read(read, &facts),
            State::Takeover(_) => self.takeover_read(&facts),
            State::Active(_) => self.active_read(&facts),
            State::StepDown(_) | State::Ended(_) => {}
        }
    }

    fn remember(&mut self, facts: &StoreFacts) {
        self.seen = SeenState {
            last_vote: self.seen.last_vote.max(facts.last_vote),
            term: facts.owner.as_ref().map_or(self.seen.term, |owner| owner.term.max(self.seen.term)),
            is_loss_accepted: facts.accepted,
        };
        self.watermark = facts.watermark;
    }

    /// Returns the identity's newest vote in a replayed block or in gossip.
    fn newest_public_vote(&self) -> Option<Slot> {
        self.chain.own_vote_on_chain.max(self.chain.own_vote_in_gossip)
    }

    fn newest_known_vote(&self) -> Option<Slot> {
        self.seen.last_vote.max(self.newest_public_vote())
    }

    fn read_store(&mut self) -> ReadId {
        let id = ReadId(self.read.id.0 + 1);
        (self.read.id, self.read.sent_at, self.read.known_vote) = (id, self.now, self.newest_known_vote());
        self.out.push(Effect::ReadStore { read: id });
        id
    }

    fn enter(&mut self, state: State, why: &str) {
        let (from, term) = (self.role(), self.term());
        self.state = state;
        self.out.push(Effect::Log(Transition { from, to: self.role(), term: self.term().or(term), why: why.into() }));
    }

    /// Moves a takeover or a step-down to its next role.
    fn advance(&mut self, to: RoleState, why: &str) {
        let from = match &mut self.state {
            State::Takeover(takeover) => std::mem::replace(&mut takeover.role, to),
            State::StepDown(down) => std::mem::replace(&mut down.role, to),
            _ => unreachable!("only these two states have several roles"),
        };
        self.out.push(Effect::Log(Transition { from, to, term: self.term(), why: why.into() }));
    }

    /// Exits without releasing anything.
    fn exit_now(&mut self, status: ExitStatus, reason: String) {
        self.out.push(Effect::Exit { status, reason });
        self.state = State::Ended(self.role());
    }
}
