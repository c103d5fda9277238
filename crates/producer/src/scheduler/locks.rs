//! Tracks which accounts the batches in flight have locked, and which the best waiting transactions have reserved.

use {
    super::{Unit, queue::Group},
    ahash::{AHashMap, AHashSet},
    std::collections::hash_map::Entry,
    tandem_types::Pubkey,
};

/// The account locks of the batches in flight. Transactions of one batch may share an account (SIMD-0083).
#[derive(Default)]
#[doc(alias = "ThreadAwareAccountLocks")]
pub(super) struct Locks {
    held: AHashMap<Pubkey, Count>,
}

#[derive(Default)]
struct Count {
    writers: u32,
    readers: u32,
}

impl Locks {
    /// Returns whether a batch in flight holds a lock that conflicts with this read or write of `key`.
    pub fn excludes(&self, key: &Pubkey, is_written: bool) -> bool {
        self.held.get(key).is_some_and(|count| is_written || count.writers > 0)
    }

    /// Takes the account locks of a transaction or bundle, without checking for conflicts.
    pub fn acquire(&mut self, unit: &Unit) {
        for key in &unit.writes {
            self.held.entry(*key).or_default().writers += 1;
        }
        for key in &unit.reads {
            self.held.entry(*key).or_default().readers += 1;
        }
    }

    /// Releases the account locks of a transaction or bundle. Panics if they are not held.
    pub fn release(&mut self, unit: &Unit) {
        for key in &unit.writes {
            self.take(key, |count| &mut count.writers);
        }
        for key in &unit.reads {
            self.take(key, |count| &mut count.readers);
        }
    }

    fn take(&mut self, key: &Pubkey, side: impl Fn(&mut Count) -> &mut u32) {
        let Entry::Occupied(mut held) = self.held.entry(*key) else {
            panic!("a lock that is released was acquired");
        };
        *side(held.get_mut()) -= 1;
        if held.get().writers == 0 && held.get().readers == 0 {
            held.remove();
        }
    }
}

/// The accounts that blocked transactions wait for. Lower-priority transactions may not lock them in the next batch.
#[derive(Default)]
pub(super) struct Reservations {
    /// The reserved accounts, each with whether it is to be written.
    accounts: AHashMap<Pubkey, bool>,
    groups: AHashSet<Group>,
}

impl Reservations {
    /// Returns whether this read or write of `key` conflicts with a waiting transaction of higher priority.
    pub fn excludes(&self, key: &Pubkey, is_written: bool) -> bool {
        self.accounts.get(key).is_some_and(|is_to_be_written| is_written || *is_to_be_written)
    }

    /// Keeps lower-priority transactions off a blocked transaction's accounts. Only one per `group` may reserve them.
    pub fn reserve(&mut self, unit: &Unit, group: Group) {
        if self.groups.len() < RESERVING_UNITS_MAX && self.groups.insert(group) {
            self.accounts.extend(unit.writes.iter().map(|key| (*key, true)));
            unit.reads.iter().for_each(|key| _ = self.accounts.entry(*key).or_default());
        }
    }
}

/// The most blocked transactions that may reserve their accounts. A reservation blocks further transactions, which
/// reserve accounts in turn, so without a limit the whole queue could stall.
const RESERVING_UNITS_MAX: usize = 64;
