//! What a block of Alpenglow says of itself, held against what it is.

use {
    crate::block::Dead,
    tandem_bank::Bank,
    tandem_entry::{Header, MarkedPart, MarkedReader},
    tandem_ledger::LedgerReader,
    tandem_shred::{BlockTree, Component, marked_block_id},
    tandem_types::{BlockId, BlockKey, Hash, Slot},
};

/// Returns the Merkle tree of a complete Alpenglow block in the ledger, executed or not. The tree covers all FEC sets,
/// also those that an UpdateParent marker discards, and its last leaf names the marker's parent.
pub fn block_tree(ledger: &LedgerReader, slot: Slot) -> Option<BlockTree> {
    let set_roots = ledger.set_roots(slot)?;
    let header = match ledger.parent_update(slot).ok()? {
        Some(update) => update.marker.as_header(),
        None => Header::find(ledger.shred(slot, 0)?.data())?,
    };
    Some(BlockTree::new(&set_roots, header.parent, header.parent_id))
}

#[derive(Default)]
pub(crate) struct Marked {
    reader: MarkedReader,
    /// The header, or the UpdateParent marker that takes its place.
    header: Option<Header>,
    is_after_update_parent: bool,
    /// What the leader had.
    bank_hash: Option<Hash>,
}

impl Marked {
    /// The next component of `bank`'s block. `parent_id`: none of a genesis, or a root from before ids were known.
    pub fn read(&mut self, component: &Component, bank: &Bank, parent_id: Option<BlockId>) -> Result<MarkedPart, Dead> {
        // The ledger leaves out what a marker discards, so only a marker can be a first component after shred 0.
        let part = if self.header.is_none() && component.shreds.start > 0 {
            self.read_update_parent(&component.bytes, bank)?
        } else {
            self.reader.read(&component.bytes)?
        };
        match &part {
            MarkedPart::Header(header) => {
                let said = header.parent_id;
                let is_other = bank.parent_slot() > 0 && parent_id.is_some_and(|parent| parent != said);
                if header.parent != bank.parent_slot() || is_other {
                    let parent = BlockKey::new(bank.parent_slot(), bank.parent_hash());
                    return Err(Dead::Header { said, slot: header.parent, parent });
                }
                self.header = Some(*header);
            }
            MarkedPart::Footer(footer) => self.bank_hash = Some(footer.bank_hash).filter(|_| !bank.is_at_fork()),
            MarkedPart::Entries(_) | MarkedPart::Tick(_) => {}
        }
        Ok(part)
    }

    fn read_update_parent(&mut self, component: &[u8], bank: &Bank) -> Result<MarkedPart, Dead> {
        self.is_after_update_parent = true;
        if !bank.allows_update_parent(bank.slot()) {
            return Err(Dead::UpdateParentInactive);
        }
        let (reader, marker) = MarkedReader::at_update_parent(component)?;
        self.reader = reader;
        Ok(MarkedPart::Header(marker.as_header()))
    }

    /// Returns true if an UpdateParent marker may still come and discard what was read so far.
    pub fn may_be_discarded(&self, bank: &Bank) -> bool {
        !self.is_after_update_parent && bank.allows_update_parent(bank.slot())
    }

    /// `None`: not all of it is there.
    pub fn block_id(&self, ledger: &LedgerReader, slot: Slot) -> Option<BlockId> {
        let header = self.header.filter(|_| self.reader.is_at_end())?;
        Some(marked_block_id(&ledger.set_roots(slot)?, header.parent, header.parent_id))
    }

    /// `ours`: of the frozen bank.
    pub fn check_hash(&self, ours: Hash) -> Result<(), Dead> {
        match self.bank_hash {
            Some(said) if said != ours => Err(Dead::BankHash { ours, said }),
            Some(_) | None => Ok(()),
        }
    }
}
