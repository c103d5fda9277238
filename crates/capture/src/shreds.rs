//! Reads `shreds.bin.zst`, which has the shreds of a ledger captured from agave, in their wire format.

use {
    crate::CaptureError,
    std::{
        fs::File,
        io::{self, BufReader, Read},
        path::Path,
    },
    tandem_ledger::{Blockstore, BlockstoreReader, Options, Source},
    tandem_shred::{DATA_PAYLOAD_BYTES, Shred, ShredKind},
    tandem_types::UnixMillis,
    tempfile::TempDir,
};

/// A temporary blockstore with the shreds of a ledger captured from agave. Dropping it removes its folder.
pub struct TempBlockstore {
    pub ledger: BlockstoreReader,
    _writer: Blockstore,
    _folder: TempDir,
}

impl TempBlockstore {
    /// Loads the shred file at `path`, and periodically calls `progress` with the number of shreds read.
    pub fn read(path: &Path, progress: &mut dyn FnMut(u64)) -> Result<Self, CaptureError> {
        let folder = tempfile::tempdir().map_err(|source| CaptureError::Read { path: std::env::temp_dir(), source })?;
        let (mut writer, ledger) = Blockstore::open(folder.path(), Options::default())?;
        insert_shreds(path, &mut writer, progress)?;
        Ok(Self { ledger, _writer: writer, _folder: folder })
    }
}

/// Inserts all shreds of the file at `path`. No slot is rooted meanwhile, so no shred is refused as too old.
pub fn insert_shreds(path: &Path, ledger: &mut Blockstore, progress: &mut dyn FnMut(u64)) -> Result<(), CaptureError> {
    let failed = |source| CaptureError::Read { path: path.to_owned(), source };
    let mut decoder = zstd::Decoder::new(BufReader::new(File::open(path).map_err(failed)?)).map_err(failed)?;
    decoder.window_log_max(WINDOW_LOG_MAX).map_err(failed)?;
    let mut batch = Vec::new();
    let mut shreds = 0;
    let no_shred = |shreds, what: String| CaptureError::NoShred { path: path.to_owned(), shreds, what };
    let ended = |shreds| {
        move |source: io::Error| match source.kind() {
            io::ErrorKind::UnexpectedEof => CaptureError::Truncated { path: path.to_owned(), shreds },
            _ => CaptureError::Read { path: path.to_owned(), source },
        }
    };
    loop {
        let mut length = [0; 4];
        // The file may end only between two records.
        if decoder.read(&mut length[..1]).map_err(ended(shreds))? == 0 {
            break;
        }
        decoder.read_exact(&mut length[1..]).map_err(ended(shreds))?;
        let length = u32::from_le_bytes(length);
        if length > RECORD_BYTES_MAX {
            return Err(no_shred(shreds, format!("{length} bytes")));
        }
        let mut bytes = vec![0; length as usize];
        decoder.read_exact(&mut bytes).map_err(ended(shreds))?;
        // agave's blockstore returns data shreds without their trailing zeros.
        bytes.resize(bytes.len().max(DATA_PAYLOAD_BYTES), 0);
        let shred = Shred::parse(bytes).map_err(|reject| no_shred(shreds, format!("{reject:?}")))?;
        shreds += 1;
        // The blockstore starts with slot 0 as its root, and refuses coding shreds of a rooted slot.
        if shred.slot() > 0 || shred.kind() == ShredKind::Data {
            batch.push(shred);
        }
        if batch.len() >= BATCH_SHREDS {
            insert(ledger, &mut batch)?;
            progress(shreds);
        }
    }
    insert(ledger, &mut batch)?;
    progress(shreds);
    Ok(())
}

fn insert(ledger: &mut Blockstore, batch: &mut Vec<Shred>) -> Result<(), CaptureError> {
    let slot = batch.last().map_or(0, Shred::slot);
    let report = ledger.insert(std::mem::take(batch), Source::Turbine, UnixMillis::default())?;
    match report.rejected_count() {
        0 => Ok(()),
        refused => Err(CaptureError::Refused { slot, refused }),
    }
}

/// The largest shred length that is accepted from the file, so that a corrupt length cannot cause a huge allocation.
const RECORD_BYTES_MAX: u32 = 1_280;
const BATCH_SHREDS: usize = 1_024;
/// The base-2 logarithm of the largest zstd window that the shred file may use (128 MiB, as with `zstd --long=27`).
const WINDOW_LOG_MAX: u32 = 27;
