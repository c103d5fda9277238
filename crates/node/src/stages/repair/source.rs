//! Lets the repair server read the blockstore.

use {
    tandem_ledger::LedgerReader, tandem_repair::ShredSource, tandem_shred::BlockTree, tandem_state::block_tree,
    tandem_types::Slot,
};

pub(super) struct Source<'a>(pub &'a LedgerReader);

impl ShredSource for Source<'_> {
    fn shred(&mut self, slot: Slot, index: u64) -> Option<Vec<u8>> {
        let shred = self.0.shred(slot, u32::try_from(index).ok()?)?;
        Some(shred.payload().to_vec())
    }

    fn highest(&mut self, slot: Slot) -> Option<Vec<u8>> {
        Some(self.0.highest_shred(slot)?.payload().to_vec())
    }

    fn parent(&mut self, slot: Slot) -> Option<Slot> {
        self.0.slot_meta(slot)?.parent
    }

    fn tree(&mut self, slot: Slot) -> Option<BlockTree> {
        block_tree(self.0, slot)
    }
}
