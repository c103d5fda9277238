//! The blockstore's only writer. It inserts shreds, records slot metadata, and purges slots.

pub(crate) mod folder;
mod purge;
mod strict;

use {
    crate::{
        cleanup::BlockstoreCleanup,
        error::BlockstoreError,
        insert::SlotInsert,
        journal::{self, Fact, Journal},
        options::Options,
        reader::BlockstoreReader,
        report::{ConflictKind, InsertReport, Rejection},
        shared::{Cell, Shared},
        slot_file::{self, Record},
        source::Source,
        state::SlotState,
        syncer::BlockstoreSyncer,
    },
    folder::{check_format, lock_folder},
    rayon::ThreadPool,
    std::{
        collections::{BTreeMap, BTreeSet, btree_map::Entry},
        fs::{self, File},
        path::Path,
        sync::Arc,
    },
    tandem_shred::{CODE_PAYLOAD_BYTES, DATA_PAYLOAD_BYTES, Shred},
    tandem_types::{Hash, Slot, UnixMillis},
    tracing::error,
};

pub struct Blockstore {
    shared: Arc<Shared>,
    options: Options,
    journal: Arc<Journal>,
    /// The duplicate-block conflicts that have already been reported.
    reported: BTreeSet<(Slot, ConflictKind)>,
    /// The open files of recently written slots. Reopening one for each batch would cost more than the write.
    files: BTreeMap<Slot, File>,
    /// The number of data shreds that each slot has cached in memory, to enforce `Options::recent_bytes_max`.
    recent: BTreeMap<Slot, usize>,
    code: BTreeMap<Slot, usize>,
    /// The leader slots that this process has opened with `begin_own_slot`.
    own_open: BTreeSet<Slot>,
    /// The tracker of the blockstore's size, if `Options::limit` is set.
    pub(crate) cleanup: Option<BlockstoreCleanup>,
    pool: Option<Arc<ThreadPool>>,
    strict_from: Option<Slot>,
    /// The slots that were purged to fetch the cluster's version of their block. That block is stored even if it is
    /// malformed, because replay must be able to execute it.
    refetched: BTreeSet<Slot>,
    _lock: File,
}

impl Blockstore {
    /// Opens or creates the blockstore in `dir`. It loads every slot from the root on, so many unrooted slots slow it.
    pub fn open(dir: &Path, options: Options) -> Result<(Blockstore, BlockstoreReader), BlockstoreError> {
        let slots_dir = dir.join("slots");
        fs::create_dir_all(&slots_dir).map_err(BlockstoreError::io("creating", &slots_dir))?;
        let lock = lock_folder(dir)?;
        check_format(dir)?;
        let (opened, slots) =
            rayon::join(|| Journal::open(dir.join(journal::FILE_NAME)), || slot_file::list(&slots_dir));
        let (journal, facts, damage) = opened?;
        if let Some(damage) = damage {
            error!("{damage}; check the disk. The node goes on, but JSON-RPC may leave out some blocks");
        }
        let root = facts.root();
        let shared = Arc::new(Shared::open(slots_dir, slots?, facts)?);
        let reader = BlockstoreReader::new(shared.clone());
        let cleanup = options.limit.map(|limit| BlockstoreCleanup::of(limit, &shared.dir, shared.slots_in(..=root)));
        let cleanup = cleanup.transpose().map_err(BlockstoreError::io("starting to measure", dir))?;
        let blockstore = Blockstore {
            cleanup,
            shared,
            options,
            journal: Arc::new(journal),
            reported: BTreeSet::new(),
            files: BTreeMap::new(),
            recent: BTreeMap::new(),
            code: BTreeMap::new(),
            own_open: BTreeSet::new(),
            pool: None,
            strict_from: None,
            refetched: BTreeSet::new(),
            _lock: lock,
        };
        Ok((blockstore, reader))
    }

    /// Sets the thread pool for inserts that recover several FEC sets.
    pub fn recover_on(&mut self, pool: Arc<ThreadPool>) {
        self.pool = Some(pool);
    }

    /// Inserts verified shreds that passed `tandem_shred::Policy`. Accepted data shreds survive a kill of the process
    /// once this returns, and a power cut only after a sync.
    pub fn insert(
        &mut self,
        shreds: Vec<Shred>,
        source: Source,
        now: UnixMillis,
    ) -> Result<InsertReport, BlockstoreError> {
        let mut report = InsertReport::default();
        let mut by_slot: BTreeMap<Slot, Vec<Shred>> = BTreeMap::new();
        for shred in shreds {
            by_slot.entry(shred.slot()).or_default().push(shred);
        }
        for (slot, shreds) in by_slot {
            if slot < self.shared.facts().purged_below && slot <= self.shared.settled() {
                shreds.iter().for_each(|_| report.reject(Rejection::Purged));
                continue;
            }
            self.insert_into(slot, shreds, source, now, &mut report)?;
        }
        self.trim_recent();
        self.trim_code();
        Ok(report)
    }

    /// Marks `slot` as one that this node produces. Fails if the slot has any shred or was begun before, even by an
    /// earlier process. The mark needs no fsync, because the vote store durably records the slots that we have led.
    pub fn begin_own_slot(&mut self, slot: Slot) -> Result<(), BlockstoreError> {
        let root = self.shared.facts().root();
        // The rest of a late block looks like a second block once the root has passed it.
        let taken = |what| match slot < root {
            true => Err(BlockstoreError::OwnSlotPassed { slot, root }),
            false => Err(BlockstoreError::OwnSlotTaken { slot, what }),
        };
        if self.shared.facts().own.contains(&slot) {
            return taken("a block of ours");
        }
        if slot < self.shared.facts().purged_below {
            return taken("been purged");
        }
        if self.shared.with(slot, SlotState::is_known) == Some(true) {
            return taken("shreds");
        }
        self.add(Fact::Own(slot))?;
        self.own_open.insert(slot);
        Ok(())
    }

    /// Inserts our shreds of a slot that `begin_own_slot` opened. On an error, the block must not be broadcast.
    pub fn insert_own(
        &mut self,
        slot: Slot,
        shreds: Vec<Shred>,
        now: UnixMillis,
    ) -> Result<InsertReport, BlockstoreError> {
        if !self.own_open.contains(&slot) || shreds.iter().any(|shred| shred.slot() != slot) {
            return Err(BlockstoreError::OwnSlotNotBegun { slot });
        }
        // Coding shreds are not needed here, and could trigger the recovery of data shreds that are about to follow.
        let (data, code): (Vec<_>, Vec<_>) = shreds.into_iter().partition(Shred::is_data);
        let mut report = self.insert(data, Source::Own, now)?;
        report.unneeded += code.len();
        match report.rejected_count() + report.duplicates + report.chain_broken.len() {
            0 => Ok(report),
            refused => Err(BlockstoreError::OwnShredsRefused { slot, refused }),
        }
    }

    /// Returns a handle with which other threads make blocks durable.
    pub fn syncer(&self) -> BlockstoreSyncer {
        BlockstoreSyncer { shared: self.shared.clone(), journal: self.journal.clone() }
    }

    /// Makes everything from the root on durable, for an orderly exit.
    pub fn sync(&self) -> Result<(), BlockstoreError> {
        self.syncer().sync(self.shared.settled()..)
    }

    /// Makes the blockstore accept shreds for the already rooted slots above `root`, so that repair can replace any
    /// lost to a power cut or disk damage. Their metadata is kept, and `mark_root` ends this slot by slot.
    pub fn replay_from(&mut self, root: Slot) {
        self.shared.unsettle(root);
    }

    /// Marks `slot` as rooted. Call it for each rooted slot in ascending order, also when replaying old roots.
    pub fn mark_root(&mut self, slot: Slot) -> Result<(), BlockstoreError> {
        let settled = self.shared.settle(slot);
        let is_new = self.shared.facts().roots.last().is_none_or(|root| slot > *root);
        if is_new {
            self.add(Fact::Root(slot))?;
        }
        self.reported = self.reported.split_off(&(slot, ConflictKind::Root));
        self.own_open = self.own_open.split_off(&slot);
        self.refetched = self.refetched.split_off(&slot);
        for passed in self.code.keys().copied().take_while(|held| *held <= slot).collect::<Vec<_>>() {
            self.drop_code(passed);
        }
        self.shared.slots_in(settled.min(slot)..slot).into_iter().for_each(|passed| self.shared.note_cold(passed));
        if is_new { self.keep_within_limit(slot) } else { Ok(()) }
    }

    /// Records that the slot's block is invalid.
    pub fn mark_dead(&mut self, slot: Slot) -> Result<(), BlockstoreError> {
        self.add(Fact::Dead(slot))
    }

    /// Records the slot's bank hash, and clears any dead mark.
    pub fn set_bank_hash(&mut self, slot: Slot, hash: Hash) -> Result<(), BlockstoreError> {
        self.add(Fact::BankHash(slot, hash))
    }

    fn add(&mut self, fact: Fact) -> Result<(), BlockstoreError> {
        self.journal.add(&mut self.shared.facts_mut(), fact)
    }

    fn insert_into(
        &mut self,
        slot: Slot,
        shreds: Vec<Shred>,
        source: Source,
        now: UnixMillis,
        report: &mut InsertReport,
    ) -> Result<(), BlockstoreError> {
        let root = self.shared.settled();
        let cell = self.shared.cell_or_new(slot, now);
        let mut guard = cell.write();
        if guard.is_none() {
            *guard = Some(Box::new(self.shared.load(slot)?));
        }
        let state = guard.as_mut().expect("invariant: loaded three lines above");
        let path = slot_file::path(&self.shared.dir, slot);
        let parent_before = state.replay_parent();
        let read = |index| read_one(&path, slot, index);
        let mut insert = SlotInsert {
            state,
            root,
            is_strict: self.is_strict(slot, source),
            is_refetched: self.refetched.contains(&slot),
            reported: &mut self.reported,
            read: &read,
            report: &mut *report,
            writes: BTreeMap::new(),
            due: BTreeSet::new(),
        };
        for shred in shreds {
            insert.insert(shred, source);
        }
        insert.recover(self.pool.as_deref());
        let writes: Vec<(Shred, Source)> = insert.writes.into_values().collect();
        self.mark_dead_if_invalid(slot, report).inspect_err(|_| *guard = None)?;
        let wrote = writes.len();
        if wrote > 0
            && let Err(error) = self.write(slot, &path, &writes, now)
        {
            // After a failed write, the slot's state must be reloaded from disk.
            *guard = None;
            return Err(error);
        }
        let state = guard.as_ref().expect("invariant: loaded above, taken away only where this function returns");
        let held: usize = state.sets.values().map(|set| set.code.len()).sum();
        if held > 0 {
            self.code.insert(slot, held)
        } else {
            self.code.remove(&slot)
        };
        if !state.recent.is_empty() {
            self.recent.insert(slot, state.recent.len());
        }
        let nothing = !state.is_known();
        let progress = state.progress().filter(|_| wrote > 0);
        drop(guard);
        if let Some(progress) = progress {
            if let Some(replaced) = parent_before.filter(|before| *before != progress.parent) {
                self.shared.remove_child(replaced, slot);
            }
            self.shared.add_child(progress.parent, slot);
            report.slots.push(progress);
        }
        if nothing && !path.exists() {
            // All shreds were refused. Drop the slot, so that bad shreds cannot fill our memory.
            self.shared.remove(slot);
        } else {
            self.shared.note_cold(slot);
        }
        Ok(())
    }

    fn write(
        &mut self,
        slot: Slot,
        path: &Path,
        writes: &[(Shred, Source)],
        now: UnixMillis,
    ) -> Result<(), BlockstoreError> {
        let file = match self.files.entry(slot) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => place.insert(slot_file::open_for_writing(path, slot, now)?),
        };
        slot_file::write(file, writes).map_err(BlockstoreError::io("writing", path))?;
        if self.files.len() > self.options.files_open_max {
            // Slots are filled in ascending order, by and large.
            self.files.pop_first();
        }
        Ok(())
    }

    /// Shrinks the data shred cache to its limit. The lowest slots go first, because replay is done with them first.
    fn trim_recent(&mut self) {
        let mut total: usize = self.recent.values().sum();
        while total * DATA_PAYLOAD_BYTES > self.options.recent_bytes_max {
            let Some((slot, count)) = self.recent.pop_first() else { return };
            total -= count;
            self.change(slot, |state| state.recent.clear());
        }
    }

    /// Shrinks the coding shred cache to its limit. The highest slots go first, as they have the most time for repair.
    fn trim_code(&mut self) {
        let mut total: usize = self.code.values().sum();
        while total * CODE_PAYLOAD_BYTES > self.options.code_bytes_max {
            let Some(slot) = self.code.last_key_value().map(|(slot, _)| *slot) else { return };
            total -= self.drop_code(slot);
        }
    }

    fn drop_code(&mut self, slot: Slot) -> usize {
        self.change(slot, |state| state.sets.values_mut().for_each(|set| set.code = Vec::new()));
        self.code.remove(&slot).unwrap_or(0)
    }

    fn change(&self, slot: Slot, change: impl FnOnce(&mut SlotState)) {
        let cell: Option<Arc<Cell>> = self.shared.cell(slot);
        if let Some(state) = cell.as_ref().map(|cell| cell.write()).as_mut().and_then(|guard| guard.as_mut()) {
            change(state);
        }
    }
}

fn read_one(path: &Path, slot: Slot, index: u32) -> Option<Shred> {
    let mut found = None;
    let file = File::open(path).ok()?;
    slot_file::read(&file, slot, index..index + 1, |_, record| {
        if let Record::Shred(shred, _) = record {
            found = Some(*shred);
        }
    })
    .ok()?;
    found
}
