//! Fuzzes `genesis.bin`, and the tar archive inside `genesis.tar.bz2`.

use {
    crate::{
        Target,
        fixtures::{repository_path, round_trip, tar_member, with_tar_checksums},
    },
    bzip2::{Compression, read::BzEncoder},
    std::io,
    tandem_genesis::{GENESIS_FILE, Genesis},
};

/// The fuzz target for the genesis. Its heap limit is high, as a small sparse archive may unpack to 64 MiB.
pub static TARGET: Target = Target { name: "genesis", check, seeds, heap_bytes_max: 200_000_000 };

fn check(input: &[u8]) -> bool {
    if input.get(257..262) != Some(b"ustar") {
        return check_genesis(input);
    }
    let mut file = tempfile::NamedTempFile::new().unwrap();
    io::copy(&mut BzEncoder::new(&with_tar_checksums(input)[..], Compression::fast()), &mut file).unwrap();
    Genesis::load(file.path()).inspect(|genesis| assert!(check_genesis(&genesis.encode().unwrap()))).is_ok()
}

fn check_genesis(input: &[u8]) -> bool {
    // The bytes are compared, because the inflation rates are floats and may be NaN.
    let decode = |bytes: &[u8]| Genesis::from_bytes(bytes).map(|genesis| (genesis.hash, genesis.encode().unwrap()));
    round_trip(input, decode, |(_, bytes)| bytes.clone());
    let Ok(genesis) = Genesis::from_bytes(input) else { return false };
    assert!(genesis.config.ns_per_slot() > 0);
    let schedule = genesis.epoch_schedule();
    for slot in [0, 31, 32, 1_000_000] {
        let (epoch, index) = schedule.get_epoch_and_slot_index(slot);
        assert!(index < schedule.get_slots_in_epoch(epoch), "slot {slot} of {schedule:?}");
        assert_eq!(schedule.get_first_slot_in_epoch(epoch).checked_add(index), Some(slot), "{schedule:?}");
    }
    true
}

/// Returns agave's genesis with only a few small accounts, alone and in an archive.
fn seeds() -> Vec<Vec<u8>> {
    let mut genesis =
        Genesis::load(&repository_path("crates/block-processor/testdata/alpenglow/genesis.tar.bz2")).unwrap();
    let accounts = std::mem::take(&mut genesis.config.accounts).into_iter();
    genesis.config.accounts = accounts.filter(|(_, account)| account.data.len() < 100).take(3).collect();
    let bytes = genesis.encode().unwrap();
    let long_name = format!("rocksdb/{}", "a".repeat(100));
    vec![[tar_member(GENESIS_FILE, &bytes), tar_member(&long_name, b"1")].concat(), bytes]
}
