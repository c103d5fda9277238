//! Loads the Alpenglow test chain that was recorded from agave (testdata/README.md).

use {
    crate::first_bank::genesis_bank,
    std::{
        fs::File,
        path::{Path, PathBuf},
        sync::Arc,
    },
    tandem_accounts::Accounts,
    tandem_bank::Bank,
    tandem_genesis::Genesis,
    tandem_shred::Component,
    tandem_types::Slot,
};

pub struct RecordedBlock {
    pub slot: Slot,
    pub parent: Slot,
    pub components: Vec<Component>,
}

/// Returns the folder of the Alpenglow test chain that was recorded from agave.
pub fn testdata() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/alpenglow")
}

/// Reads the recorded blocks. Each is a slot, parent and count, then length-prefixed components. All numbers are u64.
pub fn recorded() -> Vec<RecordedBlock> {
    let bytes = zstd::decode_all(File::open(testdata().join("blocks.bin.zst")).unwrap()).unwrap();
    let mut rest = bytes.as_slice();
    let number = |rest: &mut &[u8]| u64::from_le_bytes(rest.split_off(..8).unwrap().try_into().unwrap());
    let mut blocks = Vec::new();
    while !rest.is_empty() {
        let [slot, parent, count] = [(); 3].map(|()| number(&mut rest));
        let component = |index| {
            let length = usize::try_from(number(&mut rest)).unwrap();
            let bytes = rest.split_off(..length).unwrap().to_vec();
            Component { bytes, shreds: 0..0, last_in_slot: index + 1 == count }
        };
        let components = (0..count).map(component).collect();
        blocks.push(RecordedBlock { slot, parent, components });
    }
    blocks
}

/// Returns the genesis bank of the Alpenglow test chain that was recorded from agave.
pub fn start() -> Arc<Bank> {
    genesis_bank(&Genesis::load(&testdata()).unwrap(), Accounts::new()).unwrap()
}
