//! Replays the cluster's blocks from shreds, so that the scripted test validator has parent banks to build on.
//!
//! This file has its own parser for the UpdateParent marker, so that a mistake in Tandem's handling of the marker is
//! not repeated in the test.

use {
    std::{collections::BTreeMap, sync::Arc},
    tandem_accounts::Accounts,
    tandem_bank::{Bank, VerifyMode},
    tandem_block_processor::signatures_of,
    tandem_entry::{Entry, Footer, Header, decode_entries, verify_chain},
    tandem_env::exit::Failure,
    tandem_genesis::Genesis,
    tandem_shred::{DATA_SHREDS_PER_SET, Deshredder, Shred, alpenglow_block_id, recover, shred_version},
    tandem_types::{Block, BlockId, Hash, Pubkey, Signature, Slot},
};

/// A complete block and its frozen bank.
pub struct ReplayedBlock {
    pub block: Block,
    pub bank: Arc<Bank>,
    /// The parent named by the block's UpdateParent marker, or by its header if it has no marker.
    pub parent: Block,
    /// The Merkle root of the last FEC set, to which the shreds of a child are chained.
    pub last_root: Hash,
    pub time_ns: u64,
    /// The signatures of the block's transactions, without those before an UpdateParent marker.
    pub signatures: Vec<Signature>,
    /// The number of transactions before the block's UpdateParent marker, or `None` if it has no marker.
    pub discarded: Option<usize>,
}

pub struct Chain {
    /// The replayed blocks by slot. Duplicate blocks replace each other, as the accounts store holds one per slot.
    pub blocks: BTreeMap<Slot, Arc<ReplayedBlock>>,
    pub shred_version: u16,
    /// A block that replay needs and that repair has to fetch.
    pub(super) missing: Option<Block>,
    pub complete: BTreeMap<Block, DecodedBlock>,
    /// The shreds of the slots that are not replayed yet, by slot and FEC set.
    pub pending: BTreeMap<Slot, BTreeMap<u32, Vec<Shred>>>,
}

/// A complete block, decoded from its shreds but not replayed yet. `ReplayedBlock` explains the fields.
#[derive(Clone)]
pub struct DecodedBlock {
    parent: Block,
    entries: Vec<Entry>,
    footer: Footer,
    last_root: Hash,
    discarded: Option<usize>,
}

impl Chain {
    pub(super) fn new(genesis: &Genesis) -> Result<Self, Failure> {
        let bank = tandem_block_processor::genesis_bank(genesis, Accounts::new()).map_err(Failure::failed)?;
        let block = Block { slot: 0, id: bank.block_id().unwrap_or_default() };
        let shred_version = shred_version(&bank.genesis_hash(), &bank.hard_forks());
        let (last_root, signatures) = (block.id.0, Vec::new());
        let first = ReplayedBlock { block, bank, parent: block, last_root, time_ns: 0, signatures, discarded: None };
        let blocks = [(0, Arc::new(first))].into();
        Ok(Self { blocks, shred_version, missing: None, complete: BTreeMap::new(), pending: BTreeMap::new() })
    }

    /// Returns the leader of `slot`, if a replayed bank has the schedule of its epoch.
    pub fn leader(&self, slot: Slot) -> Option<Pubkey> {
        self.blocks.values().rev().find_map(|replayed| replayed.bank.leader_at(slot)).map(|leader| leader.identity)
    }

    pub(super) fn insert(&mut self, shred: Shred) -> Result<(), Failure> {
        if self.blocks.contains_key(&shred.slot()) {
            return Ok(());
        }
        let sets = self.pending.entry(shred.slot()).or_default();
        let set = sets.entry(shred.fec_set_index()).or_default();
        if set.iter().any(|known| known.id() == shred.id()) {
            return Ok(());
        }
        set.push(shred);
        if set.len() == DATA_SHREDS_PER_SET {
            if !set.iter().all(Shred::is_data) {
                let recovered = recover(set).map_err(Failure::failed)?;
                set.extend(recovered);
            }
            let mut data: Vec<Shred> = sets.values().flatten().filter(|shred| shred.is_data()).cloned().collect();
            data.sort_by_key(Shred::index);
            self.insert_block(&data);
        }
        Ok(())
    }

    /// Stores a block for later replay. It does nothing unless `data` has all the block's data shreds, in order.
    pub fn insert_block(&mut self, data: &[Shred]) {
        self.complete.extend(decode(data));
    }

    /// Replays a block and its ancestors, or returns `None` while one of them is missing. An invalid block fails the
    /// test, because the caller asks only for blocks that a real node has voted for.
    pub fn replay(&mut self, block: Block) -> Result<Option<Arc<ReplayedBlock>>, Failure> {
        let slot = block.slot;
        if let Some(replayed) = self.blocks.get(&slot).filter(|replayed| replayed.block == block || slot == 0) {
            return Ok(Some(replayed.clone()));
        }
        let Some(DecodedBlock { parent, entries, footer, last_root, discarded }) = self.complete.get(&block).cloned()
        else {
            self.missing = Some(block);
            return Ok(None);
        };
        let Some(replayed_parent) = self.replay(parent)? else { return Ok(None) };
        if self.blocks.contains_key(&slot) {
            self.blocks.split_off(&slot).iter().rev().for_each(|(slot, other)| other.bank.forks().purge(*slot));
        }
        let bank = Bank::child(&replayed_parent.bank, slot);
        if !verify_chain(&bank.last_blockhash(), &entries) {
            return Err(Failure::failed(format!("the entries of slot {slot} are not chained")));
        }
        let signatures = signatures_of(&entries);
        self.execute(&bank, entries, &footer)?;
        if bank.hash() != footer.bank_hash {
            return Err(Failure::failed(format!(
                "slot {slot} has bank hash {}, not {}",
                bank.hash(),
                footer.bank_hash
            )));
        }
        bank.set_block_id(block.id);
        let replayed = ReplayedBlock { block, bank, parent, last_root, time_ns: footer.time_ns, signatures, discarded };
        self.pending.retain(|pending, _| *pending > slot);
        Ok(Some(self.blocks.entry(slot).or_insert(Arc::new(replayed)).clone()))
    }

    /// Executes a whole block on its new bank and freezes the bank. Returns the block's tick.
    pub(super) fn execute(&self, bank: &Arc<Bank>, entries: Vec<Entry>, footer: &Footer) -> Result<Entry, Failure> {
        let last_hash = entries.last().map_or_else(|| bank.last_blockhash(), |entry| entry.hash);
        let tick = Entry::after(&last_hash, 1, Vec::new());
        bank.execute_entries(entries, VerifyMode::Signatures).map_err(Failure::failed)?;
        bank.apply_footer(footer, self.shred_version).map_err(Failure::failed)?;
        bank.register_tick(&tick.hash);
        bank.freeze();
        Ok(tick)
    }
}

/// Decodes a block from its data shreds. Returns `None` if it is incomplete, or its leader aborted it.
fn decode(data: &[Shred]) -> Option<(Block, DecodedBlock)> {
    let last = data.last().filter(|last| last.last_in_slot() && last.index() as usize + 1 == data.len())?;
    let (mut deshredder, mut components) = (Deshredder::default(), Vec::new());
    for shred in data {
        components.extend(deshredder.push(shred).ok()?.map(|component| component.bytes));
    }
    let [header, body @ .., footer, _tick] = components.as_slice() else { return None };
    let (header, footer) = (Header::find(header)?, Footer::find(footer)?);
    let mut parent = Block { slot: header.parent, id: header.parent_id };
    let (mut entries, mut discarded) = (Vec::new(), None);
    for component in body {
        if let Some(new_parent) = read_marker(component) {
            parent = new_parent;
            discarded = Some(signatures_of(&std::mem::take(&mut entries)).len());
        } else {
            entries.extend(decode_entries(component).ok()?);
        }
    }
    let roots: Vec<Hash> = data.iter().step_by(DATA_SHREDS_PER_SET).map(Shred::merkle_root).collect();
    let block = Block { slot: last.slot(), id: alpenglow_block_id(&roots, parent.slot, parent.id) };
    Some((block, DecodedBlock { parent, entries, footer, last_root: last.merkle_root(), discarded }))
}

fn read_marker(component: &[u8]) -> Option<Block> {
    let (slot, id) = component.strip_prefix(&MARKER_START)?.split_first_chunk()?;
    Some(Block { slot: Slot::from_le_bytes(*slot), id: BlockId(Hash::new_from_array(id.try_into().ok()?)) })
}

/// The bytes that begin a serialized UpdateParent marker: an entry count of zero (u64), marker version 1 (u16), marker
/// kind 2, a length of 41 bytes (u16), and UpdateParent version 1.
pub const MARKER_START: [u8; 14] = [0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 2, 41, 0, 1];
