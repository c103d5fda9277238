//! The ballot shell, for clusters of Alpenglow: brings blocks, ballots and certificates to the voter, its ballots to the promise shell, and the record
//! of what was said before into use when the role shell says so.

use {
    crate::orders::{BallotOrder, Prepared},
    tandem_bls::{Ballot, SignatureSum},
    tandem_env::exit::Failure,
    tandem_role::event::Event as RoleEvent,
    tandem_tower_storage::{Cast, Recorded},
    tandem_types::{Slot, Term, Tick},
    tandem_votor::{Block, Certificate, Effect, Event, Fault, Ignored, Proposal, Record, RecordId, Start, Voter},
};

/// What the ballot shell needs of the node, or of the world, around it. An error ends the node.
pub trait BallotPort {
    /// To the promise shell, which answers by `BallotShell::opened`. `floor`: if there is no record, no slot up to this one is ever voted in.
    fn open_record(&mut self, term: Term, floor: Slot) -> Result<(), Failure>;
    /// To the promise shell, which answers by `BallotShell::answered`, and gives the signed ballots back as events.
    fn record(&mut self, order: BallotOrder) -> Result<(), Failure>;
    fn prepared(&mut self, prepared: Prepared) -> Result<(), Failure>;
    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure>;
    /// To all other voters.
    fn pass_on(&mut self, certificate: &Certificate<SignatureSum>) -> Result<(), Failure>;
    /// In the whole cluster, executed here or not.
    fn finalized(&mut self, block: Block) -> Result<(), Failure>;
    /// The window that begins with `first` may be built on this block, whoever leads it.
    fn parent_ready(&mut self, first: Slot, parent: Block) -> Result<(), Failure>;
    /// Others hold this block for good, and it is not here.
    fn fetch(&mut self, block: Block) -> Result<(), Failure>;
    fn ignored(&mut self, what: &Ignored);
}

pub struct BallotShell {
    voter: Voter<SignatureSum>,
    effects: Vec<Effect<SignatureSum>>,
    /// Whose record is being read.
    term: Option<Term>,
    /// Read, in use from `activate` on.
    prepared: Option<Record>,
    /// The block that is told of just now, and when it was frozen.
    frozen: Option<(Slot, Tick)>,
}

impl BallotShell {
    /// Follows, and says nothing yet.
    pub fn new(now: Tick, start: Start) -> Self {
        let mut effects = vec![];
        let voter = Voter::new(now, start, &mut effects);
        Self { voter, effects, term: None, prepared: None, frozen: None }
    }

    /// When `Event::Timer` is wanted, if nothing else happens before.
    pub fn next_deadline(&self) -> Tick {
        self.voter.next_deadline()
    }

    /// Why the last final block is so: for the footer of our own next one.
    pub fn finality(&self) -> Vec<&Certificate<SignatureSum>> {
        self.voter.finality()
    }

    /// The last final slot.
    pub fn finalized(&self) -> Slot {
        self.voter.finalized()
    }

    /// Whether these voters can be counted as one: see `Event::Ballots`.
    pub fn admits(&self, ranks: &[usize], ballot: Ballot) -> bool {
        self.voter.admits(ranks, ballot)
    }

    /// What is heard and seen: blocks, ballots, certificates, epochs, the time.
    pub fn event(&mut self, now: Tick, event: Event<SignatureSum>, port: &mut impl BallotPort) -> Result<(), Failure> {
        self.voter.handle(now, event, &mut self.effects);
        self.perform(port)
    }

    /// All of a block is here, and it was executed; frozen at that time.
    pub fn frozen(
        &mut self,
        now: Tick,
        (block, parent): (Block, Block),
        at: Tick,
        port: &mut impl BallotPort,
    ) -> Result<(), Failure> {
        self.event(now, Event::Received { block, parent }, port)?;
        self.frozen = Some((block.slot, at));
        let told = self.event(now, Event::Frozen(block), port);
        self.frozen = None;
        told
    }

    /// The identity was claimed. `outlives`: without a record, owners before us may have voted up to here. `None`: nobody can have.
    pub fn prepare(&mut self, term: Term, outlives: Option<Slot>, port: &mut impl BallotPort) -> Result<(), Failure> {
        (self.term, self.prepared) = (Some(term), None);
        // Whatever has become final since then was not final when the cluster began.
        let begins = outlives.is_none() && self.voter.finality().is_empty();
        // The voters of a new cluster have said nothing after the block that they begin with, and would wait for each other for ever.
        let floor = match begins {
            true => self.voter.root().slot,
            false => self.voter.floor_without_record().max(outlives.unwrap_or(0)),
        };
        port.open_record(term, floor)
    }

    /// The promise shell's answer: what binds us.
    pub fn opened(&mut self, term: Term, recorded: Recorded, port: &mut impl BallotPort) -> Result<(), Failure> {
        if self.term != Some(term) {
            return Ok(());
        }
        let Recorded { closed: floor, newest: last_vote, ballots } = recorded;
        self.prepared = Some(Record { ballots, floor });
        // There are no lockouts, so there is no block to wait for.
        port.prepared(Prepared { term, last_vote, block: None, last_vote_replayed: true, free_from: 0 })
    }

    /// May vote from now on, bound by the record that was read.
    pub fn activate(&mut self, now: Tick, port: &mut impl BallotPort) -> Result<(), Failure> {
        let Some(record) = self.prepared.take() else { return Ok(()) };
        self.event(now, Event::Adopt(record), port)
    }

    /// Votes no more until the next `activate`.
    pub fn stand_down(&mut self, now: Tick, port: &mut impl BallotPort) -> Result<(), Failure> {
        (self.term, self.prepared) = (None, None);
        self.event(now, Event::StandDown, port)
    }

    /// The promise shell's answer to an order with a number.
    pub fn answered(
        &mut self,
        now: Tick,
        id: RecordId,
        recorded: bool,
        port: &mut impl BallotPort,
    ) -> Result<(), Failure> {
        self.voter.handle(now, if recorded { Event::Recorded(id) } else { Event::Refused(id) }, &mut self.effects);
        let is_late = self.effects.iter().any(|effect| matches!(effect, Effect::Ignored(Ignored::StaleAnswer(_))));
        self.perform(port)?;
        if recorded || is_late {
            return Ok(());
        }
        // The voter says nothing more under this record. An owner that stayed would look alive, and never vote again.
        let reason = "the store refused a vote of Alpenglow".to_owned();
        port.tell_role(RoleEvent::TowerQuarantined { reason, safe_from: None })
    }

    fn perform(&mut self, port: &mut impl BallotPort) -> Result<(), Failure> {
        let mut repeated = Vec::new();
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Record { id, ballots, root } => {
                    let ballots: Vec<Cast> = ballots.into_iter().map(cast).collect();
                    let notarizes = |slot| {
                        ballots
                            .iter()
                            .any(|cast| matches!(cast.ballot, Ballot::Notarize { slot: of, .. } if of == slot))
                    };
                    let frozen_at = self.frozen.filter(|(slot, _)| notarizes(*slot)).map(|(_, at)| at);
                    port.record(BallotOrder { id: Some(id), ballots, root, frozen_at })?;
                }
                // It is in the record: what it was built on is not asked for again.
                Effect::Repeat(ballot) => repeated.push(Cast { ballot, parent: None }),
                Effect::Certificate(certificate) => port.pass_on(&certificate)?,
                Effect::Fetch(block) => port.fetch(block)?,
                Effect::Finalized(block) => port.finalized(block)?,
                Effect::ParentReady { slot, parent } => port.parent_ready(slot, parent)?,
                // The follower says what is rooted here: it has the word of footers too.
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
        port.record(BallotOrder { id: None, ballots: repeated, root: self.voter.root().slot, frozen_at: None })
    }
}

fn cast(proposal: Proposal) -> Cast {
    let Proposal { ballot, parent } = proposal;
    Cast { ballot, parent: parent.map(|parent| (parent.slot, parent.id)) }
}
