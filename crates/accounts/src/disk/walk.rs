//! All accounts as they are at one moment, while the root moves on: the log is read from its beginning, and a record counts if the index named it at
//! that moment. What is replaced meanwhile is remembered until the walk has passed it: nothing waits for the walk, no key set is copied, and the
//! memory it takes is 12 bytes for each record that was replaced in front of it.

use {
    super::{
        DiskStore, NO_PANIC, StoreError,
        index::Index,
        record::{Kind, Place},
        segment::Segment,
    },
    crate::rooted::{FrozenAccounts, Visit},
    std::{
        collections::{BTreeMap, HashSet},
        ops::ControlFlow,
        sync::{Arc, Mutex, MutexGuard},
    },
    tandem_types::{Pubkey, Slot},
};

pub(super) struct Frozen {
    index: Arc<Index>,
    /// Each with where it ended.
    segments: Vec<(Arc<Segment>, u64)>,
    replaced: Arc<Replaced>,
    len: usize,
}

/// Records that a walk still has to see although the index names others by now.
pub(super) struct Replaced {
    /// What was written from here on is not of that moment.
    end: (u32, u64),
    ahead: Mutex<Ahead>,
}

#[derive(Default)]
struct Ahead {
    /// The walk has passed the segments before this one.
    from: u32,
    places: BTreeMap<u32, HashSet<Place>>,
}

impl Replaced {
    /// Before the index changes: whoever finds the place gone from there finds it here.
    pub(super) fn keep(&self, place: Place) {
        let mut ahead = self.ahead();
        if place.segment >= ahead.from && (place.segment, place.at_bytes()) < self.end {
            ahead.places.entry(place.segment).or_default().insert(place);
        }
    }

    fn contains(&self, place: Place) -> bool {
        self.ahead().places.get(&place.segment).is_some_and(|places| places.contains(&place))
    }

    fn passed(&self, segment: u32) {
        let mut ahead = self.ahead();
        ahead.from = segment + 1;
        ahead.places.remove(&segment);
    }

    fn ahead(&self) -> MutexGuard<'_, Ahead> {
        self.ahead.lock().expect(NO_PANIC)
    }
}

impl DiskStore {
    pub(super) fn freeze(&self) -> Frozen {
        let mut writer = self.writer();
        let replaced = Arc::new(Replaced { end: (writer.tail.number, writer.end), ahead: Mutex::default() });
        writer.walks.push(Arc::downgrade(&replaced));
        let segments = self.segments.read().expect(NO_PANIC);
        let segments = writer
            .usage
            .iter()
            .filter_map(|(number, usage)| Some((segments.get(number)?.clone(), usage.total)))
            .collect();
        Frozen { index: self.index.clone(), segments, replaced, len: self.index.len() }
    }
}

impl Frozen {
    /// Breaks when `visit` does.
    fn walk(&self, segment: &Segment, until: u64, visit: &mut Visit<'_>) -> Result<ControlFlow<()>, StoreError> {
        let (mut newest, mut flow) = (0, ControlFlow::Continue(()));
        let walked = segment.walk_until_break(0, until, |place, head, data| {
            newest = newest.max(head.slot);
            let is_account = matches!(head.kind, Kind::Account | Kind::Program);
            let is_there = || self.index.holds(self.index.hashed(&head.key), place) || self.replaced.contains(place);
            if is_account && is_there() {
                flow = visit(&head.key, &head.into_account(data.to_vec()), head.slot);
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
        if flow.is_continue() && segment.number < self.replaced.end.0 {
            segment.is_closed_at(newest);
        }
        Ok(flow)
    }

    /// Whose record is damaged, if that can still be read and the index agrees.
    fn account_at(&self, segment: &Segment, at: u64) -> Option<Pubkey> {
        let head = segment.head(Place::new(segment.number, at, 0)).ok()?;
        let place = Place::new(segment.number, at, head.data_bytes);
        self.index.holds(self.index.hashed(&head.key), place).then_some(head.key)
    }
}

#[cfg(test)]
impl Frozen {
    pub(super) fn remembered(&self) -> usize {
        self.replaced.ahead().places.values().map(HashSet::len).sum()
    }
}

impl FrozenAccounts for Frozen {
    fn for_each_after(&self, slot: Option<Slot>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        for (segment, until) in &self.segments {
            let is_wanted = slot.is_none_or(|slot| segment.newest_slot() > slot);
            let mut newer = |key: &_, account: &_, written| match slot {
                Some(slot) if written <= slot => ControlFlow::Continue(()),
                Some(_) | None => visit(key, account, written),
            };
            if is_wanted && self.walk(segment, *until, &mut newer)?.is_break() {
                break;
            }
            self.replaced.passed(segment.number);
        }
        Ok(())
    }

    fn len(&self) -> usize {
        self.len
    }
}
