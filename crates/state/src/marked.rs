//! What a block of Alpenglow says of itself, held against what it is.

use {
    crate::block::Dead,
    tandem_bank::Bank,
    tandem_entry::{Header, MarkedPart, MarkedReader},
    tandem_ledger::LedgerReader,
    tandem_shred::{BlockTree, marked_block_id},
    tandem_types::{BlockId, BlockKey, Hash, Slot},
};

/// Of a complete block of Alpenglow in the ledger, executed or not.
pub fn block_tree(ledger: &LedgerReader, slot: Slot) -> Option<BlockTree> {
    let set_roots = ledger.set_roots(slot)?;
    let header = Header::find(ledger.shred(slot, 0)?.data())?;
    Some(BlockTree::new(&set_roots, header.parent, header.parent_id))
}

#[derive(Default)]
pub(crate) struct Marked {
    reader: MarkedReader,
    header: Option<Header>,
    /// What the leader had.
    bank_hash: Option<Hash>,
}

impl Marked {
    /// The next component of `bank`'s block. `parent_id`: none of a genesis, or a root from before ids were known.
    pub fn read(&mut self, component: &[u8], bank: &Bank, parent_id: Option<BlockId>) -> Result<MarkedPart, Dead> {
        let part = self.reader.read(component)?;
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
