//! Simulates the cluster around the pair: slots, block and vote propagation, and other processes with the pair's keys.

use {
    crate::{
        chain,
        event::{Event, NodeEvent},
        messages::TowerInput,
        outside_voter::{OUTSIDE_VOTER, OutsideVoter},
        time::{MS, SECOND, SLOT},
        world::World,
    },
    tandem_types::{BlockKey, InstanceId, Slot},
};

impl World {
    /// Runs one slot of the Tower BFT cluster, and schedules the next.
    pub fn slot(&mut self, slot: Slot) {
        let start = self.now;
        self.at(start + SLOT, Event::Slot(slot + 1));
        self.stray_vote(slot);
        self.twin_vote();
        let mut rng = self.rng.clone();
        // The blocks of our identity's slots come from its owner.
        if !self.profile.leads(slot)
            && let Some(block) = self.chain.produce(slot, &mut rng)
        {
            self.spread(block, None);
        }
        self.rng = rng;
        self.agave_slot(slot);
        self.gossip_other_votes(slot);
        if self.profile.duplicates && self.healed_at.is_none() && self.rng.permille(80) {
            self.prove_duplicate(slot);
        }
    }

    /// Sends a duplicate-block proof for `slot`, which reaches each node after a random delay, or never.
    fn prove_duplicate(&mut self, slot: Slot) {
        self.count("slots with two blocks");
        for node in 0..self.hosts.len() {
            if !self.hosts[node].cluster_cut && !self.rng.permille(150) {
                let delay = self.rng.between(50 * MS, 3 * SECOND);
                self.node_after(delay, node, NodeEvent::Vote(TowerInput::Duplicate(slot)));
            }
        }
    }

    /// Gossips the other validators' latest votes. One of them, with less than a third of the stake, may lie.
    fn gossip_other_votes(&mut self, slot: Slot) {
        let mut latest = self.chain.others_last_votes();
        if self.profile.liar {
            latest[0] = slot + self.rng.pick(&[0, 20, 400, 1 << 40]);
        }
        for node in 0..self.hosts.len() {
            if !self.hosts[node].cluster_cut && !self.rng.permille(100) {
                let delay = self.rng.between(20 * MS, 250 * MS);
                self.node_after(delay, node, NodeEvent::Vote(TowerInput::Others(latest)));
            }
        }
    }

    /// Sends a block to all of our nodes except `from`.
    pub fn spread(&mut self, block: usize, from: Option<usize>) {
        for node in (0..self.hosts.len()).filter(|node| from != Some(*node)) {
            self.send_block(node, block);
        }
    }

    /// Sends a block to one node with a random delay, unless it is cut off.
    pub fn send_block(&mut self, node: usize, block: usize) {
        if self.hosts[node].cluster_cut {
            return;
        }
        // A parent that is over a slot late costs a leader window, which the fallback's oracle would blame on a move.
        let slot_time = if self.fallback.is_some() { self.profile.slot_time } else { SLOT };
        let mut delay = self.rng.between(60 * MS, slot_time - 50 * MS);
        if self.healed_at.is_none() && self.rng.permille(60) {
            delay += self.rng.below(2 * SECOND);
        }
        self.node_after(delay, node, NodeEvent::Block(block));
    }

    /// Lets the old validator that the pair replaces vote on a fork that only it has. At most gossip shows that vote.
    fn stray_vote(&mut self, slot: Slot) {
        if !self.rng.permille(600) {
            return;
        }
        // The threshold check limits the votes on a private fork, so a finite wait outlasts their lockouts.
        let Some(before) = self.before.as_mut().filter(|before| before.stack_at(slot) < STRAY_STACK) else { return };
        let block = chain::stray_key(slot);
        let Some(bytes) = before.vote(block) else { return };
        self.oracle.voted_outside(bytes);
        self.count("votes from before the store");
        self.note(0, "stray vote", slot);
        for node in 0..self.hosts.len() {
            let span = match self.rng.below(10) {
                0..2 => continue,
                2..6 => self.rng.between(20 * MS, 250 * MS),
                _ => self.rng.between(250 * MS, 30 * SECOND),
            };
            self.after(span, Event::Receives { node, block });
        }
    }

    /// Starts a twin, a rogue validator that votes with our keys but does not use our vote store.
    pub fn begin_twin(&mut self) {
        if self.healed_at.is_none() {
            self.count("twins");
            self.note(0, "twin begins", 0);
            if !self.begin_alpenglow_twin() {
                self.twin = OutsideVoter::start(self.chain.own_landed(self.chain.tip()).clone());
            }
        }
    }

    /// Usually lets the twin, a rogue validator with our keys, vote for the main fork's tip if its lockouts allow it.
    fn twin_vote(&mut self) {
        let (tip, chance) = (self.chain.tip(), self.rng.permille(800));
        let block = self.chain.blocks[tip].key;
        let Some(twin) = self.twin.as_mut().filter(|_| chance) else { return };
        if twin.tower().last_voted_slot() < Some(block.slot)
            && self.chain.allows(twin.tower(), tip)
            && twin.vote(block).is_some()
        {
            let tower = Box::new(twin.tower().clone());
            let delay = self.rng.between(30 * MS, 300 * MS);
            self.after(delay, Event::VoteAtCluster(block, tower, OUTSIDE_VOTER));
        }
    }

    /// Gossips a vote of our identity to the reachable nodes, with some loss.
    pub fn gossip(&mut self, from: Option<usize>, block: BlockKey, by: InstanceId) {
        for node in 0..self.hosts.len() {
            let cut = match from {
                Some(from) => self.gossip_cut || from == node,
                None => self.hosts[node].cluster_cut,
            };
            if cut || self.rng.permille(200) {
                continue;
            }
            let delay = self.rng.between(20 * MS, 250 * MS);
            self.node_after(delay, node, NodeEvent::Vote(TowerInput::Seen { block, by }));
        }
    }
}

/// The most votes that the validator which the pair replaces casts on a fork that only it has. A real one could cast 8,
/// for a lockout of 256 slots. The simulator cuts the takeover's wait for such lockouts from 512 slots to 64, so it
/// cuts the lockout by the same factor, to 2^5 slots.
const STRAY_STACK: usize = 5;
