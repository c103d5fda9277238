//! Builds slot 0, which no leader produces. Every node derives it from the genesis, and ignores peers' shreds of it.

use {
    crate::genesis::Genesis,
    std::convert::Infallible,
    tandem_entry::{Entry, create_ticks},
    tandem_shred::{Cursor, Shred, ShredBatch, Shredder, shred_version},
    tandem_types::{BlockId, Hash, Keypair, Signer},
};

/// The entries, shreds and block id of slot 0.
#[derive(Clone, Debug)]
pub struct SlotZero {
    /// The slot's entries, which are all ticks.
    pub entries: Vec<Entry>,
    /// The last tick's hash, from which slot 1's PoH chain starts.
    pub last_blockhash: Hash,
    /// The Merkle root to which slot 1's first FEC set must be chained.
    pub block_id: BlockId,
    pub data_shreds: Vec<Shred>,
    pub code_shreds: Vec<Shred>,
}

impl SlotZero {
    pub(crate) fn new(genesis: &Genesis) -> Self {
        let config = &genesis.config;
        let hashes_per_tick = config.poh_config.hashes_per_tick.unwrap_or(0);
        let entries = create_ticks(config.ticks_per_slot, hashes_per_tick, genesis.hash);
        let last_blockhash = entries.last().map_or(genesis.hash, |tick| tick.hash);
        // As in agave's `create_new_ledger`, the shred version derives from the last tick's hash instead of the genesis
        // hash, and slot 0 is chained to the genesis hash.
        let version = shred_version(&last_blockhash, &[]);
        let shredder = Shredder::new(0, 0, version, 0).expect("invariant: slot 0 is its own parent");
        // agave signs with a throwaway key, as no node checks the signature and the block id omits it. A key derived
        // from the genesis hash makes slot 0 identical on all Tandem nodes.
        let key = Keypair::new_from_array(genesis.hash.to_bytes());
        let sign = |root: &Hash| Ok::<_, Infallible>(key.sign_message(root.as_ref()));
        let ShredBatch { data, code, next } = shredder
            .make_entries(sign, Cursor::start(BlockId(genesis.hash)), &entries, true)
            .expect("invariant: at most 65,536 ticks of 48 bytes fit in a slot, and this key signs everything");
        Self { entries, last_blockhash, block_id: BlockId(next.chained_root), data_shreds: data, code_shreds: code }
    }
}
