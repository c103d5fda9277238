//! The tree of unrooted slots, including orphans whose parent is not known yet.

use {
    std::collections::{BTreeMap, BTreeSet},
    tandem_types::{Hash, Slot},
};

#[derive(Debug)]
pub(crate) struct Node {
    pub parent: Slot,
    pub state: State,
    pub available: u32,
    pub complete: bool,
    pub executed: u32,
    /// Whether the block has an UpdateParent marker. If so, `available` and `executed` count from that marker.
    pub has_update_parent: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Incomplete,
    /// The slot has an open bank. `asked` is the pending `Execute` or `Finish`, if any.
    Executing {
        asked: Option<Request>,
    },
    Producing,
    Frozen(Hash),
    Dead(String),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    Execute { upto: u32 },
    Finish,
}

#[derive(Debug)]
pub(crate) struct Tree {
    pub root: Slot,
    pub root_hash: Hash,
    nodes: BTreeMap<Slot, Node>,
    /// The child slots of each parent, even of parents that are not in the tree.
    children: BTreeMap<Slot, BTreeSet<Slot>>,
}

impl Tree {
    /// Creates a tree that has only the root.
    pub fn new(root: Slot, root_hash: Hash) -> Self {
        Self { root, root_hash, nodes: BTreeMap::new(), children: BTreeMap::new() }
    }

    /// Returns the node of an unrooted slot.
    pub fn get(&self, slot: Slot) -> Option<&Node> {
        self.nodes.get(&slot)
    }

    /// Returns the node of an unrooted slot for modification.
    pub fn get_mut(&mut self, slot: Slot) -> Option<&mut Node> {
        self.nodes.get_mut(&slot)
    }

    /// Returns the number of unrooted slots.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Iterates over the unrooted slots in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (Slot, &Node)> {
        self.nodes.iter().map(|(slot, node)| (*slot, node))
    }

    /// Returns whether the slot is the root or in the tree.
    pub fn knows(&self, slot: Slot) -> bool {
        slot == self.root || self.nodes.contains_key(&slot)
    }

    /// Returns the slots that name `slot` as their parent.
    pub fn children(&self, slot: Slot) -> Vec<Slot> {
        self.children.get(&slot).into_iter().flatten().copied().collect()
    }

    /// Adds a slot. Panics unless it is new, and above both its parent and the root.
    pub fn insert(&mut self, slot: Slot, parent: Slot, state: State) {
        let node = Node { parent, state, available: 0, complete: false, executed: 0, has_update_parent: false };
        assert!(slot > parent && slot > self.root && self.nodes.insert(slot, node).is_none(), "new slots only");
        self.children.entry(parent).or_default().insert(slot);
    }

    /// Moves a slot, with all that descends from it, to another parent.
    pub fn set_parent(&mut self, slot: Slot, parent: Slot) {
        assert!(parent < slot, "slot {slot} cannot be a child of slot {parent}");
        let Some(node) = self.remove(slot) else { return };
        self.nodes.insert(slot, Node { parent, ..node });
        self.children.entry(parent).or_default().insert(slot);
    }

    /// Removes one slot, and leaves its children as orphans.
    pub fn remove(&mut self, slot: Slot) -> Option<Node> {
        let node = self.nodes.remove(&slot)?;
        if let Some(siblings) = self.children.get_mut(&node.parent) {
            siblings.remove(&slot);
            if siblings.is_empty() {
                self.children.remove(&node.parent);
            }
        }
        Some(node)
    }

    /// Returns the slot and all its descendants, parents first.
    pub fn subtree(&self, slot: Slot) -> Vec<Slot> {
        let mut all = vec![slot];
        let mut at = 0;
        while let Some(slot) = all.get(at).copied() {
            all.extend(self.children.get(&slot).into_iter().flatten());
            at += 1;
        }
        all
    }

    /// Iterates from the slot's parent to the root, or to the first ancestor that is not in the tree.
    pub fn ancestors(&self, slot: Slot) -> impl Iterator<Item = Slot> + '_ {
        std::iter::successors(self.nodes.get(&slot).map(|node| node.parent), |slot| {
            self.nodes.get(slot).map(|node| node.parent)
        })
    }

    /// Returns whether the slot's ancestors reach the root without a gap.
    pub fn is_connected(&self, slot: Slot) -> bool {
        self.ancestors(slot).last() == Some(self.root)
    }

    /// Returns whether the slot is the root or frozen, so that a child can be replayed on it.
    pub fn is_frozen(&self, slot: Slot) -> bool {
        slot == self.root || matches!(self.nodes.get(&slot), Some(Node { state: State::Frozen(_), .. }))
    }
}
