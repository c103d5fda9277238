//! Checks the header, footer and UpdateParent marker of an Alpenglow block against the bank that replays it.

use {
    crate::fault::{DeadReason, FormCheck, FormFault, StateFault},
    tandem_bank::Bank,
    tandem_entry::{BlockComponent, BlockComponentReader, Header, TickError},
    tandem_ledger::BlockstoreReader,
    tandem_shred::{BlockTree, Component, DATA_SHREDS_PER_SET, alpenglow_block_id},
    tandem_types::{BlockId, Hash, Slot},
};

/// Returns the Merkle tree of a complete Alpenglow block in the ledger, executed or not. The tree covers all FEC sets,
/// also those that an UpdateParent marker discards, and its last leaf names the marker's parent.
pub fn block_tree(blockstore: &BlockstoreReader, slot: Slot) -> Option<BlockTree> {
    let set_roots = blockstore.set_roots(slot)?;
    let header = match blockstore.parent_update(slot) {
        Some(update) => update.marker.as_header(),
        None => Header::find(blockstore.shred(slot, 0)?.data()).or_else(|| header_in_first_set(blockstore, slot))?,
    };
    Some(BlockTree::new(&set_roots, header.parent, header.parent_id))
}

fn header_in_first_set(blockstore: &BlockstoreReader, slot: Slot) -> Option<Header> {
    let shreds = (0..DATA_SHREDS_PER_SET as u32).map_while(|index| blockstore.shred(slot, index));
    Header::find(&Vec::from_iter(shreds.flat_map(|shred| shred.data().to_vec())))
}

#[derive(Default)]
pub(crate) struct BlockComponentProcessor {
    reader: BlockComponentReader,
    /// The block's header, or the UpdateParent marker that has replaced it.
    header: Option<Header>,
    is_after_update_parent: bool,
    bank_hash: Option<Hash>,
}

impl BlockComponentProcessor {
    /// Parses the block's next entry batch or marker. Returns `None` for a misplaced marker that replay ignores.
    pub fn read(
        &mut self,
        component: &Component,
        bank: &Bank,
        form: &mut FormCheck,
    ) -> Result<Option<BlockComponent>, DeadReason> {
        // The ledger leaves out what a marker discards, so only a marker can be a first component after shred 0.
        let part = if self.header.is_none() && component.shreds.start > 0 {
            Some(self.read_update_parent(&component.bytes, bank, form)?)
        } else {
            match self.reader.read(&component.bytes) {
                Ok(part) => Some(part),
                Err(error) => {
                    form.check_or_waive(Err(error.into()))?;
                    BlockComponent::out_of_order(&component.bytes)
                }
            }
        };
        match &part {
            Some(BlockComponent::Header(header)) => {
                if header.parent != bank.parent_slot() {
                    return Err(StateFault::ParentSlot { header: header.parent, shreds: bank.parent_slot() }.into());
                }
                self.header = Some(*header);
            }
            Some(BlockComponent::Footer(footer)) => self.bank_hash = Some(footer.bank_hash),
            Some(BlockComponent::Tick(_)) if !component.last_in_slot => {
                form.report(FormFault::Ticks(TickError::InvalidLastTick))?;
            }
            Some(BlockComponent::Entries(_) | BlockComponent::Tick(_)) | None => {}
        }
        Ok(part)
    }

    fn read_update_parent(
        &mut self,
        component: &[u8],
        bank: &Bank,
        form: &mut FormCheck,
    ) -> Result<BlockComponent, DeadReason> {
        self.is_after_update_parent = true;
        if !bank.allows_update_parent(bank.slot()) {
            form.report(FormFault::UpdateParentInactive)?;
        }
        let (reader, marker) = BlockComponentReader::at_update_parent(component)?;
        self.reader = reader;
        Ok(BlockComponent::Header(marker.as_header()))
    }

    /// Returns whether the leader may still send an UpdateParent marker, which discards the block's earlier entries.
    pub fn may_be_discarded(&self, bank: &Bank) -> bool {
        !self.is_after_update_parent && bank.allows_update_parent(bank.slot())
    }

    /// Computes the block id, or returns `None` if the header or a FEC set is missing.
    pub fn block_id(&self, blockstore: &BlockstoreReader, slot: Slot) -> Option<BlockId> {
        let header = self.header?;
        Some(alpenglow_block_id(&blockstore.set_roots(slot)?, header.parent, header.parent_id))
    }

    /// Returns the bank hash in the footer.
    pub fn bank_hash(&self) -> Result<Hash, StateFault> {
        self.bank_hash.ok_or(StateFault::NoFooter)
    }
}
