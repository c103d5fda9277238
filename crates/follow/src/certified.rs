//! The judge under Alpenglow: certificates say what is final, and what a window may be built on. Nothing is confirmed before it is final.
//!
//! ```text
//!   root 7 - 8 - 9          ParentReady(12, 7): the window of 8 was skipped, and the tip is 12 as soon as that is frozen
//!         `- 12             40 is no tip while there is another: its leader did not wait for its turn
//!         `- 40
//! ```

use {
    std::{
        collections::{BTreeMap, BTreeSet},
        iter::successors,
    },
    tandem_types::{Block, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// Nothing of it has to come, or in any order, but a parent before its children.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// `finalizes`: the slot that its footer proves to be final.
    Frozen { block: Block, parent: Block, finalizes: Option<Slot> },
    /// The block of this slot has gone, and all that descend from it: the cluster agreed on another version.
    Purged(Slot),
    /// A certificate says so, whether the block is here or not.
    Final(Block),
    /// The window that begins with `first` may be built on this block.
    ParentReady { first: Slot, parent: Block },
}

/// Told when it changes, a root before the tip that stands on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Final, and frozen here: what does not descend from it can be dropped.
    Root(Block),
    /// The block that the chain is most likely to go on from.
    Tip(Block),
}

/// Needs no clock, and nothing of who leads or votes.
#[derive(Debug)]
pub struct Follower {
    root: Block,
    tip: Block,
    /// The root and what descends from it.
    blocks: BTreeMap<Block, Node>,
    /// The newest that is not frozen here yet.
    awaited: Option<Block>,
    /// The first slot of the newest window that has a parent, and its parents.
    ready: (Slot, BTreeSet<Block>),
}

#[derive(Debug, Default)]
struct Node {
    parent: Option<Block>,
    children: BTreeSet<Block>,
}

impl Follower {
    /// `root` is frozen, and final.
    pub fn new(root: Block) -> Self {
        let blocks = BTreeMap::from([(root, Node::default())]);
        Self { root, tip: root, blocks, awaited: None, ready: (0, BTreeSet::new()) }
    }

    /// Takes an event in, and appends what follows from it.
    pub fn handle(&mut self, event: Event, out: &mut Vec<Effect>) {
        let before = self.root;
        match event {
            Event::Frozen { block, parent, finalizes } => self.handle_frozen(block, parent, finalizes),
            Event::Purged(slot) => self.handle_purged(slot),
            Event::Final(block) if self.blocks.contains_key(&block) => self.set_root(block),
            Event::Final(block) => self.awaited = self.awaited.max(Some(block)),
            Event::ParentReady { first, parent } if first > self.ready.0 => self.ready = (first, [parent].into()),
            Event::ParentReady { first, parent } => self.ready.1.extend((first == self.ready.0).then_some(parent)),
        }
        if self.root != before {
            out.push(Effect::Root(self.root));
        }
        let tip = self.find_tip();
        if std::mem::replace(&mut self.tip, tip) != tip {
            out.push(Effect::Tip(tip));
        }
    }

    fn handle_frozen(&mut self, block: Block, parent: Block, finalizes: Option<Slot>) {
        if block.slot <= parent.slot || self.blocks.contains_key(&block) {
            return;
        }
        // Of a fork that a root has ended.
        let Some(above) = self.blocks.get_mut(&parent) else { return };
        above.children.insert(block);
        self.blocks.insert(block, Node { parent: Some(parent), children: BTreeSet::new() });
        let told = finalizes.and_then(|slot| self.line_of(block).find(|ancestor| ancestor.slot == slot));
        if let Some(root) = self.awaited.take_if(|awaited| *awaited == block).or(told) {
            self.set_root(root);
        }
    }

    /// The root has no parent, and stays.
    fn handle_purged(&mut self, slot: Slot) {
        let versions = self.blocks.iter().filter(|(block, _)| block.slot == slot);
        let versions: Vec<_> = versions.filter_map(|(block, node)| Some((*block, node.parent?))).collect();
        for (block, parent) in versions {
            self.blocks.entry(parent).and_modify(|node| _ = node.children.remove(&block));
            self.take_subtree(block);
        }
    }

    fn set_root(&mut self, root: Block) {
        assert!(self.line_of(root).any(|block| block == self.root), "a root descends from the one before");
        self.blocks = self.take_subtree(root);
        self.blocks.entry(root).and_modify(|node| node.parent = None);
        self.root = root;
    }

    /// The end of the line from what the newest window may be built on, or from the root if that is not here.
    fn find_tip(&self) -> Block {
        let parents = self.ready.1.iter().filter(|parent| self.blocks.contains_key(parent));
        parents.map(|parent| self.end_of_line(*parent)).max().unwrap_or_else(|| self.end_of_line(self.root))
    }

    /// At a fork the newest block whose window has begun: the others have been left. Of those that are early, the least so.
    fn end_of_line(&self, from: Block) -> Block {
        let last_begun = self.ready.0 | (NUM_CONSECUTIVE_LEADER_SLOTS - 1);
        let next = |block: &Block| {
            let children = &self.blocks[block].children;
            children.iter().rfind(|child| child.slot <= last_begun).or(children.first()).copied()
        };
        successors(Some(from), next).last().unwrap_or(from)
    }

    /// From a block down to the root.
    fn line_of(&self, block: Block) -> impl Iterator<Item = Block> {
        successors(Some(block), |block| self.blocks.get(block)?.parent)
    }

    fn take_subtree(&mut self, block: Block) -> BTreeMap<Block, Node> {
        let (mut taken, mut next) = (BTreeMap::new(), vec![block]);
        while let Some((block, node)) = next.pop().and_then(|block| self.blocks.remove_entry(&block)) {
            next.extend(&node.children);
            taken.insert(block, node);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_types::{BlockId, Hash},
    };

    /// `5'` is another version of slot 5.
    fn block(name: &str) -> Block {
        let slot = name.trim_end_matches('\'').parse().expect("a slot");
        Block { slot, id: BlockId(Hash::new_from_array([u8::from(name.ends_with('\'')); 32])) }
    }

    fn name(block: Block) -> String {
        format!("{}{}", block.slot, if block.id == BlockId::default() { "" } else { "'" })
    }

    /// A line a step, from the root 7 on.
    #[track_caller]
    fn check(case: &str) {
        let mut follower = Follower::new(block("7"));
        for line in case.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (step, expected) = line.split_once(" =>").expect("a step and what comes of it");
            let slot = |name| block(name).slot;
            let event = match step.split(' ').collect::<Vec<_>>()[..] {
                [new, "on", parent, ref footer @ ..] => Event::Frozen {
                    block: block(new),
                    parent: block(parent),
                    finalizes: footer.last().copied().map(slot),
                },
                ["purge", gone] => Event::Purged(slot(gone)),
                ["final", certified] => Event::Final(block(certified)),
                ["ready", first, parent] => Event::ParentReady { first: slot(first), parent: block(parent) },
                _ => panic!("what is {step}?"),
            };
            let mut out = Vec::new();
            follower.handle(event, &mut out);
            let tell = |effect| match effect {
                Effect::Root(block) => format!("root {}", name(block)),
                Effect::Tip(block) => format!("tip {}", name(block)),
            };
            assert_eq!(out.into_iter().map(tell).collect::<Vec<_>>().join(", "), expected.trim(), "{step}");
        }
    }

    #[test]
    fn a_block_is_the_root_as_soon_as_it_and_its_certificate_are_here() {
        check(
            "8 on 7 => tip 8
             9' on 8 => tip 9'
             final 8 => root 8
             final 9 =>
             purge 9 => tip 8
             9 on 8 => root 9, tip 9
             final 8 =>
             purge 9 =>
             12 on 8 =>",
        );
    }

    /// Who catches up, or replays its ledger, has no other word of it.
    #[test]
    fn a_footer_makes_an_ancestor_the_root_and_nothing_beside_it() {
        check(
            "final 900 =>
             8 on 7 => tip 8
             12 on 7 =>
             13 on 12 finalizes 8 =>
             14 on 13 finalizes 12 => root 12, tip 14
             15 on 14 finalizes 7 => tip 15",
        );
    }

    #[test]
    fn the_tip_leaves_a_window_that_was_skipped_and_does_not_run_ahead_of_the_votes() {
        check(
            "ready 8 7 =>
             8 on 7 => tip 8
             40 on 7 =>
             9 on 8 => tip 9
             12 on 7 =>
             ready 12 7 => tip 12
             ready 8 7 =>
             10 on 9 =>",
        );
    }

    #[test]
    fn of_several_parents_the_one_counts_that_was_built_on() {
        check(
            "8 on 7 => tip 8
             12 on 7 =>
             ready 16 8 =>
             ready 16 12 => tip 12
             16 on 8 => tip 16",
        );
    }
}
