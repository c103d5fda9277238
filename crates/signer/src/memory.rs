//! Remembers what each key has signed for its newest slots.

use {
    crate::Denial,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::{Mutex, PoisonError},
    },
    tandem_types::{Pubkey, Slot},
};

/// A series of slots in which signatures can contradict each other. A hard fork begins a new one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    pub key: Pubkey,
    pub shred_version: u16,
    /// The account that a Tower vote names. One voter may serve several.
    pub vote_account: Option<Pubkey>,
}

/// A bounded table of records by slot. A slot that has dropped out is refused, so filling the table frees no slot.
#[derive(Default)]
pub(crate) struct SlotMemory<T>(Mutex<Table<T>>);

#[derive(Default)]
struct Table<T> {
    places: BTreeMap<Series, usize>,
    series: Vec<Records<T>>,
    /// The eviction queue, which has an index into `series` for each remembered slot, oldest first.
    order: VecDeque<usize>,
}

#[derive(Default)]
struct Records<T> {
    by_slot: BTreeMap<Slot, T>,
    forgotten_until: Option<Slot>,
}

impl<T: Default> SlotMemory<T> {
    /// Lets `check` judge a request by the slot's record, and update that record.
    pub fn admit(
        &self,
        of: Series,
        slot: Slot,
        check: impl FnOnce(&mut T) -> Result<(), Denial>,
    ) -> Result<(), Denial> {
        let Table { places, series, order } = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if series.len() >= SERIES_MAX && !places.contains_key(&of) {
            return Err(Denial::Full);
        }
        let place = *places.entry(of).or_insert(series.len());
        series.resize_with(places.len(), Records::default);
        if Some(slot) <= series[place].forgotten_until {
            return Err(Denial::Forgotten(slot));
        }
        let verdict = check(series[place].by_slot.entry(slot).or_insert_with(|| {
            order.push_back(place);
            T::default()
        }));
        if order.len() > SLOTS_MAX
            && let Some(oldest) = order.pop_front()
        {
            series[oldest].forgotten_until = series[oldest].by_slot.pop_first().map(|(slot, _)| slot);
        }
        verdict
    }
}

/// Votes are remembered for over three hours of 200 ms slots.
pub(crate) const SLOTS_MAX: usize = 1 << 16;
const SERIES_MAX: usize = 1 << 12;
