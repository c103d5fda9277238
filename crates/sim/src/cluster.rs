//! The cluster around the machines: its slots, what spreads in it, and those who vote with the identity's key beside them.

use {
    crate::{
        chain,
        loner::{LONER, Loner},
        wire::TowerInput,
        world::{Event, MS, SECOND, SLOT, What, World},
    },
    tandem_types::{BlockKey, InstanceId, Slot},
};

impl World {
    /// A slot begins.
    pub fn slot(&mut self, slot: Slot) {
        let start = self.now;
        self.at(start + SLOT, Event::Slot(slot + 1));
        self.stray_vote(slot);
        self.twin_vote();
        let mut rng = self.rng.clone();
        // Those of our identity are made by whoever owns it.
        if !self.profile.leads(slot)
            && let Some(block) = self.chain.produce(slot, &mut rng)
        {
            self.spread(block, None);
        }
        self.rng = rng;
        self.others_speak(slot);
        if self.profile.duplicates && self.healed_at.is_none() && self.rng.permille(80) {
            self.prove_duplicate(slot);
        }
    }

    /// The proof reaches some machines soon, some late, and some never.
    fn prove_duplicate(&mut self, slot: Slot) {
        self.count("slots with two blocks");
        for node in 0..self.hosts.len() {
            if !self.hosts[node].cluster_cut && !self.rng.permille(150) {
                let delay = self.rng.between(50 * MS, 3 * SECOND);
                self.node_after(delay, node, What::Vote(TowerInput::Duplicate(slot)));
            }
        }
    }

    /// Gossip brings the others' votes, all of them at once here. One of them may claim to be anywhere: it has no third of the stake.
    fn others_speak(&mut self, slot: Slot) {
        let mut said = self.chain.others_said();
        if self.profile.liar {
            said[0] = slot + self.rng.pick(&[0, 20, 400, 1 << 40]);
        }
        for node in 0..self.hosts.len() {
            if !self.hosts[node].cluster_cut && !self.rng.permille(100) {
                let delay = self.rng.between(20 * MS, 250 * MS);
                self.node_after(delay, node, What::Vote(TowerInput::Others(said)));
            }
        }
    }

    /// A block is on its way to every machine that can be reached.
    pub fn spread(&mut self, block: usize, from: Option<usize>) {
        for node in (0..self.hosts.len()).filter(|node| from != Some(*node)) {
            self.send_block(node, block);
        }
    }

    /// To one machine, if it can be reached.
    pub fn send_block(&mut self, node: usize, block: usize) {
        if self.hosts[node].cluster_cut {
            return;
        }
        let mut delay = self.rng.between(60 * MS, 350 * MS);
        if self.healed_at.is_none() && self.rng.permille(60) {
            delay += self.rng.below(2 * SECOND);
        }
        self.node_after(delay, node, What::Block(block));
    }

    /// The process of before votes for a block of its own. Gossip tells of it soon, or much later, or never; no block ever does.
    fn stray_vote(&mut self, slot: Slot) {
        if !self.rng.permille(600) {
            return;
        }
        // Alone on a fork nobody stacks more votes than the threshold lets it, so the hold can be long enough.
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
            self.after(span, Event::Hears { node, block });
        }
    }

    /// Somebody starts another process with the identity's key and a store of its own.
    pub fn begin_twin(&mut self) {
        if self.healed_at.is_none() {
            self.count("twins");
            self.note(0, "twin begins", 0);
            if !self.begin_alpenglow_twin() {
                self.twin = Loner::start(self.chain.own_landed(self.chain.tip()).clone());
            }
        }
    }

    /// The twin votes as any voter does, for what it takes for its own fork.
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
            self.after(delay, Event::VoteAtCluster(block, tower, LONER));
        }
    }

    /// A vote passes through gossip to everyone who can hear it.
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
            self.node_after(delay, node, What::Vote(TowerInput::Seen { block, by }));
        }
    }
}

/// Of 2^5 slots, as the hold here is 64: an eighth of what it is in the product, where eight votes bind for 2^8.
const STRAY_STACK: usize = 5;
