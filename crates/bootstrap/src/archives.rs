//! Fetching the archives of a snapshot, from one offer after the other.

use {
    crate::{
        Fetcher,
        download::{Download, DownloadError, get},
        offers::Offer,
        pair::offer_of,
        place,
    },
    std::{
        collections::VecDeque,
        fs,
        path::{Path, PathBuf},
        thread::sleep,
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_snapshot::{ArchiveName, Compression, Kind},
    tandem_types::{Hash, Slot},
};

/// An offer that was taken up before.
struct Asked {
    offer: Offer,
    /// It gave a good part before it broke off, and so may come back.
    has_given: bool,
    failures: u32,
}

impl Fetcher<'_> {
    /// Downloads the archives of the first offer that is kept, and returns that offer. The last tries may be slow, and
    /// a partial download is resumed from the next node. Archives that came in several pieces are added to `in_pieces`.
    pub(crate) fn download_one(
        &self,
        folder: &Path,
        offers: &[Offer],
        in_pieces: &mut Vec<PathBuf>,
    ) -> Result<Offer, Failure> {
        fs::create_dir_all(folder).map_err(|error| {
            Failure::failed(format!("making {}: {error}", folder.display()))
                .remedy("give a folder this user may write with --snapshots")
        })?;
        let first = offers.iter().take(TRIES_MAX).cloned();
        let mut queue: VecDeque<Asked> = first.map(|offer| Asked { offer, has_given: false, failures: 0 }).collect();
        let (mut reasons, mut tries) = (Vec::new(), 0);
        while let Some(mut asked) = queue.pop_front() {
            if asked.failures > 0 {
                sleep(AGAIN_AFTER);
            }
            let speed_min = if tries < self.rules.aborts_max && offers.len() > 1 { self.rules.speed_min } else { 0 };
            tries += 1;
            let Err(error) = self.archives(folder, &asked.offer, speed_min, in_pieces) else { return Ok(asked.offer) };
            let from = &asked.offer.from;
            tracing::warn!(%from, "no snapshot: {error}");
            // The other machine of the pair goes on writing snapshots, and removes the oldest.
            let moved_on = matches!(error, DownloadError::Refused { .. }) && from.tls.is_some();
            let newer = moved_on.then(|| offer_of(self.runtime, from).ok().flatten()).flatten();
            // An offer without an incremental archive asks for the full one alone.
            let newer =
                newer.map(|newer| Offer { incremental: asked.offer.incremental.and(newer.incremental), ..newer });
            let fits = |newer: &Offer| asked.offer.incremental.is_none() || newer.full == asked.offer.full;
            if let Some(offer) = newer.filter(|newer| newer.slot() > asked.offer.slot() && fits(newer)) {
                queue.push_front(Asked { offer, has_given: false, failures: 0 });
                continue;
            }
            if error.has_gained() {
                (asked.has_given, asked.failures) = (true, 0);
            }
            asked.failures += 1;
            if asked.has_given && asked.failures <= FAILURES_MAX {
                queue.push_back(asked);
            } else {
                reasons.push(format!("{from}: {error}"));
            }
        }
        Err(Failure::failed(format!("no node gave its snapshot ({})", reasons.join("; "))).remedy(
            "start again, name other nodes with --known-validator, or put an archive into the folder of --snapshots",
        ))
    }

    fn archives(
        &self,
        folder: &Path,
        offer: &Offer,
        speed_min: u64,
        in_pieces: &mut Vec<PathBuf>,
    ) -> Result<(), DownloadError> {
        // An offer with an incremental archive comes here once its full archive is loaded, or is not needed.
        for names in names(offer).into_iter().skip(usize::from(offer.incremental.is_some())) {
            if names.iter().any(|name| tandem_snapshot::locate(&folder.join(name)).exists()) {
                continue;
            }
            // Nobody says which of the two it is.
            let [first, second] = names;
            match self.archive(folder, offer, first, speed_min, in_pieces) {
                Err(refused @ DownloadError::Refused { .. }) => {
                    match self.archive(folder, offer, second, speed_min, in_pieces) {
                        Err(DownloadError::Refused { .. }) => return Err(refused),
                        done => done?,
                    }
                }
                done => done?,
            }
        }
        Ok(())
    }

    fn archive(
        &self,
        folder: &Path,
        offer: &Offer,
        name: String,
        speed_min: u64,
        in_pieces: &mut Vec<PathBuf>,
    ) -> Result<(), DownloadError> {
        let target = folder.join(&name);
        let download = Download {
            from: &offer.from,
            name: &name,
            speed_min,
            bytes_max: ARCHIVE_BYTES_MAX,
            may_go_on: true,
            observer: self.here.observer,
        };
        let whole = self.runtime.block_on(get(&download, &target))?;
        place(&whole.path, &target).map_err(|source| DownloadError::Write { name, source })?;
        in_pieces.extend(whole.in_pieces.then_some(target));
        Ok(())
    }
}

/// What the full archive may be called, and the one on top of it.
pub(crate) fn names(offer: &Offer) -> Vec<[String; 2]> {
    let names = |kind, (slot, hash): (Slot, Hash)| {
        [Compression::Zstd, Compression::Lz4]
            .map(|compression| ArchiveName { kind, slot, hash, compression }.to_string())
    };
    let incremental = offer.incremental.map(|snapshot| names(Kind::Incremental { base: offer.full.0 }, snapshot));
    [names(Kind::Full, offer.full)].into_iter().chain(incremental).collect()
}

const TRIES_MAX: usize = 10;
/// A machine that restarts is back after a while.
const FAILURES_MAX: u32 = 5;
/// This is several times the size of mainnet's full snapshot.
const ARCHIVE_BYTES_MAX: u64 = 1 << 40;
const AGAIN_AFTER: Duration = Duration::from_secs(3);
