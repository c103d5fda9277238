//! The Votor driver runs the Alpenglow voter. It feeds blocks, votes and certificates to Votor, passes Votor's
//! decisions to the voting driver, and loads the vote history when this machine takes over.

use {
    crate::{
        orders::{Prepared, PromiseInput, VoteRequest},
        voter::{VoteRequestId, VoterInput},
    },
    tandem_bls::{AggregateSignature, Vote},
    tandem_env::exit::Failure,
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{Cast, Recorded},
    tandem_types::{Slot, Term, Tick},
    tandem_votor::{Block, Certificate, Effect, Event, Fault, Ignored, Proposal, Record, RecordId, Start, Voter},
};

/// Performs the effects of the Votor driver. An error ends the node.
pub trait VotorPort {
    /// Sends an input to the voting driver, which answers with a `VoterInput`.
    fn tell_promise(&mut self, input: PromiseInput) -> Result<(), Failure>;
    /// Tells the role driver that the vote history is loaded.
    fn prepared(&mut self, prepared: Prepared) -> Result<(), Failure>;
    /// Sends an event to the role driver.
    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure>;
    /// Sends a certificate to all other voters.
    fn pass_on(&mut self, certificate: &Certificate<AggregateSignature>) -> Result<(), Failure>;
    /// Reports a finalized block, which may not have been replayed here yet.
    fn finalized(&mut self, block: Block) -> Result<(), Failure>;
    /// Reports that the window beginning with `first` may be built on `parent`, whoever leads it.
    fn parent_ready(&mut self, first: Slot, parent: Block) -> Result<(), Failure>;
    /// Asks repair for a certified block that is missing.
    fn fetch(&mut self, block: Block) -> Result<(), Failure>;
    /// Counts an event that Votor has ignored.
    fn ignored(&mut self, what: &Ignored);
}

/// Drives Votor for one node.
pub struct VotorShell {
    voter: Voter<AggregateSignature>,
    effects: Vec<Effect<AggregateSignature>>,
    /// The term whose vote history is being loaded.
    term: Option<Term>,
    /// The loaded vote history, which Votor adopts when it is activated.
    prepared: Option<Record>,
    /// The slot of the block that is being handled, and when it was frozen.
    frozen: Option<(Slot, Tick)>,
}

impl VotorShell {
    /// Creates a driver that follows the cluster and does not vote yet.
    pub fn new(now: Tick, start: Start) -> Self {
        let mut effects = vec![];
        let voter = Voter::new(now, start, &mut effects);
        Self { voter, effects, term: None, prepared: None, frozen: None }
    }

    /// Returns when `Event::Timer` is due.
    pub fn next_deadline(&self) -> Tick {
        self.voter.next_deadline()
    }

    /// Returns the certificates that finalize the newest finalized block, for our next block's footer.
    pub fn finality(&self) -> Vec<&Certificate<AggregateSignature>> {
        self.voter.finality()
    }

    /// Returns the newest finalized slot.
    pub fn finalized(&self) -> Slot {
        self.voter.finalized()
    }

    /// Returns true if the pool can count this vote of all these voters as one aggregate.
    pub fn admits(&self, ranks: &[usize], vote: Vote) -> bool {
        self.voter.admits(ranks, vote)
    }

    /// Returns true if the voter has already cast a vote that forbids this one.
    pub fn conflicts(&self, rank: usize, vote: Vote) -> bool {
        self.voter.conflicts(rank, vote)
    }

    /// Handles a vote, a certificate, a new epoch or a timeout.
    pub fn event(
        &mut self,
        now: Tick,
        event: Event<AggregateSignature>,
        port: &mut impl VotorPort,
    ) -> Result<(), Failure> {
        self.voter.handle(now, event, &mut self.effects);
        self.perform(port)
    }

    /// Handles a block that replay has frozen at the time `at`.
    pub fn frozen(
        &mut self,
        now: Tick,
        (block, parent): (Block, Block),
        at: Tick,
        port: &mut impl VotorPort,
    ) -> Result<(), Failure> {
        self.event(now, Event::Received { block, parent }, port)?;
        self.frozen = Some((block.slot, at));
        let told = self.event(now, Event::Frozen(block), port);
        self.frozen = None;
        told
    }

    /// Handles an input of the role driver or the voting driver. The caller counts `VoterInput::Signed` itself, because
    /// that takes our rank in the epoch.
    pub fn take(&mut self, now: Tick, input: VoterInput, port: &mut impl VotorPort) -> Result<(), Failure> {
        match input {
            VoterInput::Prepare(takeover) => self.prepare(takeover.term, takeover.outlives, port),
            VoterInput::HistoryOpened { term, recorded } => self.opened(term, recorded, port),
            VoterInput::Activate => match self.prepared.take() {
                Some(record) => self.event(now, Event::Adopt(record), port),
                None => Ok(()),
            },
            VoterInput::StandDown => {
                (self.term, self.prepared) = (None, None);
                self.event(now, Event::StandDown, port)
            }
            VoterInput::Answered { id, recorded } => self.answered(now, RecordId(id.0), recorded, port),
            VoterInput::Signed(_) => Ok(()),
        }
    }

    fn prepare(&mut self, term: Term, outlives: Option<Slot>, port: &mut impl VotorPort) -> Result<(), Failure> {
        (self.term, self.prepared) = (Some(term), None);
        // Nothing is finalized yet when a cluster begins.
        let begins = outlives.is_none() && self.voter.finality().is_empty();
        // The voters of a new cluster have cast no vote yet. With a higher floor they would wait for each other.
        let floor = match begins {
            true => self.voter.root().slot,
            false => self.voter.floor_without_record().max(outlives.unwrap_or(0)),
        };
        port.tell_promise(PromiseInput::OpenHistory { term, floor })
    }

    fn opened(&mut self, term: Term, recorded: Recorded, port: &mut impl VotorPort) -> Result<(), Failure> {
        if self.term != Some(term) {
            return Ok(());
        }
        let Recorded { closed: floor, newest: last_vote, votes } = recorded;
        self.prepared = Some(Record { votes, floor });
        // There are no lockouts, so there is no block to wait for.
        port.prepared(Prepared { term, last_vote, block: None, last_vote_replayed: true, free_from: 0 })
    }

    fn answered(&mut self, now: Tick, id: RecordId, recorded: bool, port: &mut impl VotorPort) -> Result<(), Failure> {
        self.voter.handle(now, if recorded { Event::Recorded(id) } else { Event::Refused(id) }, &mut self.effects);
        let is_late = self.effects.iter().any(|effect| matches!(effect, Effect::Ignored(Ignored::StaleAnswer(_))));
        self.perform(port)?;
        if recorded || is_late {
            return Ok(());
        }
        // Votor decides nothing more in this term. An owner that stayed would look alive and never vote again.
        let reason = "the store refused a vote of Alpenglow".to_owned();
        port.tell_role(RoleEvent::TowerQuarantined { reason, safe_from: None })
    }

    fn perform(&mut self, port: &mut impl VotorPort) -> Result<(), Failure> {
        let mut repeated = Vec::new();
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Record { id, votes, root } => {
                    let votes: Vec<Cast> = votes.into_iter().map(cast).collect();
                    let notarizes = |slot| {
                        votes.iter().any(|cast| matches!(cast.vote, Vote::Notarize { slot: of, .. } if of == slot))
                    };
                    let frozen_at = self.frozen.filter(|(slot, _)| notarizes(*slot)).map(|(_, at)| at);
                    let id = Some(VoteRequestId(id.0));
                    port.tell_promise(PromiseInput::Votes(VoteRequest { id, votes, root, frozen_at }))?;
                }
                // The store does not check the parent of a vote that it has already recorded.
                Effect::Repeat(vote) => repeated.push(Cast { vote, parent: None }),
                Effect::Certificate(certificate) => port.pass_on(&certificate)?,
                Effect::Fetch(block) => port.fetch(block)?,
                Effect::Finalized(block) => port.finalized(block)?,
                Effect::ParentReady { slot, parent } => port.parent_ready(slot, parent)?,
                // The follower sets the root, because it also sees the certificates in block footers.
                Effect::Root(_) => {}
                Effect::Fault(fault @ Fault::Record(_)) => {
                    port.tell_role(RoleEvent::TowerQuarantined { reason: fault.to_string(), safe_from: None })?;
                }
                Effect::Fault(fault) => return Err(Failure::failed(fault)),
                Effect::Ignored(ignored) => port.ignored(&ignored),
            }
        }
        if repeated.is_empty() {
            return Ok(());
        }
        let root = self.voter.root().slot;
        port.tell_promise(PromiseInput::Votes(VoteRequest { id: None, votes: repeated, root, frozen_at: None }))
    }
}

fn cast(proposal: Proposal) -> Cast {
    let Proposal { vote, parent } = proposal;
    Cast { vote, parent: parent.map(|parent| (parent.slot, parent.id)) }
}
