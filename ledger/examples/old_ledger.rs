//! Measures the time to open a full blockstore, and the longest time to mark a root in it. Run it with `cargo run
//! --release -p tandem-ledger --example old_ledger -- [SLOTS]`.

use {
    std::{
        error::Error,
        fs::{self, File},
        path::Path,
        thread,
        time::{Duration, Instant},
    },
    tandem_ledger::{Blockstore, Limit, Options},
    tandem_types::{Hash, Slot},
};

const SHREDS_A_SLOT: u64 = 500;

fn main() -> Result<(), Box<dyn Error>> {
    let slots: Slot = std::env::args().nth(1).map_or(Ok(400_000), |slots| slots.parse())?;
    let dir = tempfile::tempdir()?;
    let (mut blockstore, _) = Blockstore::open(dir.path(), Options::default())?;
    for slot in 1..=slots {
        add_root(&mut blockstore, dir.path(), slot)?;
    }
    drop(blockstore);

    let (limit, began) = (Some(Limit { shreds_max: slots * SHREDS_A_SLOT, slots_min: 1 }), Instant::now());
    let (mut blockstore, reader) = Blockstore::open(dir.path(), Options { limit, ..Options::default() })?;
    println!("opening {slots} slots took {:.0?}", began.elapsed());
    let mut longest = Duration::ZERO;
    for slot in slots + 1..slots + 7_000 {
        longest = longest.max(add_root(&mut blockstore, dir.path(), slot)?);
        thread::sleep(Duration::from_millis(1));
    }
    println!("the longest root took {longest:.1?}, and {} slots were removed", reader.purged_below());
    Ok(())
}

/// Adds a slot as a sparse file, and returns how long it took to mark it as a root.
fn add_root(blockstore: &mut Blockstore, dir: &Path, slot: Slot) -> Result<Duration, Box<dyn Error>> {
    let folder = dir.join("slots").join((slot / 1_000).to_string());
    fs::create_dir_all(&folder)?;
    File::create(folder.join(format!("{slot}.shreds")))?.set_len(64 + SHREDS_A_SLOT * 1_208)?;
    blockstore.set_bank_hash(slot, Hash::default())?;
    let began = Instant::now();
    blockstore.mark_root(slot)?;
    Ok(began.elapsed())
}
