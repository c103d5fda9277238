//! The voting driver turns the voter's decisions and the producer's leader slots into store requests, and the results
//! into signed votes and slot claims. It never waits for the store.
//!
//! ```text
//!   voter, producer, role ──► queue ──► one request at a time ──► StoreWorker (blocks on the store)
//!   wire ◄── log ◄── sign ◄───────────── result ◄──────────────────┘
//! ```
//!
//! Whatever queues up during one request shares the next transaction. A vote is signed only from the value that the
//! store returns for a durable write, so no step can be left out.

mod claims;
mod latency;
mod port;
mod queue;
#[cfg(test)]
mod tests;
mod votes;

pub use port::{MissedVote, PromisePort};

use {
    crate::{
        orders::{PromiseInput, StoreCommand},
        store_worker::{StoreRequest, StoreResult, Task, VoteCasts},
        voter::{VoteRequestId, VoterInput},
    },
    claims::Claims,
    latency::StoreLatency,
    queue::{Next, Queue, QueuedTowerVote, QueuedVotes, Write},
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_identity::{HashedVotes, Permit, VoteKeys},
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{RecordError, RecordedBatch},
    tandem_types::{Pubkey, Slot, Tick},
};

/// Sequences record, sign and send for one identity.
pub struct PromiseShell<P> {
    port: P,
    keys: VoteKeys,
    vote_account: Option<Pubkey>,
    shred_version: u16,
    /// Is present while the role machine lets this node vote and lead, and the store has not refused it.
    permit: Option<Permit>,
    queue: Queue,
    /// The one request that the store worker has not answered yet, and when it was submitted.
    in_flight: Option<(InFlight, Tick)>,
    claims: Claims,
    latency: StoreLatency,
}

/// The context of a store request, which is kept until its result arrives.
enum InFlight {
    Write { slots: Vec<Slot>, votes: Vec<QueuedVotes>, hashed: HashedVotes },
    TowerVote { id: VoteRequestId, slot: Slot, timing: VoteTiming },
    Other,
}

/// The times from which a vote's latency is measured.
#[derive(Clone, Copy)]
struct VoteTiming {
    /// When the block was frozen, if the vote has waited for nothing else.
    frozen_at: Option<Tick>,
    queued_at: Tick,
}

/// The driver's settings.
pub struct PromiseSetup {
    pub keys: VoteKeys,
    pub vote_account: Option<Pubkey>,
    /// The cluster's shred version, which is part of every Alpenglow vote's signed bytes.
    pub shred_version: u16,
}

impl<P: PromisePort> PromiseShell<P> {
    /// Creates a driver that signs nothing until the role driver sends `StoreCommand::Resume`.
    pub fn new(port: P, setup: PromiseSetup) -> Self {
        let PromiseSetup { keys, vote_account, shred_version } = setup;
        Self {
            port,
            keys,
            vote_account,
            shred_version,
            permit: None,
            queue: Queue::default(),
            in_flight: None,
            claims: Claims::default(),
            latency: StoreLatency::default(),
        }
    }

    /// Takes one input without waiting. Call [`Self::submit_next`] once all waiting inputs are taken.
    pub fn take(&mut self, input: PromiseInput) -> Result<(), Failure> {
        let queued_at = self.port.now();
        match input {
            PromiseInput::Votes(order) => self.queue.push_votes(QueuedVotes { order, queued_at }),
            PromiseInput::TowerVote { decision, frozen_at } => {
                self.queue.push_tower_vote(QueuedTowerVote { decision, timing: VoteTiming { frozen_at, queued_at } });
            }
            PromiseInput::OpenHistory { term, floor } => self.queue.push_task(Task::OpenHistory { term, floor }),
            PromiseInput::Store(command) => self.queue.push_task(Task::Command(command)),
            PromiseInput::ClaimSlot(slot) => match self.claims.take(slot) {
                Some(claim) => self.port.answer_slot(slot, Some(claim))?,
                None => self.queue.push_slots(vec![slot]),
            },
            PromiseInput::UpcomingSlots(upcoming) => {
                let slots = upcoming.due(self.latency.recent_max());
                self.queue.push_slots(slots);
            }
            PromiseInput::ReturnClaims(claims) => {
                self.queue.drop_slots();
                self.claims.return_all(claims, matches!(self.in_flight, Some((InFlight::Write { .. }, _))));
            }
            PromiseInput::Completed(result) => self.complete(*result)?,
        }
        Ok(())
    }

    /// Submits the next request, unless one is in flight. Answers on the way what needs no store.
    pub fn submit_next(&mut self) -> Result<(), Failure> {
        while self.in_flight.is_none() {
            match self.queue.next() {
                None => break,
                Some(Next::Write(write)) => self.submit_write(write)?,
                Some(Next::TowerVote(vote)) => self.submit_tower_vote(vote)?,
                Some(Next::Task(task)) => self.submit_task(task)?,
            }
        }
        Ok(())
    }

    /// Returns how long a write usually takes, while this node votes and has made enough writes to tell.
    pub fn write_latency(&self) -> Option<Duration> {
        self.permit.as_ref().and_then(|_| self.latency.typical())
    }

    fn submit_write(&mut self, write: Write) -> Result<(), Failure> {
        let Write { mut slots, votes } = write;
        if self.permit.is_none() {
            self.answer_claims(&slots)?;
            return votes.iter().try_for_each(|votes| self.refuse(votes.order.id, MissedVote::NotOwner));
        }
        self.claims.keep_unclaimed(&mut slots);
        if slots.is_empty() && votes.is_empty() {
            return Ok(());
        }
        let casts = |votes: &QueuedVotes| VoteCasts { casts: votes.order.votes.clone(), root: votes.order.root };
        let submitted_at =
            self.submit(Task::Write { slots: slots.clone(), votes: votes.iter().map(casts).collect() })?;
        // Hashing to the curve is a third of a signature's work and needs no key, so it overlaps the store's write.
        let to_sign = votes.iter().flat_map(|votes| &votes.order.votes).map(|cast| cast.vote);
        let hashed = self.keys.hash_votes(to_sign, self.shred_version);
        self.in_flight = Some((InFlight::Write { slots, votes, hashed }, submitted_at));
        Ok(())
    }

    fn submit_tower_vote(&mut self, vote: QueuedTowerVote) -> Result<(), Failure> {
        let QueuedTowerVote { decision, timing } = vote;
        let (id, slot) = (VoteRequestId(decision.id.0), decision.slot);
        if self.permit.is_none() {
            return self.refuse(Some(id), MissedVote::NotOwner);
        }
        self.in_flight = Some((InFlight::TowerVote { id, slot, timing }, self.submit(Task::TowerVote(decision))?));
        Ok(())
    }

    fn submit_task(&mut self, task: Task) -> Result<(), Failure> {
        match task {
            Task::Command(StoreCommand::HaltVotes) => {
                self.permit = None;
                return self.port.tell_role(RoleEvent::VotesSettled { last_claimed: self.claims.highest() });
            }
            Task::Command(StoreCommand::Resume { permit }) => {
                self.permit = Some(permit);
                return Ok(());
            }
            Task::Command(StoreCommand::Release { .. } | StoreCommand::Open { .. } | StoreCommand::Claim { .. }) => {
                self.stop_signing();
            }
            Task::Command(_) | Task::OpenHistory { .. } | Task::Write { .. } | Task::TowerVote(_) => {}
        }
        self.in_flight = Some((InFlight::Other, self.submit(task)?));
        Ok(())
    }

    /// Hands a task to the store worker, and returns the time.
    fn submit(&mut self, task: Task) -> Result<Tick, Failure> {
        assert!(self.in_flight.is_none(), "the store has at most one request in flight");
        let now = self.port.now();
        self.port.submit(StoreRequest { returned_claims: self.claims.take_returned(), task })?;
        Ok(now)
    }

    fn complete(&mut self, result: StoreResult) -> Result<(), Failure> {
        let (request, submitted_at) = self.in_flight.take().expect("invariant: a result answers a request");
        let now = self.port.now();
        match (request, result) {
            (InFlight::Write { slots, votes, hashed }, StoreResult::Written { batch, newest_vote }) => match batch {
                Ok(RecordedBatch { claims, votes: promised }) => {
                    assert_eq!(votes.len(), promised.len(), "each vote request has one result");
                    self.latency.add(now.since(submitted_at));
                    // Claims go first: a leader slot has a deadline of milliseconds, a vote one of eight slots.
                    self.claims.add(claims);
                    self.answer_claims(&slots)?;
                    let write = votes::CompletedWrite { hashed, newest_vote, at: now };
                    let mut results = votes.into_iter().zip(promised);
                    results.try_for_each(|(request, promised)| self.release_votes(request, promised, &write))
                }
                Err(error) => {
                    self.report(&error)?;
                    self.answer_claims(&slots)?;
                    votes.iter().try_for_each(|votes| self.refuse_for(votes.order.id, &error))
                }
            },
            (InFlight::TowerVote { id, slot, timing }, StoreResult::TowerVote(promised)) => match promised {
                Ok(promised) => {
                    self.latency.add(now.since(submitted_at));
                    self.release_tower_vote(promised, slot, timing)?;
                    self.port.tell_voter(VoterInput::Answered { id, recorded: true })
                }
                Err(error) => {
                    self.report(&error)?;
                    self.refuse_for(Some(id), &error)
                }
            },
            (InFlight::Other, StoreResult::HistoryOpened { term, recorded }) => {
                self.port.tell_voter(VoterInput::HistoryOpened { term, recorded })
            }
            (InFlight::Other, StoreResult::Claimed(claim)) => {
                self.latency = StoreLatency::starting_with(now.since(submitted_at));
                self.port.claimed(claim)
            }
            (InFlight::Other, StoreResult::Event(event)) => self.port.tell_role(event),
            (InFlight::Other, StoreResult::Failed(error)) => self.report(&error),
            (InFlight::Other, StoreResult::Answered { event, answer }) => {
                event.into_iter().try_for_each(|event| self.port.tell_role(event))?;
                answer();
                Ok(())
            }
            (InFlight::Other, StoreResult::Done) => Ok(()),
            _mismatch => Err(Failure::failed("the store worker's result does not fit its request")),
        }
    }

    /// Gives the producer the claims that it waits for, and refuses those of `requested` that have not come.
    fn answer_claims(&mut self, requested: &[Slot]) -> Result<(), Failure> {
        let answers = self.claims.take_answers(requested);
        answers.into_iter().try_for_each(|(slot, claim)| self.port.answer_slot(slot, claim))
    }

    fn stop_signing(&mut self) {
        self.permit = None;
        self.claims.return_reserved();
    }

    /// Logs a refusal of the store. If it ends this node's term, nothing more is signed and the role driver is told.
    fn report(&mut self, error: &RecordError) -> Result<(), Failure> {
        self.port.refused(error);
        // After a planned handover, the leader slots that are already claimed stay with this node.
        if let RecordError::Fenced { by, successor: Some(successor) } = error {
            self.permit = None;
            self.port.tell_role(RoleEvent::OwnerChanged(Some(successor.clone())))?;
            return self.port.tell_role(RoleEvent::RecordFenced { by: by.clone() });
        }
        tracing::warn!("{error}");
        let event = match error {
            RecordError::Fenced { by, .. } => RoleEvent::RecordFenced { by: by.clone() },
            RecordError::StoreLost { .. } => RoleEvent::RecordTimeout { reason: error.to_string() },
            RecordError::Quarantined { reason, .. } => RoleEvent::StoreQuarantined { reason: reason.clone() },
            // Only this one decision was at fault, or the term had ended before.
            _other => return Ok(()),
        };
        self.stop_signing();
        self.port.tell_role(event)
    }
}
