//! The role machine decides when this node may sign for the identity, and in which order it starts and stops.
//!
//! ```text
//! STANDBY -> ACQUIRED -> RECOVERED -> CAUGHT_UP -> ACTIVE -> HALT_LEAD -> HALT_VOTE -> LOCKED -> STANDBY or exit
//!                 \__________\____________\__________\___________\____________\_______/  fence lost
//! ```

mod active;
mod attempt;
mod commands;
mod handover;
mod identity;
mod objections;
mod quarantine;
mod silence;
mod standby;
mod step_down;
mod takeover;
#[cfg(test)]
mod tests;
mod twin;

pub use objections::RECOVER;

use {
    crate::{config::*, event::*, policy::*},
    std::{collections::BTreeMap, time::Duration},
    step_down::{End, StepDown},
    tandem_coordination::{facts::StoreFacts, legacy},
    tandem_fence::records::{OwnerRecord, ReleaseCause, describe_owner},
    tandem_monitor::{
        chain::{Candidate, ChainStatus},
        observation::Observation,
    },
    tandem_types::{ExitStatus, InstanceId, MonoTime, Pubkey, Slot, Term},
};

/// The role machine of one process. Its submodules share the imports of this file.
#[derive(Debug)]
pub struct Machine {
    pub config: Config,
    pub instance: InstanceId,
    machine_id: Option<String>,
    /// The earlier processes of this ledger, for owner records that have no machine id.
    dead_runs: Vec<InstanceId>,
    /// The staked identity. A secondary learns it from its vote account or from `set-identity`.
    identity: Option<Pubkey>,
    standby_identity: Pubkey,
    state: State,
    /// The time of the event that is being handled, and its effects so far.
    now: MonoTime,
    out: Vec<Effect>,
    chain: ChainStatus,
    observed: Observation,
    /// The highest tip so far. A fork switch can lower the tip, but votes may have been cast up to this slot.
    highest_tip: Slot,
    /// See [`Situation::is_starting`]. A node reclaims only once, or two machines would take turns.
    is_starting: bool,
    last_takeover: Option<HandoverReport>,
    commands: commands::Commands,
    store: OpenStore,
    seen_in_other_stores: BTreeMap<Pubkey, SeenState>,
}

#[derive(Debug)]
enum State {
    Standby,
    /// The role is still STANDBY, and nothing has changed yet.
    Attempt(attempt::Attempt),
    Takeover(takeover::Takeover),
    Active(active::ActiveOwner),
    StepDown(StepDown),
    /// The process exits, and ignores all events.
    Ended(RoleState),
}

/// Everything that this process knows of the current identity's store.
#[derive(Debug, Default)]
struct OpenStore {
    is_opening: bool,
    has_open_failed: bool,
    /// The id of the latest read, and the newest vote that was known when it was sent. Its answer must not be older.
    read: (ReadId, Option<Slot>),
    is_reading: bool,
    /// The latest answer and the vote that was known before it. This node's own claims and commands clear it.
    facts: Option<(StoreFacts, Option<Slot>)>,
    /// When the store is read next, and the time before which a failed attempt is not repeated.
    poll_at: Option<MonoTime>,
    retry_at: MonoTime,
    seen: SeenState,
    /// The newest term that a read or the watch has shown, and whether it is released.
    newest_owner: (Term, bool),
    /// The id of the silence that the first read has shown, if it has shown one.
    first_silence: Option<Option<u64>>,
    quarantine: Option<quarantine::Quarantine>,
    /// The last term that this process owned, why it stopped voting, and when.
    last_term: Option<(Term, Interruption, MonoTime)>,
    /// The number of this process's terms that have failed since it last sent a vote.
    failures: u32,
    successor: Option<handover::Successor>,
    /// The last logged objection without its digits, so that a lasting one is logged once.
    logged: String,
}

/// The newest state that an identity's store has shown. A store that later shows less is quarantined (I6).
#[derive(Clone, Copy, Debug, Default)]
struct SeenState {
    last_vote: Option<Slot>,
    watermark: Option<Slot>,
    /// Whether an operator has accepted that the store has lost its votes.
    is_loss_accepted: bool,
}

impl Machine {
    /// Creates a standby. `identity` is the staked identity, if it is known. `instance` must be random and new.
    pub fn new(config: Config, instance: InstanceId, identity: Option<Pubkey>, standby_identity: Pubkey) -> Self {
        Self {
            is_starting: identity.is_some() || config.role == ConfiguredRole::Secondary,
            config,
            instance,
            machine_id: None,
            dead_runs: Vec::new(),
            identity,
            standby_identity,
            state: State::Standby,
            now: MonoTime::ZERO,
            out: Vec::new(),
            chain: ChainStatus::default(),
            observed: Observation::default(),
            highest_tip: 0,
            last_takeover: None,
            commands: Default::default(),
            store: OpenStore::default(),
            seen_in_other_stores: BTreeMap::new(),
        }
    }

    /// Sets how this machine recognizes its own earlier processes. A mistake costs a needless change of owner at worst.
    pub fn on_machine(self, machine_id: Option<String>, dead_runs: Vec<InstanceId>) -> Self {
        Self { machine_id, dead_runs, ..self }
    }

    /// Returns the current role.
    pub fn role(&self) -> RoleState {
        match &self.state {
            State::Standby | State::Attempt(_) => RoleState::Standby,
            State::Takeover(takeover) => takeover.role,
            State::Active(_) => RoleState::Active,
            State::StepDown(StepDown { role, .. }) | State::Ended(role) => *role,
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
        let is_fresh = matches!(event, Event::StoreRead { read, .. } if read == self.store.read.0);
        if !self.is_about_previous_store(&event) {
            self.dispatch(event);
        }
        // Each state makes what progress it can after every event, so that a busy node misses no deadline.
        self.continue_takeover();
        self.continue_step_down();
        self.stand_by(is_fresh);
        if self.commands.waiting.is_empty() && !self.commands.queued.is_empty() {
            std::mem::take(&mut self.commands.queued).into_iter().for_each(|request| self.set_identity(request));
            self.stand_by(false);
        }
        self.continue_attempt();
        self.poll_store();
        self.date_quarantine();
        out.append(&mut self.out);
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::SetIdentity(request) => self.set_identity(request),
            _ if matches!(self.state, State::Ended(_)) => {}
            Event::Chain(chain) => {
                (self.chain, self.highest_tip) = (chain, self.highest_tip.max(chain.tip));
                self.follow_vote_account();
                self.takeover_chain();
            }
            Event::Observed(observed) => self.note_observation(observed),
            Event::StoreRead { read, facts } => self.store_read(read, *facts),
            Event::StoreUnavailable { call, reason } => {
                self.store.is_reading &= call != StoreCall::Read(self.store.read.0);
                self.attempt_unavailable(call, &reason);
                self.takeover_unavailable(&reason);
                self.active_unavailable(&reason);
            }
            Event::StoreQuarantined { reason } => self.distrust_store(&reason),
            Event::StoreOpened { identity } => self.store_opened(identity, None),
            Event::StoreNotOpened { identity, kind, reason } => self.store_opened(identity, Some((kind, reason))),
            Event::StoreRecovered { tower_forgotten } => self.end_quarantine(tower_forgotten),
            Event::OwnerChanged(owner) => self.owner_changed(owner.as_deref()),
            Event::IntentSeen(intent) => self.intent_seen(&intent),
            Event::IntentWritten => self.intent_written(),
            Event::SilenceWritten(term) => self.silence_written(term),
            Event::ClaimDone(claim) => self.claim_done(&claim),
            Event::ClaimRefused(facts) => self.claim_refused(*facts),
            Event::ClaimUnresolved { reason } => self.claim_unresolved(&reason),
            Event::TowerAdopted { last_vote, last_vote_replayed, free_from } => {
                self.history_adopted(last_vote, last_vote_replayed, free_from);
            }
            Event::TowerQuarantined { reason, safe_from } => self.history_unusable(reason, safe_from),
            Event::NodeIdentitySwitched(to) => self.gossip_switched(to),
            Event::Recorded { slot } => self.vote_recorded(slot),
            Event::VoteReleased => self.vote_sent(),
            Event::VoteUnreleased { reason } => self.vote_not_sent(&reason),
            Event::RecordFenced { by } => self.fenced(None, &by),
            Event::RecordTimeout { reason } => self.stop_at_once(ExitStatus::StoreLost, &reason),
            Event::LeaderSlotDone => self.production_halted(),
            Event::VotesSettled { last_claimed } => self.votes_settled(last_claimed),
            Event::Released | Event::ReleaseFailed => self.released(event == Event::Released),
            Event::SeenElsewhere { alive } => self.seen_in_gossip(alive),
            Event::VoteElsewhere { slot, voter_stopped } => self.foreign_vote(slot, voter_stopped),
            Event::Shutdown => self.exit(ReleaseCause::Exit, ExitStatus::Done, "asked to stop"),
            Event::GiveUp { reason } => self.exit(ReleaseCause::Failure, ExitStatus::Done, &reason),
            Event::CannotFollow { reason } => self.exit(ReleaseCause::Failure, ExitStatus::Refused, &reason),
            Event::Timer => {}
        }
    }

    /// Returns when `Event::Timer` is due.
    pub fn next_deadline(&self) -> Option<MonoTime> {
        let own = match &self.state {
            State::Standby => self.commands.answer_by,
            State::Attempt(attempt) => attempt.deadline.or(self.commands.answer_by),
            State::Takeover(takeover) => takeover.replay_until.or(Some(takeover.give_up_at)),
            State::StepDown(down) => down.deadline,
            State::Active(_) | State::Ended(_) => None,
        };
        own.into_iter().chain(self.store.poll_at).filter(|at| *at > self.now).min()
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
}
