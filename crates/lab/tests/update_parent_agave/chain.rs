//! Follows the chain from shreds, so that the lab validator has a bank for every block it may build on.
//!
//! This file reads and writes the UpdateParent marker by itself, so that a mistake in Tandem's handling of the marker
//! is not repeated in the test.

use {
    std::{collections::BTreeMap, sync::Arc},
    tandem_accounts::Accounts,
    tandem_bank::{Bank, Verify},
    tandem_entry::{Entry, Footer, Header, decode_entries, verify_chain},
    tandem_genesis::Genesis,
    tandem_shred::{DATA_SHREDS_PER_SET, Deshredder, Shred, marked_block_id, recover, shred_version},
    tandem_state::signatures_of,
    tandem_types::{Block, BlockId, Hash, Pubkey, Signature, Slot},
};

/// A complete block and its frozen bank.
pub struct Replayed {
    pub block: Block,
    pub bank: Arc<Bank>,
    /// The parent that the marker names, or else the one that the header names.
    pub parent: Block,
    /// The Merkle root of the last FEC set, to which the shreds of a child are chained.
    pub last_root: Hash,
    pub time_ns: u64,
    /// The transactions that count, which are those after the marker if there is one.
    pub signatures: Vec<Signature>,
    /// The number of transactions before the marker, or `None` if the block has no marker.
    pub discarded: Option<usize>,
}

pub struct Chain {
    pub blocks: BTreeMap<Slot, Arc<Replayed>>,
    pub shred_version: u16,
    /// The shreds of the slots that are not replayed yet, by slot and FEC set.
    pending: BTreeMap<Slot, BTreeMap<u32, Vec<Shred>>>,
}

impl Chain {
    pub fn new(genesis: &Genesis) -> Self {
        let bank = tandem_state::genesis_bank(genesis, Accounts::new()).unwrap();
        let block = Block { slot: 0, id: bank.block_id().unwrap() };
        let shred_version = shred_version(&bank.genesis_hash(), &bank.hard_forks());
        let (last_root, signatures) = (block.id.0, Vec::new());
        let first = Replayed { block, bank, parent: block, last_root, time_ns: 0, signatures, discarded: None };
        Self { blocks: [(0, Arc::new(first))].into(), shred_version, pending: BTreeMap::new() }
    }

    pub fn leader(&self, slot: Slot) -> Pubkey {
        self.blocks[&0].bank.leader_at(slot).expect("the test ends within the first two epochs").identity
    }

    pub fn insert(&mut self, shred: Shred) {
        if self.blocks.contains_key(&shred.slot()) {
            return;
        }
        let set = self.pending.entry(shred.slot()).or_default().entry(shred.fec_set_index()).or_default();
        if set.iter().all(|known| known.id() != shred.id()) {
            set.push(shred);
        }
        if set.len() == DATA_SHREDS_PER_SET && !set.iter().all(Shred::is_data) {
            let recovered = recover(set).unwrap();
            set.extend(recovered);
        }
    }

    /// Returns the number of FEC sets of which a shred has arrived, for a slot that is not replayed yet.
    pub fn sets_started(&self, slot: Slot) -> usize {
        self.pending.get(&slot).map_or(0, BTreeMap::len)
    }

    /// Replays the block in `slot` once it is complete and its parent is replayed. The caller asks only for blocks
    /// that a client has voted for, so a block that fails here fails the test.
    pub fn replay(&mut self, slot: Slot) -> Option<Arc<Replayed>> {
        if !self.blocks.contains_key(&slot) {
            let replayed = self.replay_pending(slot)?;
            self.pending.retain(|pending, _| *pending > slot);
            self.blocks.insert(slot, Arc::new(replayed));
        }
        self.blocks.get(&slot).cloned()
    }

    fn replay_pending(&self, slot: Slot) -> Option<Replayed> {
        let sets = self.pending.get(&slot)?;
        let mut data: Vec<&Shred> = sets.values().flatten().filter(|shred| shred.is_data()).collect();
        data.sort_by_key(|shred| shred.index());
        data.last().filter(|last| last.last_in_slot() && last.index() as usize + 1 == data.len())?;
        let mut deshredder = Deshredder::default();
        let components: Vec<Vec<u8>> =
            data.iter().filter_map(|shred| deshredder.push(shred).unwrap()).map(|component| component.bytes).collect();
        let [header, body @ .., footer, _tick] = components.as_slice() else { panic!("slot {slot} is too short") };
        let (header, footer) = (Header::find(header).unwrap(), Footer::find(footer).unwrap());

        let mut parent = Block { slot: header.parent, id: header.parent_id };
        let (mut entries, mut discarded) = (Vec::new(), None);
        for component in body {
            if let Some(new_parent) = read_marker(component) {
                parent = new_parent;
                discarded = Some(signatures_of(&std::mem::take(&mut entries)).len());
            } else {
                entries.extend(decode_entries(component).unwrap());
            }
        }
        let bank = Bank::child(&self.blocks.get(&parent.slot)?.bank, slot);
        assert!(verify_chain(&bank.last_blockhash(), &entries), "the entries of slot {slot} are not chained");
        let signatures = signatures_of(&entries);
        self.execute(&bank, entries, &footer);
        assert_eq!(bank.hash(), footer.bank_hash, "the bank hash of slot {slot}");
        let roots: Vec<Hash> = sets.values().map(|set| set[0].merkle_root()).collect();
        let block = Block { slot, id: marked_block_id(&roots, parent.slot, parent.id) };
        bank.set_block_id(block.id);
        Some(Replayed {
            block,
            bank,
            parent,
            last_root: *roots.last()?,
            time_ns: footer.time_ns,
            signatures,
            discarded,
        })
    }

    /// Executes a whole block on its new bank and freezes the bank. Returns the block's tick.
    pub fn execute(&self, bank: &Bank, entries: Vec<Entry>, footer: &Footer) -> Entry {
        let last_hash = entries.last().map_or_else(|| bank.last_blockhash(), |entry| entry.hash);
        let tick = Entry::after(&last_hash, 1, Vec::new());
        bank.execute_entries(entries, Verify::Signatures).unwrap();
        bank.apply_footer(footer, self.shred_version).unwrap();
        bank.register_tick(&tick.hash);
        bank.freeze();
        tick
    }
}

/// Returns the UpdateParent marker that names `parent`.
pub fn write_marker(parent: Block) -> Vec<u8> {
    [&MARKER_START[..], &parent.slot.to_le_bytes(), parent.id.0.as_ref()].concat()
}

fn read_marker(component: &[u8]) -> Option<Block> {
    let (slot, id) = component.strip_prefix(&MARKER_START)?.split_first_chunk()?;
    Some(Block { slot: Slot::from_le_bytes(*slot), id: BlockId(Hash::new_from_array(id.try_into().ok()?)) })
}

/// An entry count of zero (u64), marker version 1 (u16), kind 2, a length of 41 (u16), and UpdateParent version 1.
const MARKER_START: [u8; 14] = [0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 2, 41, 0, 1];
