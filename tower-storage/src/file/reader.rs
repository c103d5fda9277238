//! Reads the file-based vote store of a running validator. It needs no lock, as writes replace the file atomically.

use {
    super::{FileKvError, STATE, format},
    crate::MemoryKv,
    std::{fs, io, path::PathBuf, time::Duration},
    tandem_fence::kv::{Kv, KvError, Op, Txn, TxnReply},
};

pub struct FileKvReader {
    folder: PathBuf,
}

impl FileKvReader {
    /// Creates a read-only view of the store in `folder`. A missing store reads as empty.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        Self { folder: folder.into() }
    }

    fn state(&self) -> Result<MemoryKv, FileKvError> {
        let file = self.folder.join(STATE);
        match fs::read(&file) {
            Ok(bytes) => {
                format::decode(&bytes).map_err(|error| FileKvError::Damaged { file, reason: error.to_string() })
            }
            // No validator has voted with this folder yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(MemoryKv::new(0)),
            Err(source) => Err(FileKvError::Read { file, source }),
        }
    }
}

impl Kv for FileKvReader {
    fn txn(&mut self, txn: &Txn, _deadline: Duration) -> Result<TxnReply, KvError> {
        let refused = |reason: String| KvError::Refused { endpoint: self.describe(), reason };
        if txn.then.iter().chain(&txn.otherwise).any(|op| !matches!(op, Op::Get { .. } | Op::GetPrefix { .. })) {
            return Err(refused("it was opened for reading only".to_owned()));
        }
        let mut state = self.state().map_err(|error| refused(error.to_string()))?;
        Ok(state.apply(txn))
    }

    fn describe(&self) -> String {
        format!("folder {}", self.folder.display())
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::FileKv};

    #[test]
    fn a_store_in_use_can_be_looked_at_and_not_changed() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().join("store");
        let read = Txn { then: vec![Op::Get { key: "k".into() }], ..Txn::default() };
        let put = Txn { then: vec![Op::Put { key: "k".into(), value: b"v".to_vec() }], ..Txn::default() };
        let mut reader = FileKvReader::new(&place);
        assert_eq!(reader.txn(&read, Duration::ZERO).unwrap().reads, vec![vec![]], "nobody has voted yet");
        assert!(!place.exists(), "looking makes no folder");
        let mut store = FileKv::open(&place).unwrap();
        store.txn(&put, Duration::ZERO).unwrap();
        assert_eq!(reader.txn(&read, Duration::ZERO).unwrap().reads[0][0].value, b"v");
        assert!(matches!(reader.txn(&put, Duration::ZERO), Err(KvError::Refused { .. })));
        fs::write(place.join(STATE), b"damaged").unwrap();
        let error = reader.txn(&read, Duration::ZERO).unwrap_err().to_string();
        assert!(error.contains("damaged") && error.contains(STATE), "{error}");
    }
}
