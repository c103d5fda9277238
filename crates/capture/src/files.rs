//! Reads a ledger that was captured from agave for tests: its genesis, its shreds and agave's log of frozen banks.

use {
    crate::{CaptureError, TempBlockstore},
    serde::Deserialize,
    std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
    },
    tandem_genesis::Genesis,
    tandem_types::Slot,
};

/// The fields of a frozen bank as agave logged them, which replay must reproduce.
#[derive(Clone, Debug, Deserialize)]
pub struct GoldenBank {
    pub slot: Slot,
    pub hash: String,
    pub signature_count: u64,
    pub last_blockhash: String,
    pub capitalization: u64,
    pub lt_hash_checksum: String,
    pub rooted: bool,
    pub full: bool,
}

pub struct Capture {
    pub genesis: Genesis,
    pub golden: BTreeMap<Slot, GoldenBank>,
    pub blocks: TempBlockstore,
}

/// Returns the folder of a captured agave ledger, in this crate's `testdata` or else below `$TANDEM_CAPTURES`.
pub fn test_capture(name: &str) -> PathBuf {
    let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name);
    let outside = std::env::var_os("TANDEM_CAPTURES").map(|folder| Path::new(&folder).join(name));
    let found = [committed].into_iter().chain(outside).find(|folder| folder.is_dir());
    found.unwrap_or_else(|| panic!("there is no capture {name}; set TANDEM_CAPTURES to the folder that has it"))
}

impl Capture {
    /// Reads the captured ledger in `folder`, and periodically calls `progress` with the number of shreds read.
    pub fn read(folder: &Path, progress: &mut dyn FnMut(u64)) -> Result<Self, CaptureError> {
        if !folder.is_dir() {
            return Err(CaptureError::NoFolder(folder.to_owned()));
        }
        let genesis = Genesis::load(folder)?;
        let golden = read_golden(&folder.join("banks.jsonl"))?;
        let blocks = TempBlockstore::read(&folder.join("shreds.bin.zst"), progress)?;
        Ok(Self { genesis, golden, blocks })
    }
}

fn read_golden(path: &Path) -> Result<BTreeMap<Slot, GoldenBank>, CaptureError> {
    let text = fs::read_to_string(path).map_err(|source| CaptureError::Read { path: path.to_owned(), source })?;
    let lines = text.lines().enumerate().map(|(index, line)| {
        let golden: GoldenBank = serde_json::from_str(line).map_err(|source| CaptureError::Golden {
            path: path.to_owned(),
            line: index + 1,
            source,
        })?;
        Ok((golden.slot, golden))
    });
    lines.collect()
}
