//! The Tower shell runs the Tower BFT voter. It feeds blocks and votes to the voter, passes its decisions to the
//! promise shell, and adopts the claimed tower when this machine takes over.

use {
    crate::{
        orders::Prepared,
        voter::{Takeover, VoteRequestId, VoterInput},
    },
    std::collections::BTreeMap,
    tandem_env::exit::Failure,
    tandem_role::event::Event as RoleEvent,
    tandem_types::{BlockKey, Pubkey, Slot, Tick},
    tandem_vote::{
        Adopted, Config, Decision, DecisionId, DecisionKind, Effect, Event, FrozenBlock, Hold, Ignored, Now,
        Quarantine, Voter,
    },
};

/// What the vote shell needs of the node, or of the world, around it. An error ends the node.
pub trait TowerPort {
    /// Whether this very block was replayed here, and is not below the root.
    fn is_replayed(&self, block: &BlockKey) -> bool;
    /// A vote of our vote account was seen on its way.
    fn saw_own_vote(&mut self, slot: Slot);
    /// Asks the promise shell, which answers with `VoterInput::Answered`. A refreshed vote has no `frozen_at`.
    fn record(&mut self, decision: Decision, frozen_at: Option<Tick>) -> Result<(), Failure>;
    fn prepared(&mut self, prepared: Prepared) -> Result<(), Failure>;
    fn tell_role(&mut self, event: RoleEvent) -> Result<(), Failure>;
    /// The block to build on. `may_lead`: enough of the cluster has seen the last block of ours below it.
    fn reset(&mut self, to: BlockKey, may_lead: bool) -> Result<(), Failure>;
    /// Our root. `majority`: what two thirds of the stake have rooted.
    fn root(&mut self, block: BlockKey, majority: Option<Slot>) -> Result<(), Failure>;
    fn majority_root(&mut self, slot: Slot);
    fn confirmed(&mut self, block: BlockKey);
    fn duplicate_confirmed(&mut self, block: BlockKey) -> Result<(), Failure>;
    /// No vote for now, and why.
    fn held(&mut self, hold: &Hold);
    fn ignored(&mut self, what: &Ignored);
}

pub struct TowerShell {
    voter: Voter,
    vote_account: Option<Pubkey>,
    /// Claimed and looked at, in use from `activate` on.
    prepared: Option<Adopted>,
    /// When the newest blocks were frozen, for the vote path's timing.
    frozen_at: BTreeMap<Slot, Tick>,
    effects: Vec<Effect>,
}

const FROZEN_SLOTS_KEPT: u64 = 64;
/// A vote of ours so far ahead of the root was never cast by a validator (agave: MAX_VOTE_SLOT_DISTANCE_FROM_ROOT); to believe it would
/// make every store look too old for ever.
const OWN_VOTE_DISTANCE_MAX: u64 = 50_000;

impl TowerShell {
    /// `root` is frozen: the genesis block, or the ledger's root.
    pub fn new(config: Config, root: FrozenBlock, vote_account: Option<Pubkey>) -> Self {
        Self {
            voter: Voter::new(config, root, []),
            vote_account,
            prepared: None,
            frozen_at: BTreeMap::new(),
            effects: Vec::new(),
        }
    }

    /// Returns the Tower BFT state machine.
    pub fn voter(&self) -> &Voter {
        &self.voter
    }

    /// Returns when [`Self::timer`] is due.
    pub fn next_deadline(&self) -> Option<Tick> {
        self.voter.next_deadline()
    }

    /// Handles a block that replay has frozen at the time `at`.
    pub fn frozen(&mut self, now: Now, block: FrozenBlock, at: Tick, port: &mut impl TowerPort) -> Result<(), Failure> {
        self.frozen_at = self.frozen_at.split_off(&block.key.slot.saturating_sub(FROZEN_SLOTS_KEPT));
        self.frozen_at.insert(block.key.slot, at);
        self.event(now, Event::Frozen(block), port)
    }

    /// Votes seen in gossip, on the vote port or in blocks; signatures checked.
    pub fn seen(&mut self, now: Now, votes: Vec<(Pubkey, BlockKey)>, port: &mut impl TowerPort) -> Result<(), Failure> {
        for (vote_account, block) in votes {
            let sane = block.slot <= self.voter.view().root.slot.saturating_add(OWN_VOTE_DISTANCE_MAX);
            if Some(vote_account) == self.vote_account && sane {
                port.saw_own_vote(block.slot);
            }
            self.voter.handle(now, Event::GossipVote { vote_account, block }, &mut self.effects);
        }
        self.perform(port)
    }

    /// What the voter is told besides: a block that replay has dropped, another version of one.
    pub fn event(&mut self, now: Now, event: Event, port: &mut impl TowerPort) -> Result<(), Failure> {
        self.voter.handle(now, event, &mut self.effects);
        self.perform(port)
    }

    /// Handles an input of the role shell or the promise shell.
    pub fn take(&mut self, now: Now, input: VoterInput, port: &mut impl TowerPort) -> Result<(), Failure> {
        match input {
            VoterInput::Prepare(takeover) => self.prepare(*takeover, port),
            VoterInput::Activate => match self.prepared.take() {
                Some(adopted) => self.event(now, Event::Adopt(adopted), port),
                None => Ok(()),
            },
            VoterInput::StandDown => {
                self.prepared = None;
                self.event(now, Event::StandDown, port)
            }
            VoterInput::Answered { id: VoteRequestId(id), recorded } => {
                let id = DecisionId(id);
                self.event(now, if recorded { Event::Recorded { id } } else { Event::Refused { id } }, port)
            }
            // These answer requests that only the Alpenglow voter makes.
            VoterInput::HistoryOpened { .. } | VoterInput::Signed(_) => Ok(()),
        }
    }

    /// Examines the claimed tower, which the voter adopts when it is activated.
    fn prepare(&mut self, takeover: Takeover, port: &mut impl TowerPort) -> Result<(), Failure> {
        let Takeover { term, identity, tower: adopted, .. } = takeover;
        self.voter.speak_for(identity);
        let block = adopted.last_vote.map(|last| last.block);
        let last_vote_replayed = block.is_none_or(|block| port.is_replayed(&block));
        let free_from = self.voter.free_from(&adopted);
        self.prepared = Some(adopted);
        let last_vote = block.map(|block| block.slot);
        port.prepared(Prepared { term, last_vote, block, last_vote_replayed, free_from })
    }

    /// To be called when `next_deadline` has come. False: nothing can be done about it now, and there is no use in asking again before
    /// something else has happened.
    pub fn timer(&mut self, now: Now, port: &mut impl TowerPort) -> Result<bool, Failure> {
        let deadline = self.voter.next_deadline();
        self.voter.handle(now, Event::Timer, &mut self.effects);
        let idle = self.effects.is_empty() && self.voter.next_deadline() == deadline;
        self.perform(port)?;
        Ok(!idle)
    }

    fn perform(&mut self, port: &mut impl TowerPort) -> Result<(), Failure> {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Decide(decision) => {
                    let frozen_at = match decision.kind {
                        DecisionKind::Vote => self.frozen_at.get(&decision.slot).copied(),
                        DecisionKind::Refresh => None,
                    };
                    port.record(decision, frozen_at)?;
                }
                Effect::Reset { to } => port.reset(to, self.voter.may_lead(to.slot.saturating_add(1), &to))?,
                Effect::Root(block) => port.root(block, self.voter.view().supermajority_root)?,
                Effect::OptimisticallyConfirmed(block) => port.confirmed(block),
                Effect::DuplicateConfirmed(block) => port.duplicate_confirmed(block)?,
                Effect::SupermajorityRoot(slot) => port.majority_root(slot),
                Effect::Held(hold) => port.held(&hold),
                Effect::Quarantine(quarantine) => {
                    let reason = format!("{quarantine:?}");
                    tracing::warn!("the voter stops: {reason}");
                    port.tell_role(match quarantine {
                        // Whoever did that has our keys, and has not asked our store.
                        Quarantine::ChainAhead { on_chain: slot, .. }
                        | Quarantine::GossipAhead { seen: BlockKey { slot, .. }, .. } => {
                            RoleEvent::VoteElsewhere { slot, voter_stopped: true }
                        }
                        Quarantine::Malformed(_) => RoleEvent::TowerQuarantined { reason, safe_from: None },
                    })?;
                }
                Effect::Ignored(ignored) => port.ignored(&ignored),
            }
        }
        Ok(())
    }
}
