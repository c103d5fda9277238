//! Loads a full snapshot on another thread while it is being downloaded.
//!
//! This only saves time. If it fails for any reason, the accounts stay as they were, and the archive is loaded again
//! from its finished file.

use {
    std::{
        fs::File,
        io::{self, Read},
        path::{Path, PathBuf},
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::SeqCst},
        },
        thread::{self, JoinHandle},
        time::Duration,
    },
    tandem_block_processor::{StoredState, streamed_bank},
    tandem_env::exit::{Failure, Status},
    tandem_genesis::Genesis,
};

pub struct Preload {
    /// The snapshot archive's path once its download is complete.
    pub target: PathBuf,
    has_ended: Arc<AtomicBool>,
    thread: JoinHandle<Result<(), Failure>>,
}

/// Reads a file that is still growing, and waits at its end until the download has ended.
struct GrowingFile {
    file: File,
    has_ended: Arc<AtomicBool>,
}

impl Preload {
    /// Starts loading the still downloading snapshot `part`, of final size `bytes`, to replace the accounts in `kept`.
    pub fn start(kept: StoredState, genesis: Genesis, (part, target): (&Path, &Path), bytes: u64) -> io::Result<Self> {
        let has_ended = Arc::new(AtomicBool::new(false));
        let (content, path) =
            (GrowingFile { file: File::open(part)?, has_ended: has_ended.clone() }, target.to_owned());
        let load = move || {
            kept.replace(|accounts| {
                let loaded = streamed_bank((&path, Box::new(content), bytes), &genesis, accounts);
                loaded.map(drop).map_err(|error| Failure::caused(Status::Failed, &error))
            })
        };
        let thread = thread::Builder::new().name("preload".to_owned()).spawn(load)?;
        Ok(Self { target: target.to_owned(), has_ended, thread })
    }

    /// Signals that the download has ended, and waits for the loading thread. The accounts store is then closed.
    pub fn finish(self) -> Result<(), Failure> {
        self.has_ended.store(true, SeqCst);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Read for GrowingFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            // The flag is read first, so that the last bytes cannot come between the read and the look at the flag.
            let has_ended = self.has_ended.load(SeqCst);
            match self.file.read(buffer)? {
                0 if !has_ended && !buffer.is_empty() => thread::sleep(Duration::from_millis(20)),
                count => return Ok(count),
            }
        }
    }
}
