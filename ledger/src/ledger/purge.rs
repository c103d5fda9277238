//! Slots that leave the ledger: another version of one is wanted, their chain was given up, or they are old.

use {
    super::Ledger,
    crate::{error::LedgerError, journal::Fact, slot_file},
    tandem_types::Slot,
};

impl Ledger {
    /// Throws a slot's shreds and what was concluded from them away, so that another version of it can be fetched.
    pub fn purge_slot(&mut self, slot: Slot) -> Result<(), LedgerError> {
        slot_file::remove(&self.shared.dir, slot)?;
        self.forget(slot);
        self.told.retain(|(told, _)| *told != slot);
        self.refetched.insert(slot);
        self.add(Fact::Forgotten(slot))
    }

    /// The cluster was restarted before this slot: what is here of it belongs to no chain any more, and the slot may be ours to lead once again.
    pub fn abandon_slot(&mut self, slot: Slot) -> Result<(), LedgerError> {
        self.purge_slot(slot)?;
        self.own_open.remove(&slot);
        self.refetched.remove(&slot);
        self.add(Fact::Abandoned(slot))
    }

    /// Drops every slot below `slot`. The mark of the root stays.
    pub fn purge_below(&mut self, slot: Slot) -> Result<usize, LedgerError> {
        self.shared.slots_in(..slot).into_iter().try_for_each(|old| slot_file::remove(&self.shared.dir, old))?;
        Ok(self.forget_below(slot)?.len())
    }

    /// Counts a new root, and drops the oldest slots if the ledger is over its limit.
    pub(super) fn keep_within_limit(&mut self, root: Slot) -> Result<(), LedgerError> {
        let Some(kept) = &mut self.kept else { return Ok(()) };
        kept.add(root);
        let Some(first) = kept.make_room() else { return Ok(()) };
        let gone = self.forget_below(first)?;
        let started = self.kept.as_mut().map_or(Ok(()), |kept| kept.remove_files(gone));
        started.map_err(LedgerError::io("starting to clean", &self.shared.dir))
    }

    /// Returns the slots that were below `slot`. Their files are left to the caller.
    fn forget_below(&mut self, slot: Slot) -> Result<Vec<Slot>, LedgerError> {
        let gone = self.shared.slots_in(..slot);
        gone.iter().for_each(|old| self.forget(*old));
        self.shared.forget_children_below(slot);
        self.add(Fact::PurgedBelow(slot))?;
        Ok(gone)
    }

    fn forget(&mut self, slot: Slot) {
        self.files.remove(&slot);
        self.recent.remove(&slot);
        self.code.remove(&slot);
        self.shared.remove(slot);
    }
}
