//! Builds and signs the blocks of the scripted test validator.

use {
    super::chain::{Chain, ReplayedBlock},
    std::convert::Infallible,
    tandem_bank::Bank,
    tandem_block_processor::signatures_of,
    tandem_entry::{Entry, Footer, Header, encode_entries},
    tandem_env::{exit::Failure, wall_clock},
    tandem_shred::{Cursor, DATA_SHREDS_PER_SET, ShredBatch, Shredder, alpenglow_block_id},
    tandem_types::{Block, BlockId, Hash, Keypair, Signer, Slot, VersionedTransaction},
};

pub struct Builder<'a> {
    pub chain: &'a Chain,
    pub leader: &'a Keypair,
    pub payer: &'a Keypair,
    pub slot: Slot,
}

/// An executed block that is not shredded yet: its entries after any UpdateParent marker, footer, tick and bank.
pub struct Body {
    pub replayed: ReplayedBlock,
    pub entries: Vec<Entry>,
    pub footer: Footer,
    pub tick: Entry,
}

pub struct BuiltBlock {
    pub replayed: ReplayedBlock,
    /// The data shreds of each FEC set. There are no coding shreds, so no receiver can recover a shred ahead of order.
    pub sets: Vec<Vec<Vec<u8>>>,
}

impl Builder<'_> {
    /// Builds a valid block with one FEC set each for header, entries, footer and tick. No two calls give equal blocks.
    pub fn plain(&self, parent: &ReplayedBlock) -> Result<BuiltBlock, Failure> {
        let body = self.execute(parent)?;
        let components = [header(parent.block), encode(&body.entries), body.footer.to_component()];
        self.shred(body, &components, (parent.block.slot, parent.last_root), |_, _| None)
    }

    /// Executes a block of two transfers on `parent`. Its block id and last Merkle root stay zero until it is shredded.
    pub fn execute(&self, parent: &ReplayedBlock) -> Result<Body, Failure> {
        let blockhash = parent.bank.last_blockhash();
        let first = Entry::after(&blockhash, 1, vec![transfer(self.payer, blockhash)]);
        let second = Entry::after(&first.hash, 1, vec![transfer(self.payer, blockhash)]);
        let entries = vec![first, second];
        let bank = Bank::child(&parent.bank, self.slot);
        let time_ns = bank.nearest_time(wall_clock().0 * 1_000_000);
        let mut footer = Footer { time_ns, agent: b"tandem-lab".to_vec(), ..Footer::default() };
        let tick = self.chain.execute(&bank, entries.clone(), &footer)?;
        footer.bank_hash = bank.hash();
        let replayed = ReplayedBlock {
            block: Block { slot: self.slot, id: BlockId(Hash::default()) },
            bank,
            parent: parent.block,
            last_root: Hash::default(),
            time_ns,
            signatures: signatures_of(&entries),
            discarded: None,
        };
        Ok(Body { replayed, entries, footer, tick })
    }

    /// Shreds and signs a block of `components` and a final tick. To corrupt the block, `rewrite` is called with each
    /// component's index and shreds, and may return a replacement FEC set and its Merkle root.
    pub fn shred(
        &self,
        Body { mut replayed, tick, .. }: Body,
        components: &[Vec<u8>],
        (shred_parent, chained_root): (Slot, Hash),
        rewrite: impl Fn(usize, &ShredBatch) -> Option<(Vec<Vec<u8>>, Hash)>,
    ) -> Result<BuiltBlock, Failure> {
        let sign = |root: &Hash| Ok::<_, Infallible>(self.leader.sign_message(root.as_ref()));
        let shredder = Shredder::new(self.slot, shred_parent, self.chain.shred_version, 0).map_err(Failure::failed)?;
        let mut cursor = Cursor::start(BlockId(chained_root));
        let (mut sets, mut roots) = (Vec::new(), Vec::new());
        for (index, component) in components.iter().chain([&encode(&[tick])]).enumerate() {
            let shredded =
                shredder.make(sign, cursor, component, index == components.len()).map_err(Failure::failed)?;
            cursor = shredded.next;
            if let Some((set, root)) = rewrite(index, &shredded) {
                cursor.chained_root = root;
                sets.push(set);
                roots.push(root);
                continue;
            }
            for set in shredded.data.chunks(DATA_SHREDS_PER_SET) {
                sets.push(set.iter().map(|shred| shred.payload().to_vec()).collect());
                roots.push(set[0].merkle_root());
            }
        }
        replayed.block.id = alpenglow_block_id(&roots, replayed.parent.slot, replayed.parent.id);
        replayed.last_root = cursor.chained_root;
        replayed.bank.set_block_id(replayed.block.id);
        Ok(BuiltBlock { replayed, sets })
    }
}

/// Returns the block header that names `parent`.
pub fn header(parent: Block) -> Vec<u8> {
    Header { parent: parent.slot, parent_id: parent.id }.to_component()
}

/// Returns the block component that holds `entries`.
pub fn encode(entries: &[Entry]) -> Vec<u8> {
    encode_entries(entries).expect("invariant: the lab's entries hold only well-formed transfers")
}

/// Returns a transfer of one SOL to a new account.
pub fn transfer(payer: &Keypair, blockhash: Hash) -> VersionedTransaction {
    solana_system_transaction::transfer(payer, &Keypair::new().pubkey(), SOL, blockhash).into()
}

pub const SOL: u64 = 1_000_000_000;
