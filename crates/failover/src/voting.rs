//! The voting driver records each vote in the vote store before it signs and sends it, and reserves each leader slot
//! there before its block is produced. It never blocks on the store.
//!
//! ```text
//!   voter, producer, role ──► queue ──► one request at a time ──► StoreWorker (blocks on the store)
//!   wire ◄── log ◄── sign ◄───────────── result ◄──────────────────┘
//! ```
//!
//! Votes and slots that arrive during one request are batched into the next. Signing a vote requires a proof that only
//! a durable write returns, so an unrecorded vote cannot be signed.

mod claims;
mod io;

mod queue;
#[cfg(test)]
mod tests;
mod votes;

pub use io::{MissedVote, VotingIo};

use {
    crate::{
        inputs::{StoreCommand, VotingInput},
        store_worker::{StoreRequest, StoreResult, Task, VoteCasts},
        voter::{VoteRequestId, VoterInput},
    },
    claims::Claims,
    queue::{NextRequest, Queue, QueuedTowerVote, QueuedVotes, Write},
    std::time::Duration,
    tandem_env::exit::Failure,
    tandem_fence::{error::RecordError, owned_term::votes::RecordedBatch},
    tandem_identity::{Permit, VoteKeys},
    tandem_monitor::latency::StoreLatency,
    tandem_role::event::Event as RoleEvent,
    tandem_types::{MonoTime, Pubkey, Slot},
};

/// The driver that records each vote of an identity in the vote store, then signs it, and then sends it.
#[doc(alias = "VotingService")]
pub struct VotingDriver<P> {
    io: P,
    keys: VoteKeys,
    vote_account: Option<Pubkey>,
    /// The permission to sign as the identity. It is `None` on a standby, or once the vote store reports a takeover.
    permit: Option<Permit>,
    queue: Queue,
    /// The one request that the store worker has not answered yet, and when it was submitted.
    in_flight: Option<(PendingRequest, MonoTime)>,
    claims: Claims,
    latency: StoreLatency,
}

/// The context of a vote store request, which is kept until its result arrives.
enum PendingRequest {
    Write { slots: Vec<Slot>, votes: Vec<QueuedVotes> },
    TowerVote { id: VoteRequestId, slot: Slot, timing: VoteTiming },
    Other,
}

/// The times from which a vote's latency is measured.
#[derive(Clone, Copy)]
struct VoteTiming {
    /// The time at which the voted block was frozen, or `None` if something other than that freeze triggered the vote.
    frozen_at: Option<MonoTime>,
    queued_at: MonoTime,
}

/// The settings of the [`VotingDriver`], which records, signs and sends votes.
pub struct VotingSetup {
    pub keys: VoteKeys,
    pub vote_account: Option<Pubkey>,
}

impl<P: VotingIo> VotingDriver<P> {
    /// Creates a driver that signs nothing until the role driver sends `StoreCommand::Resume`.
    pub fn new(io: P, setup: VotingSetup) -> Self {
        let VotingSetup { keys, vote_account } = setup;
        Self {
            io,
            keys,
            vote_account,
            permit: None,
            queue: Queue::default(),
            in_flight: None,
            claims: Claims::default(),
            latency: StoreLatency::default(),
        }
    }

    /// Handles one input without blocking. After the last one, call [`Self::submit_next`] to start the vote store call.
    pub fn take(&mut self, input: VotingInput) -> Result<(), Failure> {
        let queued_at = self.io.now();
        match input {
            VotingInput::Votes(order) => self.queue.push_votes(QueuedVotes { order, queued_at }),
            VotingInput::TowerVote { decision, frozen_at } => {
                self.queue.push_tower_vote(QueuedTowerVote { decision, timing: VoteTiming { frozen_at, queued_at } });
            }
            VotingInput::OpenHistory { term, floor, lacks_votes } => {
                self.queue.push_task(Task::OpenHistory { term, floor, lacks_votes })
            }
            VotingInput::Store(command) => self.queue.push_task(Task::Command(command)),
            VotingInput::ClaimSlot(slot) => match self.claims.take(slot) {
                Some(claim) => self.io.answer_slot(slot, Some(claim))?,
                None => self.queue.push_slots(vec![slot]),
            },
            VotingInput::UpcomingSlots(upcoming) => {
                let slots = upcoming.due(self.latency.recent_max());
                self.queue.push_slots(slots);
            }
            VotingInput::ReturnClaims(claims) => {
                self.queue.drop_slots();
                self.claims.return_all(claims, matches!(self.in_flight, Some((PendingRequest::Write { .. }, _))));
            }
            VotingInput::Completed(result) => self.complete(*result)?,
        }
        Ok(())
    }

    /// Submits the next vote store request, unless one is in flight. Requests that need no store are answered at once.
    pub fn submit_next(&mut self) -> Result<(), Failure> {
        while self.in_flight.is_none() {
            match self.queue.next() {
                None => break,
                Some(NextRequest::Write(write)) => self.submit_write(write)?,
                Some(NextRequest::TowerVote(vote)) => self.submit_tower_vote(vote)?,
                Some(NextRequest::Task(task)) => self.submit_task(task)?,
            }
        }
        Ok(())
    }

    /// Returns how long a vote store write usually takes, if this node votes and has enough samples.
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
        self.keys.prepare_votes(to_sign.collect());
        self.in_flight = Some((PendingRequest::Write { slots, votes }, submitted_at));
        Ok(())
    }

    fn submit_tower_vote(&mut self, vote: QueuedTowerVote) -> Result<(), Failure> {
        let QueuedTowerVote { decision, timing } = vote;
        let (id, slot) = (VoteRequestId(decision.id.0), decision.slot);
        if self.permit.is_none() {
            return self.refuse(Some(id), MissedVote::NotOwner);
        }
        self.in_flight =
            Some((PendingRequest::TowerVote { id, slot, timing }, self.submit(Task::TowerVote(decision))?));
        Ok(())
    }

    fn submit_task(&mut self, task: Task) -> Result<(), Failure> {
        match task {
            Task::Command(StoreCommand::HaltVotes) => {
                self.permit = None;
                return self.io.send_to_role(RoleEvent::VotesSettled { last_claimed: self.claims.highest() });
            }
            Task::Command(StoreCommand::Resume { permit }) => {
                self.permit = Some(permit);
                return Ok(());
            }
            Task::Command(
                StoreCommand::Release { .. }
                | StoreCommand::Open { .. }
                | StoreCommand::Claim { .. }
                | StoreCommand::Silence { .. },
            ) => {
                self.stop_signing();
            }
            Task::Command(StoreCommand::SetVoteAccount(account)) => self.vote_account = Some(account),
            Task::Command(_) | Task::OpenHistory { .. } | Task::Write { .. } | Task::TowerVote(_) => {}
        }
        self.in_flight = Some((PendingRequest::Other, self.submit(task)?));
        Ok(())
    }

    /// Hands a task to the store worker, and returns the time of submission.
    fn submit(&mut self, task: Task) -> Result<MonoTime, Failure> {
        assert!(self.in_flight.is_none(), "the store has at most one request in flight");
        let now = self.io.now();
        self.io.submit(StoreRequest { returned_claims: self.claims.take_returned(), task })?;
        Ok(now)
    }

    fn complete(&mut self, result: StoreResult) -> Result<(), Failure> {
        let (request, submitted_at) = self.in_flight.take().expect("invariant: a result answers a request");
        let now = self.io.now();
        match (request, result) {
            (PendingRequest::Write { slots, votes }, StoreResult::Written { batch, newest_vote }) => {
                match batch {
                    Ok(RecordedBatch { claims, votes: proof }) => {
                        assert_eq!(votes.len(), proof.len(), "each vote request has one result");
                        self.latency.note(now.since(submitted_at));
                        // Claims go first: a leader slot has a deadline of milliseconds, a vote one of eight slots.
                        self.claims.add(claims);
                        self.answer_claims(&slots)?;
                        let write = votes::CompletedWrite { newest_vote, at: now };
                        let mut results = votes.into_iter().zip(proof);
                        results.try_for_each(|(request, proof)| self.release_votes(request, proof, &write))
                    }
                    Err(error) => {
                        self.report(&error)?;
                        self.answer_claims(&slots)?;
                        votes.iter().try_for_each(|votes| self.refuse_for(votes.order.id, &error))
                    }
                }
            }
            (PendingRequest::TowerVote { id, slot, timing }, StoreResult::TowerVote(proof)) => match proof {
                Ok(proof) => {
                    self.latency.note(now.since(submitted_at));
                    self.release_tower_vote(proof, slot, timing)?;
                    self.io.send_to_voter(VoterInput::Answered { id, recorded: true })
                }
                Err(error) => {
                    self.report(&error)?;
                    self.refuse_for(Some(id), &error)
                }
            },
            (PendingRequest::Other, StoreResult::HistoryOpened { term, recorded }) => {
                self.io.send_to_voter(VoterInput::HistoryOpened { term, recorded })
            }
            (PendingRequest::Other, StoreResult::Claimed(claim)) => {
                self.latency = StoreLatency::starting_with(now.since(submitted_at));
                self.io.claimed(claim)
            }
            (PendingRequest::Other, StoreResult::Event(event)) => self.io.send_to_role(event),
            (PendingRequest::Other, StoreResult::Failed(error)) => self.report(&error),
            (PendingRequest::Other, StoreResult::Answered { event, answer }) => {
                event.into_iter().try_for_each(|event| self.io.send_to_role(event))?;
                answer();
                Ok(())
            }
            (PendingRequest::Other, StoreResult::Done) => Ok(()),
            _mismatch => Err(Failure::failed("the store worker's result does not fit its request")),
        }
    }

    /// Tells the block producer, for the leader slots that it waits for, whether the vote store has reserved them.
    fn answer_claims(&mut self, requested: &[Slot]) -> Result<(), Failure> {
        let answers = self.claims.take_answers(requested);
        answers.into_iter().try_for_each(|(slot, claim)| self.io.answer_slot(slot, claim))
    }

    fn stop_signing(&mut self) {
        self.permit = None;
        self.claims.return_reserved();
    }

    /// Logs a vote store error. If it ends our ownership of the identity, signing stops and the role driver is told.
    fn report(&mut self, error: &RecordError) -> Result<(), Failure> {
        self.io.refused(error);
        // After a planned handover, the leader slots that are already claimed stay with this node.
        if let RecordError::Fenced { by, successor: Some(successor) } = error {
            self.permit = None;
            self.io.send_to_role(RoleEvent::OwnerChanged(Some(successor.clone())))?;
            return self.io.send_to_role(RoleEvent::RecordFenced { by: by.clone() });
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
        self.io.send_to_role(event)
    }
}
