//! Appends a leader-signed block that no other node has to a stopped node's blockstore, to simulate a duplicate block.
//! `cargo run -p tandem-node --example fork_ledger -- LEDGER_FOLDER LEADER_KEYPAIR` prints the block's slot.

use {
    std::{convert::Infallible, error::Error, path::Path},
    tandem_block_processor::block_tree,
    tandem_entry::Header,
    tandem_env::wall_clock,
    tandem_identity::read_keypair_file,
    tandem_ledger::{Blockstore, Options, Source},
    tandem_shred::{Cursor, Shredder},
    tandem_types::{BlockId, Hash, Signature, Signer},
};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [folder, key] = arguments.as_slice() else {
        return Err("usage: fork_ledger LEDGER_FOLDER LEADER_KEYPAIR".into());
    };
    let key = read_keypair_file(Path::new(key))?;
    let (mut blockstore, reader) = Blockstore::open(folder.as_ref(), Options::default())?;
    let executed = reader.slots_from(reader.root()).take_while(|slot| reader.bank_hash(*slot).is_some());
    let parent = executed.last().unwrap_or(reader.root());
    let slot = parent + 1;
    blockstore.purge_slot(slot)?;
    let tree = block_tree(&reader, parent).ok_or("the last block is none of Alpenglow")?;
    let last_root = reader.set_roots(parent).and_then(|roots| roots.last().copied()).ok_or("no sets")?;
    let version = reader.shred(parent, 0).ok_or("no shred")?.version();

    let sign = |root: &Hash| -> Result<Signature, Infallible> { Ok(key.sign_message(root.as_ref())) };
    let shredder = Shredder::new(slot, parent, version, 0)?;
    let header = Header { parent, parent_id: tree.id() }.to_component();
    let begun = shredder.make(sign, Cursor::start(BlockId(last_root)), &header, false)?;
    // Replay will find that the block has no footer.
    let rest = shredder.make(sign, begun.next, &[0; 64], true)?;
    let report = blockstore.insert([begun.data, rest.data].concat(), Source::Turbine, wall_clock())?;
    if !reader.is_complete(slot) {
        return Err(format!("the ledger did not take it: {} shreds were refused", report.rejected_count()).into());
    }
    blockstore.sync()?;
    println!("{slot}");
    Ok(())
}
