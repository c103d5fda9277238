//! Fetches a snapshot in two steps: the full archive, and then the incremental archive that is the newest by that time.
//!
//! On mainnet the full archive takes a quarter of an hour, and a node keeps an incremental archive for less than three
//! minutes. The one that was offered before the download is therefore gone when the download ends.

use {
    crate::{Fetcher, archives::names, newest_archive, offers::Offer, part},
    std::{
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

impl Fetcher<'_> {
    /// Downloads only an incremental archive that can be applied to the state at `root`, if one is about as new as the
    /// newest offer. Returns `None` if none came, and otherwise the archives that came in several pieces.
    pub(crate) fn increment_on(&self, root: Slot, folder: &Path, offers: &[Offer]) -> Option<Vec<PathBuf>> {
        let oldest = offers.iter().map(Offer::slot).max()?.saturating_sub(self.rules.local_age_max).max(root + 1);
        let fitting: Vec<Offer> =
            offers.iter().filter(|offer| offer.full.0 <= root && offer.slot() >= oldest).cloned().collect();
        let mut in_pieces = Vec::new();
        self.download_one(folder, &fitting, &mut in_pieces).ok().map(|_| in_pieces)
    }

    /// Downloads a snapshot into `folder`. `ask_again` returns what the cluster offers at the time of the call. Returns
    /// the archives that came in several pieces.
    pub(crate) fn snapshot(
        &self,
        folder: &Path,
        mut offers: Vec<Offer>,
        has_older: bool,
        ask_again: impl Fn() -> Vec<Offer>,
    ) -> Result<Vec<PathBuf>, Failure> {
        let offered: Vec<String> = offers.iter().flat_map(names).flatten().collect();
        part::remove_unless(folder, |name| offered.iter().any(|offered| offered == name));
        let mut in_pieces = Vec::new();
        let mut offered_slot = 0;
        for round in 0..FULL_ARCHIVES_MAX {
            let asked_at = Instant::now();
            let full_only: Vec<_> = offers.iter().map(|offer| Offer { incremental: None, ..offer.clone() }).collect();
            let downloaded = self.download_one(folder, &full_only, &mut in_pieces);
            self.here.observer.full_archive_ended();
            let full = match downloaded {
                Ok(offer) => offer.full,
                Err(failure) if has_older || round > 0 => {
                    tracing::warn!("{}: going on from the older snapshot that is here", failure.what);
                    return Ok(in_pieces);
                }
                Err(failure) => return Err(failure),
            };
            for attempt in 0..ATTEMPTS {
                if attempt > 0 || asked_at.elapsed() > OFFERS_HOLD_FOR {
                    tracing::info!(full = full.0, "asking for the newest incremental snapshot");
                    offers = ask_again();
                }
                offered_slot = offers.iter().map(Offer::slot).fold(offered_slot, u64::max);
                let fits = |offer: &&Offer| offer.full == full && offer.incremental.is_some();
                let fitting: Vec<Offer> = offers.iter().filter(fits).cloned().collect();
                if fitting.is_empty() && !offers.is_empty() {
                    break;
                }
                if self.download_one(folder, &fitting, &mut in_pieces).is_ok() {
                    part::remove_unless(folder, |_| false);
                    return Ok(in_pieces);
                }
            }
            // The cluster may have written a new full snapshot during the download.
            let is_far_ahead = |offer: &Offer| offer.slot() > full.0.saturating_add(self.rules.local_age_max);
            offers.retain(|offer| offer.full.0 > full.0 && is_far_ahead(offer));
            if offers.is_empty() {
                break;
            }
        }
        part::remove_unless(folder, |_| false);
        let slot = newest_archive(Some(folder))?.unwrap_or_default();
        match offered_slot.saturating_sub(slot) {
            0 => tracing::info!(slot, "no node offers an incremental snapshot: starting from the full one"),
            behind => tracing::warn!(slot, behind, "no node gave an incremental snapshot: starting behind the cluster"),
        }
        Ok(in_pieces)
    }
}

/// A line that is too slow for the cluster's full snapshots must not download them for ever.
const FULL_ARCHIVES_MAX: u32 = 2;
/// How often the incremental archive is looked for before the node starts without one.
const ATTEMPTS: u32 = 3;
/// After a full archive that came faster than this, the first offers are tried before the cluster is asked again.
const OFFERS_HOLD_FOR: Duration = Duration::from_secs(3);
