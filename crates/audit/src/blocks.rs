//! Finds duplicate blocks, by checking that all shreds seen for a slot belong to one block.

use {
    crate::{
        alpenglow_votes::AlpenglowVotes,
        markers::Markers,
        shred::{SHREDS_PER_SET, ShredView},
        verdict::{Finding, FindingKind, InputNames, Item, Location},
    },
    std::collections::{BTreeMap, HashMap},
};

#[derive(Default)]
pub struct Blocks {
    /// The blocks by slot and shred version, because a slot may be produced again after a hard fork.
    slots: BTreeMap<(u64, u16), Block>,
    /// Whether an audited identity signed each (signature, Merkle root), cached as a FEC set's shreds share them.
    checked: HashMap<([u8; 64], [u8; 32]), bool>,
}

#[derive(Default)]
struct Block {
    machine: Option<(usize, SeenShred)>,
    sets: BTreeMap<u32, FecSet>,
    /// The data shred with the last-in-slot flag, if it was seen.
    last: Option<SeenShred>,
    highest: Option<SeenShred>,
    markers: Markers<SeenShred>,
    /// The first two conflicting shreds, and a description of the conflict.
    conflict: Option<(SeenShred, SeenShred, &'static str)>,
}

struct FecSet {
    first: SeenShred,
    chained_root: [u8; 32],
}

#[derive(Clone, Copy)]
struct SeenShred {
    index: u32,
    is_data: bool,
    set: u32,
    root: [u8; 32],
    place: Location,
}

impl Blocks {
    /// Adds a shred that the machine with index `machine` sent. Returns false and ignores the shred if `identities` is
    /// not empty and none of them signed it.
    pub fn add(
        &mut self,
        shred: &ShredView<'_>,
        place: Location,
        machine: Option<usize>,
        identities: &[[u8; 32]],
    ) -> bool {
        let is_signed = || identities.iter().any(|identity| shred.is_signed_by(identity));
        let is_theirs =
            identities.is_empty() || *self.checked.entry((shred.signature, shred.root)).or_insert_with(is_signed);
        if is_theirs {
            self.slots.entry((shred.slot, shred.version)).or_default().add(shred, place, machine);
        }
        is_theirs
    }

    /// Returns one finding for each slot that has more than one block.
    pub fn findings(&self, alpenglow_votes: &AlpenglowVotes, places: &InputNames) -> Vec<Finding> {
        let of_slot = |((slot, version), block): (&(u64, u16), &Block)| {
            let (items, reason) = match block.conflict.or_else(|| block.second_marker()) {
                Some((first, second, reason)) => (vec![first.item(*slot, places), second.item(*slot, places)], reason),
                None => {
                    let (marker, id) = block.updated_id()?;
                    let vote = alpenglow_votes.notarization_of_other_block((*slot, *version), id, places)?;
                    (
                        vec![marker.item(*slot, places), vote],
                        "a vote names another id than its UpdateParent marker gives",
                    )
                }
            };
            Some(Finding {
                kind: FindingKind::DuplicateBlock,
                account: String::new(),
                slot: *slot,
                reason: format!("slot {slot}: more than one block was signed: {reason}"),
                items,
            })
        };
        self.slots.iter().filter_map(of_slot).collect()
    }
}

impl Block {
    fn add(&mut self, shred: &ShredView<'_>, place: Location, machine: Option<usize>) {
        let seen = SeenShred { index: shred.index, is_data: shred.is_data, set: shred.set, root: shred.root, place };
        if self.conflict.is_none() {
            self.conflict = self.conflict_with(shred, seen, machine);
        }
        if let Some(machine) = machine {
            self.machine.get_or_insert((machine, seen));
        }
        self.sets.entry(shred.set).or_insert(FecSet { first: seen, chained_root: shred.chained_root });
        if shred.is_data {
            self.markers.add(shred, seen);
            if shred.is_last {
                self.last.get_or_insert(seen);
            }
            if self.highest.is_none_or(|highest| highest.index < shred.index) {
                self.highest = Some(seen);
            }
        }
    }

    fn second_marker(&self) -> Option<(SeenShred, SeenShred, &'static str)> {
        let mut updates = self.markers.updates();
        Some((updates.next()?.1, updates.next()?.1, "two UpdateParent markers"))
    }

    /// Returns the marker and the block id of a block with an UpdateParent marker, if all its FEC sets were seen.
    fn updated_id(&self) -> Option<(SeenShred, [u8; 32])> {
        let (update, seen) = self.markers.updates().next()?;
        let sets = (0..=self.last?.set).step_by(SHREDS_PER_SET as usize);
        let roots: Option<Vec<_>> = sets.map(|set| Some(self.sets.get(&set)?.first.root)).collect();
        Some((seen, update.block_id(roots?)))
    }

    fn conflict_with(
        &self,
        shred: &ShredView<'_>,
        seen: SeenShred,
        machine: Option<usize>,
    ) -> Option<(SeenShred, SeenShred, &'static str)> {
        if let (Some(machine), Some((other, theirs))) = (machine, self.machine)
            && machine != other
        {
            return Some((theirs, seen, "two machines made shreds of it"));
        }
        if let Some(set) = self.sets.get(&shred.set)
            && set.first.root != shred.root
        {
            return Some((set.first, seen, "two merkle roots for one set"));
        }
        let before = shred.set.checked_sub(SHREDS_PER_SET).and_then(|before| self.sets.get(&before));
        if let Some(set) = before.filter(|set| set.first.root != shred.chained_root) {
            return Some((set.first, seen, "a FEC set is not chained to the previous one"));
        }
        let after = shred.set.checked_add(SHREDS_PER_SET).and_then(|after| self.sets.get(&after));
        if let Some(set) = after.filter(|set| set.chained_root != shred.root) {
            return Some((set.first, seen, "the next FEC set is not chained to this one"));
        }
        let past_end = match (shred.is_data, shred.is_last) {
            (true, true) => self.highest.filter(|highest| highest.index > shred.index),
            (true, false) => self.last.filter(|last| last.index < shred.index),
            (false, _) => None,
        };
        past_end.map(|other| (other, seen, "a data shred after the slot's last one"))
    }
}

impl SeenShred {
    fn item(&self, slot: u64, places: &InputNames) -> Item {
        let kind = if self.is_data { "data" } else { "code" };
        let root = bs58::encode(self.root).into_string();
        Item {
            what: format!("{kind} shred {} of slot {slot}, set {}, merkle root {root}", self.index, self.set),
            seen: places.name(self.place),
        }
    }
}
