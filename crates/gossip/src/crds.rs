//! The CRDS table, which holds one value per label, and its indexes.

use {
    crate::{config::PURGED_MS, wallclock::is_far_ahead},
    std::{
        collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
        ops::RangeInclusive,
        sync::Arc,
    },
    tandem_types::{Hash, Pubkey, UnixMillis},
    tandem_wire::{
        bloom::hash_prefix,
        contact_info::ContactInfo,
        crds::{CrdsData, CrdsValue, Kind, Label},
    },
};

#[derive(Default)]
pub struct Crds {
    entries: BTreeMap<Label, Entry>,
    /// The labels of the CRDS values in insertion order, for finding those that have not been pushed to peers yet.
    arrivals: BTreeMap<u64, Label>,
    /// The labels by (hash prefix, insertion number), for finding the CRDS values that a pull request's mask selects.
    by_hash: BTreeMap<(u64, u64), Label>,
    contacts: BTreeSet<Pubkey>,
    /// The number of values of each origin.
    origins: BTreeMap<Pubkey, usize>,
    /// Hashes of replaced, removed and outdated values. Pull filters include them, so that peers do not resend them.
    purged: VecDeque<(Hash, UnixMillis)>,
    next_arrival: u64,
}

pub struct Entry {
    pub value: Arc<CrdsValue>,
    pub arrival: u64,
    /// Our wall clock when the value was inserted or its origin was last heard from.
    pub heard_at: UnixMillis,
    /// The first peer that pushed this value to us.
    pub pushed_by: Option<Pubkey>,
    /// The number of times that this value was pushed to us.
    pushes: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    Own,
    Pull,
    Push(Pubkey),
}

#[derive(PartialEq, Debug)]
pub enum InsertOutcome {
    /// The value was inserted. The field is the value that it replaced.
    Inserted(Option<Arc<CrdsValue>>),
    /// The table already has this value. The field counts its earlier pushes.
    Duplicate(u8),
    /// The table has a newer value under this label.
    Outdated,
}

impl Crds {
    /// Inserts `value` unless the table has the same or a newer one under its label.
    pub fn insert(&mut self, value: Arc<CrdsValue>, now: UnixMillis, route: Route) -> InsertOutcome {
        let label = value.label();
        let (pushes, pushed_by) = match route {
            Route::Own | Route::Pull => (0, None),
            Route::Push(from) => (1, Some(from)),
        };
        if let Some(known) = self.entries.get_mut(&label)
            && !overrides(&value, &known.value, now)
        {
            if known.value.hash() == value.hash() {
                let before = known.pushes;
                known.pushes = known.pushes.saturating_add(pushes);
                return InsertOutcome::Duplicate(before);
            }
            self.remember_purged(*value.hash(), now);
            return InsertOutcome::Outdated;
        }
        let arrival = self.next_arrival;
        self.next_arrival += 1;
        self.arrivals.insert(arrival, label);
        self.by_hash.insert((hash_prefix(value.hash()), arrival), label);
        let entry = Entry { value, arrival, heard_at: now, pushed_by, pushes };
        match self.entries.insert(label, entry) {
            None => {
                *self.origins.entry(label.origin).or_default() += 1;
                if label.kind == Kind::ContactInfo {
                    self.contacts.insert(label.origin);
                }
                InsertOutcome::Inserted(None)
            }
            Some(old) => {
                self.arrivals.remove(&old.arrival);
                self.by_hash.remove(&(hash_prefix(old.value.hash()), old.arrival));
                self.remember_purged(*old.value.hash(), now);
                InsertOutcome::Inserted(Some(old.value))
            }
        }
    }

    /// Returns whether `insert` would accept `value`.
    pub fn would_insert(&self, value: &CrdsValue, now: UnixMillis) -> bool {
        self.entries.get(&value.label()).is_none_or(|known| overrides(value, &known.value, now))
    }

    /// Removes the value under `label`, and remembers its hash as purged.
    pub fn remove(&mut self, label: &Label, now: UnixMillis) -> Option<Arc<CrdsValue>> {
        let old = self.entries.remove(label)?;
        self.arrivals.remove(&old.arrival);
        self.by_hash.remove(&(hash_prefix(old.value.hash()), old.arrival));
        if label.kind == Kind::ContactInfo {
            self.contacts.remove(&label.origin);
        }
        if let Some(count) = self.origins.get_mut(&label.origin) {
            *count -= 1;
            if *count == 0 {
                self.origins.remove(&label.origin);
            }
        }
        self.remember_purged(*old.value.hash(), now);
        Some(old.value)
    }

    /// Returns the entry under `label`.
    pub fn get(&self, label: &Label) -> Option<&Entry> {
        self.entries.get(label)
    }

    /// Returns the contact info of `node`.
    pub fn contact(&self, node: &Pubkey) -> Option<&ContactInfo> {
        self.contact_entry(node)?.value.contact_info()
    }

    /// Returns the entry that holds the contact info of `node`.
    pub fn contact_entry(&self, node: &Pubkey) -> Option<&Entry> {
        self.entries.get(&Label { origin: *node, kind: Kind::ContactInfo })
    }

    /// Returns all contact infos, including ours, with their entries.
    pub fn contacts(&self) -> impl Iterator<Item = (&ContactInfo, &Entry)> {
        self.contacts.iter().filter_map(|node| {
            let entry = self.contact_entry(node)?;
            Some((entry.value.contact_info()?, entry))
        })
    }

    /// Returns all entries that `origin` has signed.
    pub fn of_origin(&self, origin: &Pubkey) -> impl Iterator<Item = (&Label, &Entry)> {
        self.entries.range(labels_of(origin))
    }

    /// Returns whether the table has any value of `origin`.
    pub fn knows(&self, origin: &Pubkey) -> bool {
        self.origins.contains_key(origin)
    }

    /// Returns the number of values of `origin`.
    pub fn count_of(&self, origin: &Pubkey) -> usize {
        self.origins.get(origin).copied().unwrap_or(0)
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the number of purged hashes, at most `PURGED_MAX`.
    pub fn purged_len(&self) -> usize {
        self.purged.len()
    }

    /// Returns the CRDS entries with an insertion number (agave's ordinal) of at least `arrival`, oldest first.
    pub fn since(&self, arrival: u64) -> impl Iterator<Item = &Entry> {
        self.arrivals.range(arrival..).filter_map(|(_, label)| self.entries.get(label))
    }

    /// Returns the arrival number that the next inserted value gets.
    pub fn next_arrival(&self) -> u64 {
        self.next_arrival
    }

    /// Returns the entries whose hash prefix is in `prefixes`.
    pub fn in_prefix_range(&self, prefixes: RangeInclusive<u64>) -> impl Iterator<Item = &Entry> {
        let range = (*prefixes.start(), 0)..=(*prefixes.end(), u64::MAX);
        self.by_hash.range(range).filter_map(|(_, label)| self.entries.get(label))
    }

    /// Returns the hashes of all stored and purged values, for building pull filters.
    pub fn known_hashes(&self) -> impl Iterator<Item = &Hash> {
        self.entries.values().map(|entry| entry.value.hash()).chain(self.purged.iter().map(|(hash, _)| hash))
    }

    /// Remembers a dropped value's hash, so that our pulls do not fetch it again. Only the newest hashes are kept.
    pub fn remember_purged(&mut self, hash: Hash, now: UnixMillis) {
        if self.purged.len() >= PURGED_MAX {
            self.purged.pop_front();
        }
        self.purged.push_back((hash, now));
    }

    /// Forgets the hashes of all dropped values, so that our pulls fetch those values again.
    pub fn forget_purged(&mut self) {
        self.purged.clear();
    }

    /// Notes that `origin` is alive, which delays the expiry of all its values (crds.rs:update_record_timestamp).
    pub fn mark_alive(&mut self, origin: &Pubkey, now: UnixMillis) {
        if let Some(entry) = self.entries.get_mut(&Label { origin: *origin, kind: Kind::ContactInfo }) {
            entry.heard_at = entry.heard_at.max(now);
        }
    }

    /// Removes expired values, and returns the nodes whose contact info was removed. An origin's values live at least
    /// as long as its contact info (crds.rs:find_old_labels).
    pub fn purge(&mut self, now: UnixMillis, timeout_ms: impl Fn(&Pubkey) -> u64) -> Vec<Pubkey> {
        while self.purged.front().is_some_and(|(_, at)| at.0.saturating_add(PURGED_MS) < now.0) {
            self.purged.pop_front();
        }
        let lives = |entry: &Entry, timeout: u64| {
            entry.value.wallclock().0.min(entry.heard_at.0).saturating_add(timeout) > now.0
        };
        let mut dead = Vec::new();
        for origin in self.origins.keys() {
            let timeout = timeout_ms(origin);
            if timeout == u64::MAX || self.contact_entry(origin).is_some_and(|entry| lives(entry, timeout)) {
                continue;
            }
            dead.extend(self.of_origin(origin).filter(|(_, entry)| !lives(entry, timeout)).map(|(label, _)| *label));
        }
        self.remove_all(dead, now)
    }

    /// Shrinks the CRDS table to `bounds` by evicting all values of the least staked nodes, the longest silent first.
    /// Returns the nodes whose contact info was removed.
    pub fn trim(
        &mut self,
        bounds: Bounds,
        keep: impl Fn(&Pubkey) -> bool,
        stakes: &HashMap<Pubkey, u64>,
        now: UnixMillis,
    ) -> Vec<Pubkey> {
        // Allowing 10 % of overshoot makes the sort rare.
        if self.origins.len() * 10 <= bounds.origins_max * 11 && self.len() * 10 <= bounds.values_max * 11 {
            return Vec::new();
        }
        let mut order: Vec<_> = self
            .origins
            .iter()
            .filter(|(origin, _)| !keep(origin))
            .map(|(origin, count)| {
                let heard_at = self.contact_entry(origin).map(|entry| entry.heard_at);
                (stakes.get(origin).copied().unwrap_or(0), heard_at, *origin, *count)
            })
            .collect();
        order.sort();
        let (mut origins, mut values) = (self.origins.len(), self.len());
        let mut dead = Vec::new();
        for (_, _, origin, count) in order {
            if origins <= bounds.origins_max && values <= bounds.values_max {
                break;
            }
            dead.extend(self.of_origin(&origin).map(|(label, _)| *label));
            origins -= 1;
            values -= count;
        }
        self.remove_all(dead, now)
    }

    fn remove_all(&mut self, labels: Vec<Label>, now: UnixMillis) -> Vec<Pubkey> {
        for label in &labels {
            self.remove(label, now);
        }
        labels.into_iter().filter(|label| label.kind == Kind::ContactInfo).map(|label| label.origin).collect()
    }
}

#[derive(Clone, Copy)]
pub struct Bounds {
    pub origins_max: usize,
    pub values_max: usize,
}

/// Returns whether `new` replaces `old` (crds.rs:overrides). The later wallclock wins, and then the larger hash.
/// Contact infos compare their outset first, so the later instance of an identity wins regardless of wallclocks.
fn overrides(new: &CrdsValue, old: &CrdsValue, now: UnixMillis) -> bool {
    // Unlike in agave, a value from before the clock was set back does not block its successors.
    if is_far_ahead(old.wallclock(), now) && !is_far_ahead(new.wallclock(), now) {
        return true;
    }
    if let (CrdsData::ContactInfo(new), CrdsData::ContactInfo(old)) = (new.data(), old.data())
        && let Some(answer) = new.overrides(old)
    {
        return answer;
    }
    (new.wallclock(), new.hash()) > (old.wallclock(), old.hash())
}

/// Returns the range of all labels of `origin`. It relies on the order of the variants of `Kind`.
fn labels_of(origin: &Pubkey) -> RangeInclusive<Label> {
    let label = |kind| Label { origin: *origin, kind };
    label(Kind::ContactInfo)..=label(Kind::RestartHeaviestFork)
}

/// The most hashes of dropped CRDS values kept for pull filters. A busy cluster needs at least a minute to fill them.
const PURGED_MAX: usize = 65_536;

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_keypair::Keypair,
        tandem_types::Signer as _,
        tandem_wire::{contact_info::Version, crds::LowestSlot},
    };

    fn contact(key: &Keypair, outset: u64, wallclock: u64) -> Arc<CrdsValue> {
        let mut info = ContactInfo::new(key.pubkey(), outset, 1, Version::default());
        info.wallclock = UnixMillis(wallclock);
        Arc::new(CrdsValue::signed(CrdsData::ContactInfo(info), |bytes| key.sign_message(bytes)))
    }

    fn lowest(key: &Keypair, lowest: u64, wallclock: u64) -> Arc<CrdsValue> {
        let data = LowestSlot { from: key.pubkey(), lowest, wallclock: UnixMillis(wallclock) };
        Arc::new(CrdsValue::signed(CrdsData::LowestSlot(data), |bytes| key.sign_message(bytes)))
    }

    #[test]
    fn newer_replaces_older_and_nothing_else() {
        let (mut table, key, now) = (Crds::default(), Keypair::new(), UnixMillis(100));
        let (old, new) = (lowest(&key, 1, 50), lowest(&key, 2, 60));
        assert_eq!(table.insert(old.clone(), now, Route::Pull), InsertOutcome::Inserted(None));
        assert_eq!(table.insert(new.clone(), now, Route::Pull), InsertOutcome::Inserted(Some(old.clone())));
        assert_eq!(table.insert(old, now, Route::Pull), InsertOutcome::Outdated);
        let peer = Route::Push(Pubkey::new_unique());
        assert_eq!(table.insert(new.clone(), now, peer), InsertOutcome::Duplicate(0));
        assert_eq!(table.insert(new, now, peer), InsertOutcome::Duplicate(1));
        assert_eq!((table.len(), table.origins.len(), table.purged_len()), (1, 1, 2));
        // With equal wallclocks, the larger hash wins on every node.
        let (a, b) = (lowest(&key, 3, 70), lowest(&key, 4, 70));
        let winner = if a.hash() > b.hash() { &a } else { &b };
        table.insert(a.clone(), now, Route::Pull);
        table.insert(b.clone(), now, Route::Pull);
        assert_eq!(table.get(&a.label()).map(|entry| entry.value.hash()), Some(winner.hash()));
    }

    #[test]
    fn the_later_instance_wins_against_the_clock() {
        let (mut table, key, now) = (Crds::default(), Keypair::new(), UnixMillis(100));
        table.insert(contact(&key, 2_000, 10), now, Route::Pull);
        assert_eq!(table.insert(contact(&key, 1_999, 9_999), now, Route::Pull), InsertOutcome::Outdated);
        assert!(matches!(table.insert(contact(&key, 2_001, 1), now, Route::Pull), InsertOutcome::Inserted(Some(_))));
        assert_eq!(table.contacts().count(), 1);
    }

    #[test]
    fn parts_of_the_hash_space_partition_the_table() {
        let (mut table, now) = (Crds::default(), UnixMillis(100));
        for n in 0..50 {
            table.insert(lowest(&Keypair::new(), n, 1), now, Route::Pull);
        }
        let part = |n: u64| (n << 60)..=(n << 60 | u64::MAX >> 4);
        let sum: usize = (0..16).map(|n| table.in_prefix_range(part(n)).count()).sum();
        assert_eq!(sum, 50);
    }

    #[test]
    fn records_live_as_long_as_their_contact_info() {
        let (mut table, alive, silent) = (Crds::default(), Keypair::new(), Keypair::new());
        table.insert(lowest(&alive, 1, 1_000), UnixMillis(1_000), Route::Pull);
        table.insert(contact(&alive, 1, 14_000), UnixMillis(14_000), Route::Pull);
        table.insert(contact(&silent, 1, 1_000), UnixMillis(1_000), Route::Pull);
        table.insert(lowest(&silent, 1, 1_000), UnixMillis(1_000), Route::Pull);
        assert_eq!(table.purge(UnixMillis(16_000), |_| 15_000), [silent.pubkey()]);
        assert_eq!(table.of_origin(&alive.pubkey()).count(), 2);
        assert!(!table.knows(&silent.pubkey()));
        assert!(table.purge(UnixMillis(999_000), |_| u64::MAX).is_empty(), "our own never expire");
        assert_eq!(table.purged_len(), 0, "and the purged are forgotten in time");
        assert_eq!(table.since(0).count(), 2);
    }

    #[test]
    fn the_poorest_go_first() {
        let (mut table, now) = (Crds::default(), UnixMillis(1));
        let keys: Vec<_> = (0..30).map(|_| Keypair::new()).collect();
        for key in &keys {
            table.insert(contact(key, 1, 1), now, Route::Pull);
        }
        let stakes: HashMap<_, _> = keys.iter().enumerate().map(|(n, key)| (key.pubkey(), n as u64)).collect();
        let bounds = Bounds { origins_max: 20, values_max: 1_000 };
        let kept = keys[0].pubkey();
        table.trim(bounds, |node| *node == kept, &stakes, now);
        assert_eq!(table.origins.len(), 20);
        assert!(table.knows(&kept) && !table.knows(&keys[1].pubkey()) && table.knows(&keys[29].pubkey()));
        let bounds = Bounds { origins_max: 20, values_max: 5 };
        table.trim(bounds, |node| *node == kept, &stakes, now);
        assert_eq!((table.len(), table.since(0).count()), (5, 5));
    }
}
