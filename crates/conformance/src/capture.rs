//! Writes a generated chain in the format that `validator ledger verify --capture` reads (crates/capture).

use {
    crate::block::Block,
    serde_json::json,
    std::{
        collections::BTreeMap,
        fs::{self, File},
        io::{self, Write},
        path::{Path, PathBuf},
    },
    tandem_bank::Bank,
    tandem_genesis::{GENESIS_FILE, Genesis},
    tandem_shred::{Cursor, Shred, Shredder},
    tandem_types::{BlockId, Hash, Keypair, Signer, Slot},
};

/// A writer that saves a generated chain's shreds and bank results, for `validator ledger verify --capture`.
pub struct CaptureWriter {
    folder: PathBuf,
    shreds: zstd::Encoder<'static, File>,
    shred_version: u16,
    /// The key that signs the shreds. Any key works, because replay of a capture does not check it.
    key: Keypair,
    written: BTreeMap<Slot, WrittenBlock>,
}

struct WrittenBlock {
    parent: Slot,
    id: BlockId,
    bank: serde_json::Value,
}

impl CaptureWriter {
    /// Creates the ledger capture in `folder`, and writes the genesis and slot 0, whose frozen bank is `first`.
    pub fn new(folder: &Path, genesis: &Genesis, first: &Bank) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        fs::write(folder.join(GENESIS_FILE), genesis.encode().map_err(io::Error::other)?)?;
        let mut writer = Self {
            folder: folder.to_owned(),
            shreds: zstd::Encoder::new(File::create(folder.join("shreds.bin.zst"))?, COMPRESSION)?,
            shred_version: genesis.shred_version,
            key: Keypair::new_from_array([1; 32]),
            written: BTreeMap::new(),
        };
        let slot_zero = genesis.slot_zero();
        writer.write(&slot_zero.data_shreds)?;
        writer.written.insert(0, WrittenBlock { parent: 0, id: slot_zero.block_id, bank: record(first) });
        Ok(writer)
    }

    /// Shreds the next block and appends it to the capture.
    pub fn add(&mut self, block: &Block) -> io::Result<()> {
        let parent = self.written.get(&block.parent).ok_or_else(|| io::Error::other("its parent was not written"))?.id;
        let shredder = Shredder::new(block.slot, block.parent, self.shred_version, 0).map_err(io::Error::other)?;
        let sign = |root: &Hash| Ok::<_, io::Error>(self.key.sign_message(root.as_ref()));
        let shredded =
            shredder.make_entries(sign, Cursor::start(parent), &block.entries(), true).map_err(io::Error::other)?;
        self.write(&shredded.data)?;
        let id = BlockId(shredded.next.chained_root);
        self.written.insert(block.slot, WrittenBlock { parent: block.parent, id, bank: record(&block.bank) });
        Ok(())
    }

    /// Completes the capture, with `tip` and its ancestors marked as rooted.
    pub fn finish(mut self, tip: Slot) -> io::Result<()> {
        self.shreds.finish()?.sync_all()?;
        let mut slot = tip;
        while let Some(written) = self.written.get_mut(&slot) {
            written.bank["rooted"] = true.into();
            if slot == written.parent {
                break;
            }
            slot = written.parent;
        }
        let mut banks = Vec::new();
        for written in self.written.values() {
            writeln!(banks, "{}", written.bank)?;
        }
        fs::write(self.folder.join("banks.jsonl"), banks)
    }

    fn write(&mut self, shreds: &[Shred]) -> io::Result<()> {
        for shred in shreds {
            let bytes = shred.payload();
            self.shreds.write_all(&(bytes.len() as u32).to_le_bytes())?;
            self.shreds.write_all(bytes)?;
        }
        Ok(())
    }
}

fn record(bank: &Bank) -> serde_json::Value {
    json!({
        "slot": bank.slot(),
        "hash": bank.hash().to_string(),
        "signature_count": bank.signature_count(),
        "last_blockhash": bank.last_blockhash().to_string(),
        "capitalization": bank.capitalization(),
        "lt_hash_checksum": bank.lt_hash_checksum().map(|checksum| checksum.to_string()),
        "rooted": false,
        "full": true,
    })
}

const COMPRESSION: i32 = 10;
