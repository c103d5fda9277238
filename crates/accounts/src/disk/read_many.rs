//! Reads many accounts at once, in the order in which they lie in the log.
//!
//! Accounts that were written together, as an epoch's rewards write the stake accounts, then share one read.

use {
    super::{
        DiskStore, StoreError,
        record::{Head, Place},
        segment::FIRST_READ_BYTES,
    },
    crate::{AccountRef, RootedStore, VisitIndexed},
    rayon::prelude::*,
    std::ops::Range,
    tandem_types::Pubkey,
};

/// Holds the place of a record, and the position of its key in the caller's list.
type Wanted = (Place, usize);

impl DiskStore {
    pub(super) fn read_in_log_order(&self, keys: &[Pubkey], visit: &VisitIndexed<'_>) {
        // Whatever is unusual takes the ordinary way, which also reports damage.
        let read_alone = |index: usize| {
            if let Some((account, _)) = self.load_uncached(&keys[index]) {
                visit(index, &AccountRef::of(&account));
            }
        };
        let locate = |(index, key): (usize, &Pubkey)| {
            let place = self.index.candidates(self.index.hashed(key)).ok().and_then(|found| found.only());
            if place.is_none() {
                read_alone(index);
            }
            Some((place?, index))
        };
        let mut wanted: Vec<Wanted> = keys.par_iter().enumerate().filter_map(locate).collect();
        wanted.par_sort_unstable_by_key(|(place, _)| *place);
        wanted.par_chunks(RECORDS_PER_TASK).for_each(|part| {
            let runs = || part.chunk_by(|(first, _), (second, _)| are_neighbours(*first, *second));
            runs().skip(1).for_each(|run| self.prefetch(run[0].0.segment, bytes_of(run)));
            let mut buffer = Vec::new();
            for run in runs() {
                let bytes = self.read_run(run, &mut buffer).unwrap_or_default();
                for (place, index) in run {
                    let record = bytes.get((place.at_bytes() - run[0].0.at_bytes()) as usize..).and_then(whole_record);
                    match record.filter(|(head, _)| head.key == keys[*index] && head.is_account()) {
                        Some((head, data)) => visit(*index, &head.account_ref(data)),
                        None => read_alone(*index),
                    }
                }
            }
        });
    }

    /// Asks the kernel to read these bytes of a segment in the background, so that many disk reads overlap.
    pub(super) fn prefetch(&self, segment: u32, bytes: Range<u64>) {
        if let Some(segment) = self.segment(Place::new(segment, bytes.start)) {
            segment.prefetch(bytes);
        }
    }

    fn read_run<'a>(&self, run: &[Wanted], buffer: &'a mut Vec<u8>) -> Result<&'a [u8], StoreError> {
        let (place, range) = (run[0].0, bytes_of(run));
        let segment = self.segment(place).ok_or_else(|| self.folders.missing_segment(place.segment))?;
        buffer.resize((range.end - range.start) as usize, 0);
        let filled = segment.read_up_to(buffer, range.start)?;
        Ok(&buffer[..filled])
    }
}

fn are_neighbours(first: Place, second: Place) -> bool {
    first.segment == second.segment && second.at_bytes() - first.at_bytes() <= GAP_BYTES_MAX
}

/// Returns the bytes that hold a run's records, unless the last one is large.
fn bytes_of(run: &[Wanted]) -> Range<u64> {
    run[0].0.at_bytes()..run[run.len() - 1].0.at_bytes() + FIRST_READ_BYTES as u64
}

/// Returns the record at the start of `bytes` if it is all there and its checksum is right.
fn whole_record(bytes: &[u8]) -> Option<(Head, &[u8])> {
    let (head_bytes, rest) = bytes.split_first_chunk()?;
    let head = Head::parse(head_bytes).ok()?;
    let data = rest.get(..head.data_bytes as usize)?;
    head.check(head_bytes, data).is_ok().then_some((head, data))
}

const RECORDS_PER_TASK: usize = 1_024;
/// The largest gap between records that share one read. Copying an unneeded page costs less than a system call.
const GAP_BYTES_MAX: u64 = 4_096;
