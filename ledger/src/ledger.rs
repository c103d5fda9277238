//! The one writer: inserts shreds, records facts about slots, purges.

pub(crate) mod folder;
mod purge;
mod strict;

use {
    crate::{
        error::LedgerError,
        insert::SlotInsert,
        journal::{self, Fact, Journal},
        limit::Kept,
        options::Options,
        reader::LedgerReader,
        report::{ConflictKind, InsertReport, Rejection},
        shared::{Cell, Shared},
        slot_file::{self, Record},
        source::Source,
        state::SlotState,
        syncer::LedgerSyncer,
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

pub struct Ledger {
    shared: Arc<Shared>,
    options: Options,
    journal: Arc<Journal>,
    /// Conflicts told already.
    told: BTreeSet<(Slot, ConflictKind)>,
    /// Files of the slots written last; opening one for every batch would cost more than writing it.
    files: BTreeMap<Slot, File>,
    /// Shreds in memory by slot, for the two bounds of `Options`.
    recent: BTreeMap<Slot, usize>,
    code: BTreeMap<Slot, usize>,
    /// Slots begun as our own by this process.
    own_open: BTreeSet<Slot>,
    /// With a limit: what counts towards it.
    pub(crate) kept: Option<Kept>,
    pool: Option<Arc<ThreadPool>>,
    strict_from: Option<Slot>,
    /// The slots that were purged for the cluster's version. That version is stored whatever its form, because replay
    /// must be able to execute it.
    refetched: BTreeSet<Slot>,
    _lock: File,
}

impl Ledger {
    /// Opens the ledger in `dir`, or makes one. Slots from the root on are read, so this takes longer the further the root
    /// is behind.
    pub fn open(dir: &Path, options: Options) -> Result<(Ledger, LedgerReader), LedgerError> {
        let slots_dir = dir.join("slots");
        fs::create_dir_all(&slots_dir).map_err(LedgerError::io("creating", &slots_dir))?;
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
        let reader = LedgerReader::new(shared.clone());
        let kept = options.limit.map(|limit| Kept::of(limit, &shared.dir, shared.slots_in(..=root)));
        let kept = kept.transpose().map_err(LedgerError::io("starting to measure", dir))?;
        let ledger = Ledger {
            kept,
            shared,
            options,
            journal: Arc::new(journal),
            told: BTreeSet::new(),
            files: BTreeMap::new(),
            recent: BTreeMap::new(),
            code: BTreeMap::new(),
            own_open: BTreeSet::new(),
            pool: None,
            strict_from: None,
            refetched: BTreeSet::new(),
            _lock: lock,
        };
        Ok((ledger, reader))
    }

    /// Where one insert completes several sets, these threads recover them.
    pub fn recover_on(&mut self, pool: Arc<ThreadPool>) {
        self.pool = Some(pool);
    }

    /// Inserts verified shreds that passed `tandem_shred::Policy`. When it returns, a killed process does not lose what it
    /// accepted (a machine that loses power may, without a sync).
    pub fn insert(&mut self, shreds: Vec<Shred>, source: Source, now: UnixMillis) -> Result<InsertReport, LedgerError> {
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

    /// Marks `slot` as one we make the block of. Refused where the slot has shreds already, whoever made them, and where it was
    /// begun before, also by an earlier process that was killed. A machine that loses power may forget the mark; whoever calls
    /// this has made durable elsewhere that the slot is used up (the promise store's watermark), and does not wait here.
    pub fn begin_own_slot(&mut self, slot: Slot) -> Result<(), LedgerError> {
        let root = self.shared.facts().root();
        // The rest of a late block looks like a second block once the root has passed it.
        let taken = |what| match slot < root {
            true => Err(LedgerError::OwnSlotPassed { slot, root }),
            false => Err(LedgerError::OwnSlotTaken { slot, what }),
        };
        if self.shared.facts().own.contains(&slot) {
            return taken("a block of ours");
        }
        if slot < self.shared.facts().purged_below {
            return taken("a past that was purged");
        }
        if self.shared.with(slot, SlotState::is_known) == Some(true) {
            return taken("shreds");
        }
        self.add(Fact::Own(slot))?;
        self.own_open.insert(slot);
        Ok(())
    }

    /// Inserts shreds of a slot that `begin_own_slot` opened. All of them must fit, or none of the block is to be sent on.
    pub fn insert_own(&mut self, slot: Slot, shreds: Vec<Shred>, now: UnixMillis) -> Result<InsertReport, LedgerError> {
        if !self.own_open.contains(&slot) || shreds.iter().any(|shred| shred.slot() != slot) {
            return Err(LedgerError::OwnSlotNotBegun { slot });
        }
        // Code shreds are of no use here, and one that came before its set's last data shred would recover that shred.
        let (data, code): (Vec<_>, Vec<_>) = shreds.into_iter().partition(Shred::is_data);
        let mut report = self.insert(data, Source::Own, now)?;
        report.unneeded += code.len();
        match report.rejected_count() + report.duplicates + report.chain_broken.len() {
            0 => Ok(report),
            refused => Err(LedgerError::OwnShredsRefused { slot, refused }),
        }
    }

    /// Returns a handle with which other threads make blocks durable.
    pub fn syncer(&self) -> LedgerSyncer {
        LedgerSyncer { shared: self.shared.clone(), journal: self.journal.clone() }
    }

    /// Makes everything from the root on durable, for an orderly exit.
    pub fn sync(&self) -> Result<(), LedgerError> {
        self.syncer().sync(self.shared.settled()..)
    }

    /// From a root before the ledger's: of the blocks between, a power cut or damage may have taken shreds. They are accepted again, until
    /// `mark_root` comes by once more; what is known of these blocks stays known.
    pub fn replay_from(&mut self, root: Slot) {
        self.shared.unsettle(root);
    }

    /// Each slot of the rooted chain is to be marked, ascending, also again by a node that replays its ledger.
    pub fn mark_root(&mut self, slot: Slot) -> Result<(), LedgerError> {
        let settled = self.shared.settle(slot);
        let is_new = self.shared.facts().roots.last().is_none_or(|root| slot > *root);
        if is_new {
            self.add(Fact::Root(slot))?;
        }
        self.told = self.told.split_off(&(slot, ConflictKind::Root));
        self.own_open = self.own_open.split_off(&slot);
        self.refetched = self.refetched.split_off(&slot);
        for passed in self.code.keys().copied().take_while(|held| *held <= slot).collect::<Vec<_>>() {
            self.drop_code(passed);
        }
        self.shared.slots_in(settled.min(slot)..slot).into_iter().for_each(|passed| self.shared.note_cold(passed));
        if is_new { self.keep_within_limit(slot) } else { Ok(()) }
    }

    pub fn mark_dead(&mut self, slot: Slot) -> Result<(), LedgerError> {
        self.add(Fact::Dead(slot))
    }

    pub fn set_bank_hash(&mut self, slot: Slot, hash: Hash) -> Result<(), LedgerError> {
        self.add(Fact::BankHash(slot, hash))
    }

    fn add(&mut self, fact: Fact) -> Result<(), LedgerError> {
        self.journal.add(&mut self.shared.facts_mut(), fact)
    }

    fn insert_into(
        &mut self,
        slot: Slot,
        shreds: Vec<Shred>,
        source: Source,
        now: UnixMillis,
        report: &mut InsertReport,
    ) -> Result<(), LedgerError> {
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
            told: &mut self.told,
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
            // Only the disk knows now what is there.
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
            // Everything was refused; nobody shall make us remember slots by that.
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
    ) -> Result<(), LedgerError> {
        let file = match self.files.entry(slot) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => place.insert(slot_file::open_for_writing(path, slot, now)?),
        };
        slot_file::write(file, writes).map_err(LedgerError::io("writing", path))?;
        if self.files.len() > self.options.files_open_max {
            // Slots are filled in ascending order, by and large.
            self.files.pop_first();
        }
        Ok(())
    }

    /// The oldest slots leave memory first: replay reads upwards.
    fn trim_recent(&mut self) {
        let mut total: usize = self.recent.values().sum();
        while total * DATA_PAYLOAD_BYTES > self.options.recent_bytes_max {
            let Some((slot, count)) = self.recent.pop_first() else { return };
            total -= count;
            self.change(slot, |state| state.recent.clear());
        }
    }

    /// The furthest slots lose theirs first: they can still be repaired, and what comes next matters more.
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
