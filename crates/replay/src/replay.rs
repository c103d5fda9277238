//! The replay state machine, which turns events about slots into requests to execute them.
//!
//! ```text
//!   Seen         parent frozen, data       all executed          Frozen
//!   ---> incomplete ----------------> executing ----------> (Finish) ----> frozen ---> root
//!                                        |                                   |
//!                                        '---- Failed ----> dead             | the cluster agreed on another version
//!                                                             '--------------'----> Dump, seen again
//! ```

mod update_parent;
mod versions;

use {
    crate::{
        Config, Effect, Event, IgnoreReason, SlotView, StateView, View,
        tree::{Node, Request, State, Tree},
    },
    std::collections::{BTreeMap, BTreeSet},
    tandem_types::{Hash, Slot},
};

#[derive(Debug)]
#[doc(alias = "ProgressMap")]
pub struct Replay {
    config: Config,
    tree: Tree,
    runnable: BTreeSet<Slot>,
    /// The slots with a pending `Execute` or `Finish`. A dropped slot is not executed again until its reply arrives,
    /// because the old reply could otherwise be mistaken for that of the new execution.
    busy: BTreeSet<Slot>,
    preferred: Option<Slot>,
    agreed: BTreeMap<Slot, Hash>,
    dumps: BTreeMap<Slot, u32>,
    was_full: bool,
}

impl Replay {
    /// Creates the state machine at a frozen root. Panics if `config` leaves no room for a slot.
    pub fn new(config: Config, root: Slot, root_hash: Hash) -> Self {
        assert!(config.executing_max > 0 && config.unrooted_max > 0, "limits leave room for one slot");
        Self {
            config,
            tree: Tree::new(root, root_hash),
            runnable: BTreeSet::new(),
            busy: BTreeSet::new(),
            preferred: None,
            agreed: BTreeMap::new(),
            dumps: BTreeMap::new(),
            was_full: false,
        }
    }

    /// Handles one event. Bad input becomes `Effect::Ignored`.
    pub fn handle(&mut self, event: Event, out: &mut Vec<Effect>) {
        match event {
            Event::Seen { slot, parent } => self.handle_seen(slot, parent, out),
            Event::ParentUpdated { slot, parent } => self.handle_parent_updated(slot, parent, out),
            Event::Ready { slot, upto, complete } => self.handle_ready(slot, upto, complete, out),
            Event::Executed { slot, through } => self.handle_executed(slot, through, out),
            Event::Frozen { slot, hash } => self.handle_frozen(slot, hash, out),
            Event::Failed { slot, reason } => self.handle_failed(slot, reason, out),
            Event::Condemned { slot, reason } => self.handle_condemned(slot, reason, out),
            Event::OwnBlock { slot, parent } => self.handle_own_block(slot, parent, out),
            Event::Root(slot) => self.handle_root(slot, out),
            Event::Prefer(slot) => self.preferred = Some(slot),
            Event::DuplicateConfirmed { slot, hash } => self.handle_agreed(slot, hash, out),
            Event::BuiltOn { slot, id } => self.handle_built_on(slot, id, out),
            Event::Superseded { slot } => self.handle_superseded(slot, out),
            Event::Revived { slot } => self.handle_revived(slot, out),
        }
        self.schedule(out);
    }

    /// Returns the root slot.
    pub fn root(&self) -> Slot {
        self.tree.root
    }

    /// Returns whether replay is waiting for our own block in `slot`. Replacing the slot or its parent ends that wait.
    pub fn is_producing(&self, slot: Slot) -> bool {
        self.tree.get(slot).is_some_and(|node| node.state == State::Producing)
    }

    /// Returns true if the slot waits to be replayed or is being replayed.
    pub fn is_unfinished(&self, slot: Slot) -> bool {
        self.tree.get(slot).is_some_and(|node| matches!(node.state, State::Incomplete | State::Executing { .. }))
    }

    /// Returns true if the slot's block has failed in replay, or the blockstore has found it invalid.
    pub fn is_dead(&self, slot: Slot) -> bool {
        self.tree.get(slot).is_some_and(|node| matches!(node.state, State::Dead(_)))
    }

    /// Returns how often our version of the slot was dumped because the cluster had confirmed another version.
    pub fn times_dumped(&self, slot: Slot) -> u32 {
        self.dumps.get(&slot).copied().unwrap_or(0)
    }

    /// Returns true if the answer to the slot's last `Execute` or `Finish` is still wanted.
    pub fn awaits_answer(&self, slot: Slot) -> bool {
        matches!(self.tree.get(slot), Some(Node { state: State::Executing { asked: Some(_) }, .. }))
    }

    /// Returns a copy of the root and of every unrooted slot's state.
    pub fn view(&self) -> View {
        let slots = self.tree.iter().map(|(slot, node)| SlotView {
            slot,
            parent: node.parent,
            state: match &node.state {
                State::Incomplete => StateView::Incomplete,
                State::Executing { .. } => StateView::Executing,
                State::Producing => StateView::Producing,
                State::Frozen(hash) => StateView::Frozen(*hash),
                State::Dead(reason) => StateView::Dead(reason.clone()),
            },
            available: node.available,
            executed: node.executed,
            complete: node.complete,
            connected: self.tree.is_connected(slot),
        });
        View { root: self.tree.root, root_hash: self.tree.root_hash, slots: slots.collect() }
    }

    fn handle_seen(&mut self, slot: Slot, parent: Slot, out: &mut Vec<Effect>) {
        if let Some(node) = self.tree.get(slot) {
            if node.parent != parent {
                out.push(ignored(slot, IgnoreReason::OtherParent));
            }
        } else if self.admit(slot, parent, State::Incomplete, out) && !self.tree.knows(parent) {
            out.push(Effect::MissingParent { slot, parent });
        }
    }

    fn handle_own_block(&mut self, slot: Slot, parent: Slot, out: &mut Vec<Effect>) {
        let is_valid_parent = (self.tree.root..slot).contains(&parent);
        // While our block waited on its first parent, that parent was replaced or its fork was dropped.
        let lost_parent = self.busy.contains(&slot) || !self.tree.is_connected(slot);
        match self.tree.get_mut(slot) {
            None => _ = self.admit(slot, parent, State::Producing, out),
            Some(node) if node.state == State::Producing && is_valid_parent => self.tree.set_parent(slot, parent),
            // The blockstore may report our own shreds before the producer reports the block.
            Some(node)
                if node.state == State::Incomplete && (node.parent == parent || lost_parent && is_valid_parent) =>
            {
                node.state = State::Producing;
                self.tree.set_parent(slot, parent);
                self.busy.remove(&slot);
                self.refresh(slot);
            }
            Some(_) => out.push(ignored(slot, IgnoreReason::Unexpected)),
        }
    }

    /// Starts tracking a slot if it can descend from the root and there is room. Returns whether it did.
    fn admit(&mut self, slot: Slot, parent: Slot, state: State, out: &mut Vec<Effect>) -> bool {
        let refused = if slot <= self.tree.root {
            Some(IgnoreReason::Rooted)
        } else if parent >= slot || parent < self.tree.root {
            Some(IgnoreReason::BadParent)
        } else if slot - self.tree.root > self.config.ahead_max {
            self.was_full = true;
            Some(IgnoreReason::TooFarAhead)
        } else if self.tree.len() >= self.config.unrooted_max && !self.make_room(slot, out) {
            Some(IgnoreReason::NoRoom)
        } else {
            None
        };
        if let Some(why) = refused {
            out.push(ignored(slot, why));
            return false;
        }
        self.tree.insert(slot, parent, state);
        for child in self.tree.children(slot) {
            self.refresh(child);
        }
        true
    }

    /// Evicts the highest slot that has not begun, if that is above `slot`. Returns whether it did.
    fn make_room(&mut self, slot: Slot, out: &mut Vec<Effect>) -> bool {
        self.was_full = true;
        let highest =
            self.tree.iter().rev().find(|(_, node)| node.state == State::Incomplete).map(|(highest, _)| highest);
        let Some(highest) = highest.filter(|highest| *highest > slot) else { return false };
        self.tree.remove(highest);
        self.runnable.remove(&highest);
        out.push(ignored(highest, IgnoreReason::Evicted));
        true
    }

    fn handle_ready(&mut self, slot: Slot, upto: u32, complete: bool, out: &mut Vec<Effect>) {
        let Some(node) = self.tree.get_mut(slot) else {
            let why = if slot <= self.tree.root { IgnoreReason::Rooted } else { IgnoreReason::Unexpected };
            out.push(ignored(slot, why));
            return;
        };
        if upto < node.available || (node.complete && upto > node.available) {
            out.push(ignored(slot, IgnoreReason::Unexpected));
            return;
        }
        node.available = upto;
        node.complete |= complete;
        self.refresh(slot);
    }

    fn handle_executed(&mut self, slot: Slot, through: u32, out: &mut Vec<Effect>) {
        if self.is_stale_answer(slot) {
            return;
        }
        match self.tree.get_mut(slot) {
            Some(Node { state: State::Executing { asked }, executed, .. })
                if *asked == Some(Request::Execute { upto: through }) =>
            {
                *asked = None;
                *executed = through;
                self.busy.remove(&slot);
                self.refresh(slot);
            }
            Some(_) | None => out.push(ignored(slot, IgnoreReason::Unexpected)),
        }
    }

    fn handle_frozen(&mut self, slot: Slot, hash: Hash, out: &mut Vec<Effect>) {
        if self.is_stale_answer(slot) {
            return;
        }
        match self.tree.get_mut(slot) {
            Some(node)
                if matches!(node.state, State::Producing | State::Executing { asked: Some(Request::Finish) }) =>
            {
                node.state = State::Frozen(hash);
            }
            Some(_) | None => {
                out.push(ignored(slot, IgnoreReason::Unexpected));
                return;
            }
        }
        self.busy.remove(&slot);
        self.refresh(slot);
        if self.agreed.get(&slot).is_some_and(|agreed| *agreed != hash) {
            self.dump(slot, out);
            return;
        }
        for child in self.tree.children(slot) {
            self.refresh(child);
        }
    }

    fn handle_failed(&mut self, slot: Slot, reason: String, out: &mut Vec<Effect>) {
        if self.is_stale_answer(slot) {
            return;
        }
        match self.tree.get_mut(slot) {
            Some(node) if matches!(node.state, State::Producing | State::Executing { asked: Some(_) }) => {
                node.state = State::Dead(reason);
            }
            Some(_) | None => {
                out.push(ignored(slot, IgnoreReason::Unexpected));
                return;
            }
        }
        self.busy.remove(&slot);
        self.refresh(slot);
        out.push(Effect::Dead { slot });
        if self.agreed.contains_key(&slot) {
            self.dump(slot, out);
        }
    }

    /// Marks a block dead that the blockstore has rejected. A frozen block stays frozen, as with agave's set_dead_slot.
    fn handle_condemned(&mut self, slot: Slot, reason: String, out: &mut Vec<Effect>) {
        match self.tree.get_mut(slot) {
            // The slot stays in `busy`, so a pending reply is recognized as stale.
            Some(node) if matches!(node.state, State::Incomplete | State::Executing { .. }) => {
                node.state = State::Dead(reason);
            }
            Some(_) | None => {
                out.push(ignored(slot, IgnoreReason::Unexpected));
                return;
            }
        }
        self.refresh(slot);
        out.push(Effect::Dead { slot });
        if self.agreed.contains_key(&slot) {
            self.dump(slot, out);
        }
    }

    /// Returns whether an execution result is for a bank that was dropped since. If so, the slot may be executed again.
    fn is_stale_answer(&mut self, slot: Slot) -> bool {
        if self.awaits_answer(slot) || !self.busy.remove(&slot) {
            return false;
        }
        self.refresh(slot);
        true
    }

    fn handle_root(&mut self, root: Slot, out: &mut Vec<Effect>) {
        let hash = match self.tree.get(root).map(|node| &node.state) {
            Some(State::Frozen(hash)) if self.tree.is_connected(root) => *hash,
            Some(_) | None => {
                let why = if root <= self.tree.root { IgnoreReason::Rooted } else { IgnoreReason::Unexpected };
                out.push(ignored(root, why));
                return;
            }
        };
        let kept: BTreeSet<Slot> = self.tree.subtree(root).into_iter().collect();
        let rooted: BTreeSet<Slot> = self.tree.ancestors(root).collect();
        // An orphan may still descend from the root if its missing ancestor is above the root.
        let is_open = |slot: Slot| {
            let bottom = std::iter::once(slot).chain(self.tree.ancestors(slot)).last().unwrap_or(slot);
            bottom > root && !self.tree.knows(bottom)
        };
        let all: Vec<Slot> = self.tree.iter().rev().map(|(slot, _)| slot).collect();
        let gone: Vec<Slot> = all.into_iter().filter(|slot| !kept.contains(slot) && !is_open(*slot)).collect();
        for slot in gone {
            let node = self.tree.remove(slot);
            self.runnable.remove(&slot);
            if !rooted.contains(&slot) && node.is_some() {
                out.push(Effect::Drop { slot });
            }
        }
        self.tree.remove(root);
        self.tree.root = root;
        self.tree.root_hash = hash;
        self.agreed = self.agreed.split_off(&(root + 1));
        self.dumps = self.dumps.split_off(&(root + 1));
        if std::mem::take(&mut self.was_full) {
            out.push(Effect::Rescan);
        }
    }

    /// Adds the slot to `runnable` if replay can execute or finish it now, and removes it otherwise.
    fn refresh(&mut self, slot: Slot) {
        let runs = self.tree.get(slot).is_some_and(|node| {
            !self.busy.contains(&slot)
                && match node.state {
                    State::Incomplete => node.available > 0 && self.tree.is_frozen(node.parent),
                    State::Executing { .. } => node.available > node.executed || node.complete,
                    State::Producing | State::Frozen(_) | State::Dead(_) => false,
                }
        });
        if runs {
            self.runnable.insert(slot);
        } else {
            self.runnable.remove(&slot);
        }
    }

    fn schedule(&mut self, out: &mut Vec<Effect>) {
        while self.busy.len() < self.config.executing_max
            && let Some(slot) = self.next_slot()
        {
            self.runnable.remove(&slot);
            self.busy.insert(slot);
            let node = self.tree.get_mut(slot).expect("invariant: runnable slots are in the tree");
            if node.state == State::Incomplete {
                out.push(Effect::Begin { slot, parent: node.parent });
            }
            let (from, upto, last) = (node.executed, node.available, node.complete);
            let asked = if upto > from { Request::Execute { upto } } else { Request::Finish };
            node.state = State::Executing { asked: Some(asked) };
            out.push(match asked {
                Request::Execute { upto } => Effect::Execute { slot, from, upto, last },
                Request::Finish => Effect::Finish { slot },
            });
        }
    }

    /// Returns the lowest runnable slot on the preferred fork, or else the lowest of all.
    fn next_slot(&self) -> Option<Slot> {
        let lowest = self.runnable.first().copied();
        let Some(preferred) = self.preferred.filter(|_| self.runnable.len() > 1) else { return lowest };
        let below: BTreeSet<Slot> = std::iter::once(preferred).chain(self.tree.ancestors(preferred)).collect();
        let is_preferred = |slot: &Slot| below.contains(slot) || self.tree.ancestors(*slot).any(|at| at == preferred);
        self.runnable.iter().copied().find(|slot| is_preferred(slot)).or(lowest)
    }
}

fn ignored(slot: Slot, why: IgnoreReason) -> Effect {
    Effect::Ignored { slot, why }
}
