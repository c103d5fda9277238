//! Scans all accounts as they were at one moment, without blocking the commits of later roots.
//!
//! The scan reads the accounts log in order, and visits the records that were current at that moment. If a commit
//! replaces a record that the scan has not reached, its location is saved so that the scan still visits it.

use {
    super::{
        DiskStore, NO_PANIC, StoreError, Writer,
        index::Index,
        record::{Header, Location},
        segment::Segment,
    },
    crate::rooted::{FrozenAccounts, RefVisitor, Visitor},
    std::{
        collections::{BTreeMap, HashSet},
        ops::ControlFlow,
        panic::resume_unwind,
        sync::{Arc, Mutex, MutexGuard},
        thread,
    },
    tandem_types::{Pubkey, Slot},
};

pub(super) struct LogView {
    index: Arc<Index>,
    /// The accounts log's segments, each with its length when this point-in-time view was created.
    segments: Vec<(Arc<Segment>, u64)>,
    replaced: Arc<ReplacedRecords>,
    len: usize,
}

/// The account versions that commits have replaced during a point-in-time scan, and that it must still visit.
pub(super) struct ReplacedRecords {
    /// The segment and offset at which the accounts log ended when the scan began. The scan ignores later records.
    end: (u32, u64),
    ahead: Mutex<WalkState>,
}

#[derive(Default)]
struct WalkState {
    /// The numbers of the log segments that the accounts scan has finished.
    passed: HashSet<u32>,
    locations: BTreeMap<u32, HashSet<Location>>,
}

impl ReplacedRecords {
    /// Saves a replaced record's location before the accounts index drops it, so that a running scan still visits it.
    pub(super) fn keep(&self, location: Location) {
        let mut ahead = self.ahead();
        if !ahead.passed.contains(&location.segment) && (location.segment, location.at_bytes()) < self.end {
            ahead.locations.entry(location.segment).or_default().insert(location);
        }
    }

    fn contains(&self, location: Location) -> bool {
        self.ahead().locations.get(&location.segment).is_some_and(|locations| locations.contains(&location))
    }

    fn passed(&self, segment: u32) {
        let mut ahead = self.ahead();
        ahead.passed.insert(segment);
        ahead.locations.remove(&segment);
    }

    fn ahead(&self) -> MutexGuard<'_, WalkState> {
        self.ahead.lock().expect(NO_PANIC)
    }
}

impl DiskStore {
    pub(super) fn freeze(&self) -> LogView {
        self.freeze_with(&mut self.writer())
    }

    pub(super) fn freeze_with(&self, writer: &mut Writer) -> LogView {
        let replaced = Arc::new(ReplacedRecords { end: (writer.tail.number, writer.end), ahead: Mutex::default() });
        writer.walks.push(Arc::downgrade(&replaced));
        let segments = self.segments.read().expect(NO_PANIC);
        let segments = writer
            .usage
            .iter()
            .filter_map(|(number, usage)| Some((segments.get(number)?.clone(), usage.total)))
            .collect();
        LogView { index: self.index.clone(), segments, replaced, len: self.index.len() }
    }
}

impl LogView {
    /// Visits the accounts of one segment that were written after the slot `after`. Breaks when `visit` does.
    fn walk(
        &self,
        (segment, until): &(Arc<Segment>, u64),
        after: Option<Slot>,
        mut visit: impl FnMut(&Header, &[u8]) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, StoreError> {
        if Some(segment.newest_slot()) <= after {
            self.replaced.passed(segment.number);
            return Ok(ControlFlow::Continue(()));
        }
        let (mut newest, mut flow) = (0, ControlFlow::Continue(()));
        let walked = segment.walk_until_break(0, *until, |location, header, data| {
            newest = newest.max(header.slot);
            let is_wanted = header.is_account() && Some(header.slot) > after;
            if is_wanted
                && (self.index.holds(self.index.hashed(&header.key), location)? || self.replaced.contains(location))
            {
                flow = visit(header, data);
            }
            Ok(flow)
        })?;
        if let Some(damage) = walked.damage {
            let error = segment.damaged(walked.end, damage);
            return Err(match self.account_at(segment, walked.end) {
                Some(key) => error.of_account(key),
                None => error,
            });
        }
        if flow.is_continue() {
            self.replaced.passed(segment.number);
            if segment.number < self.replaced.end.0 {
                segment.learn_newest_slot(newest);
            }
        }
        Ok(flow)
    }

    /// Returns which account a damaged log record holds, if its header is readable and the accounts index agrees.
    fn account_at(&self, segment: &Segment, at: u64) -> Option<Pubkey> {
        let location = Location::new(segment.number, at);
        let header = segment.header(location).ok()?;
        self.index.holds(self.index.hashed(&header.key), location).ok()?.then_some(header.key)
    }
}

#[cfg(test)]
impl LogView {
    pub(super) fn remembered(&self) -> usize {
        self.replaced.ahead().locations.values().map(HashSet::len).sum()
    }
}

impl FrozenAccounts for LogView {
    fn for_each_after(&self, slot: Option<Slot>, visit: &mut Visitor<'_>) -> Result<(), StoreError> {
        for segment in &self.segments {
            let visit =
                |header: &Header, data: &[u8]| visit(&header.key, &header.into_account(data.to_vec()), header.slot);
            if self.walk(segment, slot, visit)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn par_for_each_after(&self, slot: Option<Slot>, visitors: &mut [&mut RefVisitor<'_>]) -> Result<(), StoreError> {
        let queue = Mutex::new(self.segments.iter());
        let next = || queue.lock().expect(NO_PANIC).next();
        let work = |visit: &mut RefVisitor<'_>| {
            while let Some(segment) = next() {
                let flow = self.walk(segment, slot, |header, data| visit(&header.key, &header.account_ref(data)));
                if !matches!(flow, Ok(ControlFlow::Continue(()))) {
                    *queue.lock().expect(NO_PANIC) = [].iter();
                    return flow.map(drop);
                }
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads: Vec<_> = visitors.iter_mut().map(|visit| scope.spawn(|| work(visit))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    fn len(&self) -> usize {
        self.len
    }
}
