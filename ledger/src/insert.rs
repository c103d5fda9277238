//! Checks verified shreds against those that their slot already has, and recovers FEC sets. The rules follow agave
//! 4.4.0's blockstore.rs (check_insert_{data,coding}_shred, should_insert_data_shred and
//! check_*_chained_merkle_root_consistency).
//!
//! Like agave, we keep FEC sets that do not chain, because feature gates decide whether the block is valid
//! (`ShredForm::unchained_set`). If we rejected them, repair would forever request a block that the cluster may accept.

use {
    crate::{
        report::{ConflictKind, DuplicateEvidence, InsertReport, InvalidFecSet, Rejection},
        source::Source,
        state::{SET, SlotState, range_of_set},
    },
    rayon::{ThreadPool, prelude::*},
    std::collections::{BTreeMap, BTreeSet},
    tandem_shred::{
        CODE_SHREDS_PER_SET, DATA_SHREDS_PER_SET, RecoverError, Shred, ShredKind, Violation, check_and_recover, recover,
    },
    tandem_types::Slot,
};

/// An insert into one locked slot. The caller must store `writes` before it releases the slot's lock.
pub(crate) struct SlotInsert<'a> {
    pub state: &'a mut SlotState,
    pub root: Slot,
    /// Whether each FEC set is checked against SIMD-0504 when it completes.
    pub is_strict: bool,
    /// Whether the slot was purged to be fetched again. Its shreds are then kept even if they name different parents.
    pub is_refetched: bool,
    pub reported: &'a mut BTreeSet<(Slot, ConflictKind)>,
    /// A function that reads a data shred of this slot from disk, if it is no longer cached.
    pub read: &'a dyn Fn(u32) -> Option<Shred>,
    pub report: &'a mut InsertReport,
    pub writes: BTreeMap<u32, (Shred, Source)>,
    /// The FEC sets that now have enough shreds to be recovered or checked.
    pub due: BTreeSet<u32>,
}

enum Refusal {
    Duplicate,
    Unneeded,
    Reject(Rejection),
    /// The shred shows that its FEC set violates SIMD-0504.
    Invalid(Violation),
    /// The shred conflicts with a stored one, which is included if it can still be read.
    Conflict(ConflictKind, Option<Box<Shred>>),
}

impl SlotInsert<'_> {
    /// Checks one shred and accepts it, or counts its rejection in the `InsertReport`.
    pub fn insert(&mut self, shred: Shred, source: Source) {
        match self.check(&shred) {
            Ok(()) => {
                self.report.accepted += 1;
                let set = shred.fec_set_index();
                if self.breaks_chain(&shred) {
                    self.report.chain_broken.insert(shred.slot());
                }
                self.accept(shred, source);
                self.note_due(set);
            }
            Err(refusal) => self.refuse(refusal, shred),
        }
    }

    fn check(&self, shred: &Shred) -> Result<(), Refusal> {
        self.check_set(shred)?;
        match shred.kind() {
            ShredKind::Data => self.check_data(shred),
            ShredKind::Code => self.check_code(shred),
        }
    }

    fn check_set(&self, shred: &Shred) -> Result<(), Refusal> {
        let first = shred.fec_set_index();
        if self.state.sets.get(&first).is_some_and(|set| set.root != shred.merkle_root()) {
            return Err(Refusal::Conflict(ConflictKind::Root, self.any_of_set(first).map(Box::new)));
        }
        Ok(())
    }

    /// Returns whether `shred` is the first to arrive of a FEC set whose Merkle root does not chain with a neighbour.
    fn breaks_chain(&self, shred: &Shred) -> bool {
        let sets = &self.state.sets;
        let first = shred.fec_set_index();
        let before = first.checked_sub(SET).and_then(|before| sets.get(&before));
        let after = sets.get(&first.saturating_add(SET));
        !sets.contains_key(&first)
            && (before.is_some_and(|set| set.root != shred.chained_root())
                || after.is_some_and(|set| set.chained != shred.merkle_root()))
    }

    fn check_data(&self, shred: &Shred) -> Result<(), Refusal> {
        let index = shred.index();
        let state = &self.state;
        if state.present.contains(index) {
            return Err(Refusal::Duplicate);
        }
        if let Some(last) = state.last_index.filter(|last| index > *last) {
            return Err(Refusal::Conflict(ConflictKind::LastIndex, self.find(last).map(Box::new)));
        }
        if shred.last_in_slot() && index + 1 < state.received() {
            return Err(Refusal::Conflict(ConflictKind::LastIndex, self.find(state.received() - 1).map(Box::new)));
        }
        let Some(parent) = shred.parent_slot() else { return Err(Refusal::Reject(Rejection::Parent)) };
        if self.is_refetched && state.present.contains(0) {
            return Ok(());
        }
        let genesis = shred.slot() == 0 && parent == 0 && self.root == 0;
        if !genesis && (parent < self.root || parent >= shred.slot()) {
            return Err(Refusal::Reject(Rejection::Rooted));
        }
        if state.parent.is_some_and(|known| known != parent) {
            // The set's stored shreds have the same Merkle root and name the known parent. Without this shred the set
            // never completes, so the violation must be reported here.
            if self.is_strict && state.data_count(shred.fec_set_index()) > 0 {
                return Err(Refusal::Invalid(Violation::ParentOffset));
            }
            return Err(Refusal::Reject(Rejection::Parent));
        }
        Ok(())
    }

    fn check_code(&self, shred: &Shred) -> Result<(), Refusal> {
        if shred.slot() <= self.root {
            return Err(Refusal::Reject(Rejection::Rooted));
        }
        let first = shred.fec_set_index();
        if self.due.contains(&first) || self.state.data_count(first) == DATA_SHREDS_PER_SET {
            return Err(Refusal::Unneeded);
        }
        if let Some(set) = self.state.sets.get(&first) {
            if set.unrecoverable {
                return Err(Refusal::Unneeded);
            }
            if set.code.iter().any(|held| held.index() == shred.index()) {
                return Err(Refusal::Duplicate);
            }
        }
        Ok(())
    }

    fn accept(&mut self, shred: Shred, source: Source) {
        match shred.kind() {
            ShredKind::Data => {
                self.state.add(&shred);
                self.state.recent.insert(shred.index(), shred.clone());
                self.writes.insert(shred.index(), (shred, source));
            }
            ShredKind::Code => self.state.set_of(&shred).code.push(shred),
        }
    }

    fn refuse(&mut self, refusal: Refusal, shred: Shred) {
        match refusal {
            Refusal::Duplicate => self.report.duplicates += 1,
            Refusal::Unneeded => self.report.unneeded += 1,
            Refusal::Reject(why) => self.report.reject(why),
            Refusal::Invalid(violation) => {
                self.report.reject(Rejection::Parent);
                self.report_invalid(shred.fec_set_index(), violation);
            }
            Refusal::Conflict(kind, held) => {
                self.report.reject(match kind {
                    ConflictKind::Root => Rejection::ConflictRoot,
                    ConflictKind::LastIndex => Rejection::ConflictLastIndex,
                });
                if let Some(held) = held
                    && self.reported.insert((shred.slot(), kind))
                {
                    let slot = shred.slot();
                    self.report.conflicts.push(DuplicateEvidence { slot, kind, shred1: *held, shred2: shred });
                }
            }
        }
    }

    fn report_invalid(&mut self, index: u32, violation: Violation) {
        self.report.invalid_sets.entry(self.state.slot).or_insert(InvalidFecSet { index, violation });
    }

    fn note_due(&mut self, first: u32) {
        let data = self.state.data_count(first);
        let Some(set) = self.state.sets.get_mut(&first) else { return };
        if data == DATA_SHREDS_PER_SET {
            set.code = Vec::new();
            if self.is_strict && !set.is_checked {
                self.due.insert(first);
            } else {
                self.due.remove(&first);
            }
        } else if !set.unrecoverable && !set.code.is_empty() && data + set.code.len() >= DATA_SHREDS_PER_SET {
            self.due.insert(first);
        }
    }

    /// Recovers and checks the FEC sets that have enough shreds, in parallel if there is a `pool`. It runs after the
    /// whole batch is inserted, because the more shreds of a FEC set have arrived, the less is computed.
    pub(crate) fn recover(&mut self, pool: Option<&ThreadPool>) {
        let sets: Vec<_> =
            std::mem::take(&mut self.due).into_iter().map(|first| (first, self.present(first))).collect();
        let rebuild = if self.is_strict { check_and_recover } else { recover };
        let recover = |(_, present): &(u32, Vec<Shred>)| rebuild(present);
        let recovered: Vec<_> = match pool.filter(|_| sets.len() > 1) {
            Some(pool) => pool.install(|| sets.par_iter().map(recover).collect()),
            None => sets.iter().map(recover).collect(),
        };
        for ((first, present), missing) in sets.into_iter().zip(recovered) {
            self.take_recovered(first, present, missing);
        }
    }

    /// Returns the available shreds of the FEC set at `first`, and takes its coding shreds out of the slot's state.
    fn present(&mut self, first: u32) -> Vec<Shred> {
        let mut present = self.state.sets.get_mut(&first).map(|set| std::mem::take(&mut set.code)).unwrap_or_default();
        assert!(present.len() <= CODE_SHREDS_PER_SET, "a set holds each code shred once");
        // An unreadable shred counts as missing. The others may still suffice, now or later.
        present.extend(self.state.present.ones(range_of_set(first)).filter_map(|index| self.find(index)));
        present
    }

    fn take_recovered(&mut self, first: u32, mut present: Vec<Shred>, missing: Result<Vec<Shred>, RecoverError>) {
        match missing {
            Ok(missing) => {
                for shred in missing {
                    self.keep_recovered(&shred);
                    self.report.recovered.push(shred);
                }
                // If recovered shreds did not fit the slot, for example beyond its last index, a retry cannot help.
                let whole = self.state.data_count(first) == DATA_SHREDS_PER_SET;
                if let Some(set) = self.state.sets.get_mut(&first) {
                    set.unrecoverable = !whole;
                    set.is_checked = self.is_strict;
                }
            }
            Err(error) => {
                let fatal = match error {
                    RecoverError::TooFew(_) | RecoverError::NoCode => false,
                    RecoverError::Mixed | RecoverError::ProofLength | RecoverError::Inconsistent => true,
                    RecoverError::Invalid(violation) => {
                        self.report_invalid(first, violation);
                        true
                    }
                };
                if fatal {
                    self.report.reject(Rejection::Unrecoverable);
                }
                if let Some(set) = self.state.sets.get_mut(&first) {
                    set.unrecoverable = fatal;
                    present.retain(|shred| !fatal && !shred.is_data());
                    set.code = present;
                }
            }
        }
    }

    fn keep_recovered(&mut self, shred: &Shred) {
        if !shred.is_data() {
            return;
        }
        match self.check(shred) {
            // Copy the shred, or it would keep the allocation of its whole FEC set alive.
            Ok(()) => self.accept(shred.copy(), Source::Recovered),
            Err(refusal) => self.refuse(refusal, shred.clone()),
        }
    }

    fn find(&self, index: u32) -> Option<Shred> {
        self.state.recent.get(&index).cloned().or_else(|| (self.read)(index))
    }

    fn any_of_set(&self, first: u32) -> Option<Shred> {
        let code = self.state.sets.get(&first).and_then(|set| set.code.first()).cloned();
        code.or_else(|| self.state.present.ones(range_of_set(first)).find_map(|index| self.find(index)))
    }
}
