//! Tracks each slot's certificates, and derives the finalized blocks and the ready parents (ParentReady) from them.
//! Below, blocks 4a and 7b are certified, and `6 on 4a` means that slot 6 may be built on block 4a.
//!
//! ```text
//!   certificates    4a      5 skipped    6 skipped    7b
//!   ready                 5 on 4a      6 on 4a      7 on 4a    8 on 7b
//! ```

use {
    crate::{Block, Fault, block::begins_window, event::PoolEvent},
    std::collections::BTreeMap,
    tandem_bls::CertificateType,
    tandem_types::{BlockId, Slot},
};

#[derive(Debug)]
#[doc(alias = "ParentReadyTracker")]
pub(crate) struct CertificateTracker {
    slots: BTreeMap<Slot, CertifiedSlot>,
    highest_ready: Slot,
}

/// The notarization, finalization and skip status of one slot, according to its certificates.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertifiedSlot {
    /// The block with a notarization certificate. A finalization certificate for the slot then finalizes it.
    notarized: Option<BlockId>,
    finalized_fast: Option<BlockId>,
    is_finalized: bool,
    is_skipped: bool,
    /// The blocks with enough Notarize and NotarizeFallback votes to be built on.
    parents: Vec<BlockId>,
}

impl CertificateTracker {
    /// Creates a tracker in which `root` is a valid parent without a certificate.
    pub fn new(root: Block) -> Self {
        let proven = CertifiedSlot { parents: vec![root.id], ..CertifiedSlot::default() };
        Self { slots: BTreeMap::from([(root.slot, proven)]), highest_ready: root.slot.saturating_add(1) }
    }

    /// Returns the highest slot that has a certified parent to build on (ParentReady).
    pub fn highest_ready(&self) -> Slot {
        self.highest_ready
    }

    /// Returns whether a slot is notarized, finalized or skipped. A slot without certificates is none of these.
    pub fn of(&self, slot: Slot) -> &CertifiedSlot {
        self.slots.get(&slot).unwrap_or(NOTHING)
    }

    /// Applies a new certificate and appends the resulting events. Fails if it conflicts with an earlier one.
    pub fn add(&mut self, certified: CertificateType, events: &mut Vec<PoolEvent>) -> Result<(), Fault> {
        let slot = certified.slot();
        let before = self.of(slot).clone();
        let mut proven = before.clone();
        proven.take(certified)?;
        let (parents, final_block, is_skipped) = (proven.parents.clone(), proven.final_block(), proven.is_skipped);
        self.slots.insert(slot, proven);
        if let Some(id) = parents.get(before.parents.len()) {
            let block = Block { slot, id: *id };
            events.push(PoolEvent::Certified(block));
            self.connect(slot, &[block], events);
        }
        if is_skipped && !before.is_skipped {
            self.connect(slot, &self.parents_of(slot), events);
        }
        if let (None, Some(id)) = (before.final_block(), final_block) {
            events.push(PoolEvent::Finalized(Block { slot, id }));
        }
        Ok(())
    }

    /// Returns the ready parents of `slot`: the certified blocks from which only skipped slots separate it.
    pub fn parents_of(&self, slot: Slot) -> Vec<Block> {
        let mut found = vec![];
        for slot in (0..slot).rev() {
            let proven = self.of(slot);
            found.extend(proven.parents.iter().map(|id| Block { slot, id: *id }));
            if !proven.is_skipped {
                break;
            }
        }
        found
    }

    /// Returns whether `parent` is certified and all slots between it and `slot` are skipped.
    pub fn is_ready(&self, slot: Slot, parent: Block) -> bool {
        let between = parent.slot.saturating_add(1)..slot;
        parent.slot < slot
            && self.of(parent.slot).parents.contains(&parent.id)
            && between.into_iter().rev().all(|slot| self.of(slot).is_skipped)
    }

    /// Drops the certificate status of the slots below `root`. The root's is kept, because new blocks build on it.
    pub fn prune(&mut self, root: Slot) {
        self.slots = self.slots.split_off(&root);
    }

    /// Emits ParentReady with `parents` for each leader window start that only skipped slots separate from `from`.
    fn connect(&mut self, from: Slot, parents: &[Block], events: &mut Vec<PoolEvent>) {
        if parents.is_empty() {
            return;
        }
        for slot in from.saturating_add(1).. {
            self.highest_ready = self.highest_ready.max(slot);
            if begins_window(slot) {
                events.extend(parents.iter().map(|parent| PoolEvent::ParentReady { slot, parent: *parent }));
            }
            if !self.of(slot).is_skipped {
                return;
            }
        }
    }
}

impl CertifiedSlot {
    /// Returns whether the slot's known certificates already imply one of this type, which is then redundant.
    pub fn covers(&self, certified: CertificateType) -> bool {
        match certified {
            CertificateType::FinalizedFast { block, .. } => self.finalized_fast == Some(block),
            CertificateType::Notarized { block, .. } => [self.notarized, self.finalized_fast].contains(&Some(block)),
            CertificateType::NotarizedFallback { block, .. } => self.parents.contains(&block),
            CertificateType::Finalized { .. } => self.is_finalized || self.finalized_fast.is_some(),
            CertificateType::Skipped { .. } => self.is_skipped,
        }
    }

    /// Returns whether the block has a notarization certificate, which allows Finalize votes.
    pub fn is_notarized(&self, block: BlockId) -> bool {
        self.notarized == Some(block)
    }

    /// Returns whether the block has a certificate that makes it a valid parent.
    pub fn is_certified(&self, block: BlockId) -> bool {
        self.parents.contains(&block)
    }

    /// Returns the slot's finalized block, by the fast or the slow path.
    pub fn final_block(&self) -> Option<BlockId> {
        self.finalized_fast.or_else(|| self.notarized.filter(|_| self.is_finalized))
    }

    fn take(&mut self, certified: CertificateType) -> Result<(), Fault> {
        match certified {
            CertificateType::Notarized { slot, block } | CertificateType::FinalizedFast { slot, block } => {
                if self.notarized.or(self.finalized_fast).is_some_and(|other| other != block) {
                    return Err(Fault::TwoNotarized(slot));
                }
                let is_fast = matches!(certified, CertificateType::FinalizedFast { .. });
                let place = if is_fast { &mut self.finalized_fast } else { &mut self.notarized };
                *place = Some(block);
                self.certify(slot, block)?;
            }
            CertificateType::NotarizedFallback { slot, block } => self.certify(slot, block)?,
            CertificateType::Finalized { .. } => self.is_finalized = true,
            CertificateType::Skipped { .. } => self.is_skipped = true,
        }
        let is_final = self.is_finalized || self.finalized_fast.is_some();
        if is_final && self.is_skipped { Err(Fault::FinalAndSkipped(certified.slot())) } else { Ok(()) }
    }

    fn certify(&mut self, slot: Slot, block: BlockId) -> Result<(), Fault> {
        if self.parents.contains(&block) {
            return Ok(());
        }
        if self.parents.len() == PARENTS_MAX {
            return Err(Fault::TooManyBlocks(slot));
        }
        self.parents.push(block);
        Ok(())
    }
}

const NOTHING: &CertifiedSlot = &CertifiedSlot {
    notarized: None,
    finalized_fast: None,
    is_finalized: false,
    is_skipped: false,
    parents: Vec::new(),
};

/// The most blocks of one slot that can have a Notarize or NotarizeFallback certificate. agave exits if it sees more
/// (agave-votor 4.4.0 common.rs: MAX_NOTAR_FALLBACK_BLOCKS).
const PARENTS_MAX: usize = 4;
