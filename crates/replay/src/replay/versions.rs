//! Slots of which there are several versions: the cluster agrees on one, and it may not be the one that is here.

use {
    super::{Replay, ignored},
    crate::{
        Effect, Ignored,
        tree::{Node, State},
    },
    tandem_types::{Hash, Slot},
};

impl Replay {
    pub(super) fn handle_agreed(&mut self, slot: Slot, hash: Hash, out: &mut Vec<Effect>) {
        if slot <= self.tree.root || slot - self.tree.root > self.config.ahead_max {
            out.push(ignored(slot, if slot <= self.tree.root { Ignored::Rooted } else { Ignored::TooFarAhead }));
            return;
        }
        // The first word counts: 52 % for two versions of a slot is not possible while 4 % are honest.
        let agreed = *self.agreed.entry(slot).or_insert(hash);
        match self.tree.get(slot).map(|node| &node.state) {
            Some(State::Frozen(ours)) if *ours != agreed => self.dump(slot, out),
            Some(State::Dead(_)) => self.dump(slot, out),
            Some(State::Frozen(_) | State::Executing { .. } | State::Producing | State::Incomplete) | None => {}
        }
    }

    pub(super) fn handle_built_on(&mut self, slot: Slot, id: Hash, out: &mut Vec<Effect>) {
        match self.tree.get(slot) {
            None | Some(Node { state: State::Producing, .. }) => out.push(ignored(slot, Ignored::Unexpected)),
            Some(_) => self.dump_for(slot, id, out),
        }
    }

    /// Forgets our version of a slot, and begins anew with what descends from it when the right one is there.
    pub(super) fn dump(&mut self, slot: Slot, out: &mut Vec<Effect>) {
        let wanted = *self.agreed.get(&slot).expect("invariant: only a slot that the cluster agreed on is dumped");
        self.dump_for(slot, wanted, out);
    }

    fn dump_for(&mut self, slot: Slot, wanted: Hash, out: &mut Vec<Effect>) {
        let dumps = self.dumps.entry(slot).or_default();
        *dumps += 1;
        if *dumps > DUMPS_MAX {
            if *dumps == DUMPS_MAX + 1 {
                out.push(Effect::GaveUp { slot, wanted });
            }
            return;
        }
        self.forget(slot, out);
        out.push(Effect::Dump { slot, wanted });
    }

    pub(super) fn handle_superseded(&mut self, slot: Slot, out: &mut Vec<Effect>) {
        match self.tree.get(slot) {
            _ if slot <= self.tree.root => return out.push(ignored(slot, Ignored::Rooted)),
            Some(Node { state: State::Producing, .. }) => return out.push(ignored(slot, Ignored::Unexpected)),
            Some(_) => self.forget(slot, out),
            None => {}
        }
        out.push(Effect::Replace { slot });
    }

    pub(super) fn handle_revived(&mut self, slot: Slot, out: &mut Vec<Effect>) {
        if let Some(Node { state: State::Dead(_), .. }) = self.tree.get(slot) {
            self.forget(slot, out);
        }
    }

    /// What descends from it waits for what comes in its place.
    fn forget(&mut self, slot: Slot, out: &mut Vec<Effect>) {
        // Children before parents: a bank is given up only when nothing is built on it.
        let subtree = self.tree.subtree(slot);
        for below in subtree.iter().skip(1).rev() {
            if let Some(node) = self.tree.get_mut(*below)
                && node.state != State::Incomplete
            {
                // Our producer still has its bank: the slot is not begun before that has answered.
                if node.state == State::Producing {
                    self.busy.insert(*below);
                }
                // Its data stays. It is begun again when the right version of the dumped slot is frozen.
                node.state = State::Incomplete;
                node.executed = 0;
                out.push(Effect::Drop { slot: *below });
            }
        }
        self.tree.remove(slot);
        for slot in subtree {
            self.refresh(slot);
        }
        out.push(Effect::Drop { slot });
    }
}

/// Agave replay_stage.rs:MAX_REPAIR_RETRY_LOOP_ATTEMPTS.
const DUMPS_MAX: u32 = 10;
