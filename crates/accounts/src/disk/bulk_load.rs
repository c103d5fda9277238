//! Loads the accounts of a snapshot on all cores, into an empty store or on top of an older state.
//!
//! Each worker takes whole chunks, adds their accounts to its lattice hash, and writes them to a segment of its own. It
//! looks nothing up. Afterwards each shard of the index sorts its new entries and reads only the keys that occur twice.
//! The new segments do not continue the log, so nothing of a load counts until `take_place` writes a checkpoint.

use {
    super::{
        DiskStore, NO_PANIC, StoreError, Usage,
        index::{Entry, Hashed, SHARDS},
        record::{HEAD_BYTES, Head, Kind, Place},
        recovery::NO_PREDECESSOR,
        secondary::{RunBuilder, Tags},
        segment::{FIRST_READ_BYTES, Segment},
    },
    crate::{AccountChunk, Chunks, Filled, LtHash, RootedStore, Totals, totals::TotalsChange},
    rayon::prelude::*,
    std::{
        collections::{BTreeMap, HashMap},
        io, mem,
        sync::{Arc, Mutex},
        thread,
    },
    tandem_types::{Pubkey, Slot},
};

/// Describes the state that an incremental snapshot is applied to.
pub(super) struct Increment {
    base: Slot,
    lattice: LtHash,
    lamports: u64,
    /// The segments before this one belong to the old state.
    first_segment: u32,
}

struct Worker {
    totals: TotalsChange,
    /// The new entries of each shard. A deletion is listed twice, so that it is read like a key that occurs twice.
    entries: Vec<Vec<Entry>>,
    /// The place of each chunk's first record, and the chunk's number in the snapshot.
    chunks: Vec<(Place, usize)>,
    /// The segment that the worker writes to, and its length.
    segment: Option<(Arc<Segment>, u64)>,
    buffer: Vec<u8>,
    secondary: RunBuilder,
}

struct Contender {
    place: Place,
    head: Head,
    data: Vec<u8>,
    /// The highest rank wins. A record of the old state has none.
    rank: Option<(Slot, usize, Place)>,
}

impl DiskStore {
    /// Prepares `fill` to apply an incremental snapshot whose base slot is not later than this store's root. The
    /// sums are those of the root's accounts. Until `take_place`, the next `open` still finds the old state.
    pub fn begin_increment(mut self, base: Slot, lattice: LtHash, lamports: u64) -> Result<Self, StoreError> {
        self.sync_log()?;
        self.commit_file.take();
        let first_segment = self.start_detached_tail()?;
        self.increment = Some(Increment { base, lattice, lamports, first_segment });
        Ok(self)
    }

    pub(super) fn load_chunks(&self, chunks: &mut Chunks<'_>) -> Result<Filled, StoreError> {
        self.ensure_writable()?;
        assert!(self.increment.is_some() || self.index.len() == 0, "a full snapshot is loaded into an empty store");
        let mut totals =
            self.increment.as_ref().map_or_else(Totals::none, |Increment { lattice, lamports, .. }| Totals {
                lattice: lattice.clone(),
                lamports: *lamports,
                accounts: self.len() as u64,
            });
        let (mut order, mut shards) = (BTreeMap::new(), vec![Vec::new(); SHARDS]);
        for worker in self.write_chunks(chunks)? {
            totals.add_totals(&worker.totals.finish());
            self.secondary.add_runs(worker.secondary.finish(self.folders.main())?);
            order.extend(worker.chunks);
            shards.iter_mut().zip(worker.entries).for_each(|(shard, entries)| shard.push(entries));
        }
        let index = |(shard, parts): (usize, Vec<Vec<Entry>>)| self.index_shard(shard, parts.concat(), &order);
        // The process's own pool is sized for replay, which uses fewer cores than a load can.
        let pool = rayon::ThreadPoolBuilder::new().num_threads(self.load_threads.max(1)).build();
        let pool = pool.map_err(io::Error::other).map_err(StoreError::io("starting to index", self.folders.main()))?;
        let indexed = pool.install(|| shards.into_par_iter().enumerate().map(index).collect::<Result<Vec<_>, _>>())?;
        let mut deleted = HashMap::new();
        for shard in indexed {
            totals.add_totals(&shard.totals);
            deleted.extend(shard.deleted);
        }
        if let Some(increment) = &self.increment {
            totals.add_totals(&self.remove_unnamed(increment)?);
        }
        self.flush_secondary()?;
        self.start_detached_tail()?;
        Ok(Filled { deleted, totals })
    }

    fn write_chunks(&self, chunks: &mut Chunks<'_>) -> Result<Vec<Worker>, StoreError> {
        let queue = Mutex::new(Some(chunks.enumerate()));
        let next = || queue.lock().expect(NO_PANIC).as_mut()?.next();
        let work = || {
            let (totals, entries) = (TotalsChange::default(), vec![Vec::new(); SHARDS]);
            let (chunks, buffer, secondary) = Default::default();
            let mut worker = Worker { totals, entries, chunks, segment: None, buffer, secondary };
            while let Some((number, chunk)) = next() {
                // Emptying the queue stops the other workers too.
                self.write_chunk(&mut worker, number, &*chunk)
                    .inspect_err(|_| *queue.lock().expect(NO_PANIC) = None)?;
            }
            Ok(worker)
        };
        thread::scope(|scope| {
            let spawn = |_| thread::Builder::new().name("accountsLoad".to_owned()).spawn_scoped(scope, work);
            let workers = (0..self.load_threads.max(1)).map(spawn).collect::<Result<Vec<_>, _>>();
            let workers = workers.map_err(StoreError::io("starting the threads that load", self.folders.main()))?;
            let join = |worker: thread::ScopedJoinHandle<'_, _>| worker.join();
            workers
                .into_iter()
                .map(join)
                .map(|ended| ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })
    }

    fn write_chunk(&self, worker: &mut Worker, number: usize, chunk: &dyn AccountChunk) -> Result<(), StoreError> {
        let (segment, begin) = match worker.segment.take() {
            Some((segment, end)) if end < self.loaded_segment_bytes() => (segment, end),
            Some(_) | None => (self.create_detached_segment()?, HEAD_BYTES as u64),
        };
        let (slot, mut live) = (chunk.slot(), 0);
        let Worker { totals, entries, buffer, secondary, .. } = worker;
        buffer.clear();
        chunk.for_each(&mut |key, account| {
            let (Hashed { shard, tag }, at) = (self.index.hashed(key), begin + buffer.len() as u64);
            let entry = Entry { tag, place: Place::new(segment.number, at) };
            entries[shard].push(entry);
            let head = Head::account(*key, account, slot);
            if head.kind == Kind::Deletion {
                head.write(&[], buffer);
                entries[shard].push(entry);
            } else {
                live += head.write(account.data, buffer).record_bytes();
                totals.add(key, account);
                self.owners.moved(key, None, Some(head.owner));
                secondary.add(Hashed { shard, tag }, self.secondary.tags(account));
            }
        });
        secondary.spill(self.folders.main())?;
        let end = begin + buffer.len() as u64;
        segment.reaches(slot);
        segment.write(buffer, begin)?;
        let [from, to] = [begin, end].map(|at| at - at % WRITEBACK_BYTES);
        if from < to && self.is_durable() {
            // This also frees the older pages that have reached the disk, so that the next writes reuse them.
            segment.start_writeback(from.saturating_sub(CACHED_BYTES)..to);
        }
        let mut writer = self.writer();
        let usage = writer.usage.entry(segment.number).or_default();
        *usage = Usage { live: usage.live + live, total: end };
        worker.chunks.push((Place::new(segment.number, begin), number));
        worker.segment = Some((segment, end));
        Ok(())
    }

    /// Puts the newest version of each key into a shard of the index. Returns the correction of the totals for the
    /// versions that lost, and the keys whose newest version is a deletion.
    fn index_shard(
        &self,
        shard: usize,
        mut entries: Vec<Entry>,
        order: &BTreeMap<Place, usize>,
    ) -> Result<Filled, StoreError> {
        entries.sort_unstable();
        let has_old = self.index.shard_len(shard) > 0;
        if has_old {
            // The old versions lie all over the log, and most of them are not in the page cache.
            for Entry { tag, .. } in &entries {
                for place in self.index.candidates(Hashed { shard, tag: *tag })?.iter() {
                    self.prefetch(place.segment, place.at_bytes()..place.at_bytes() + FIRST_READ_BYTES as u64);
                }
            }
        }
        let (mut deleted, mut totals) = (HashMap::new(), TotalsChange::default());
        let (mut removed, mut added, mut garbage) = (Vec::new(), Vec::with_capacity(entries.len()), Vec::new());
        for same_tag in entries.chunk_by(|first, second| first.tag == second.tag) {
            let tag = same_tag[0].tag;
            let old = if has_old { self.index.candidates(Hashed { shard, tag })? } else { Default::default() };
            if same_tag.len() == 1 && old.iter().next().is_none() {
                added.push(same_tag[0]);
                continue;
            }
            let new = same_tag.chunk_by(|first, second| first == second).map(|same| same[0].place);
            let mut newest: HashMap<Pubkey, Contender> = HashMap::new();
            for (place, is_new) in old.iter().map(|place| (place, false)).chain(new.map(|place| (place, true))) {
                let Some(mut version) = self.read_contender(place, is_new.then_some(order))? else { continue };
                let Some(best) = newest.get_mut(&version.head.key) else {
                    newest.insert(version.head.key, version);
                    continue;
                };
                if version.rank > best.rank {
                    mem::swap(best, &mut version);
                }
                let Contender { place, head, data, rank } = version;
                if rank.is_none() {
                    removed.push(Entry { tag, place });
                    self.cache.remove(&head.key);
                }
                if head.kind != Kind::Deletion {
                    totals.subtract(&head.key, &head.account_ref(&data));
                    self.unlist(&head, &data);
                    garbage.push((place, head.record_bytes()));
                }
            }
            for Contender { place, head, .. } in newest.into_values().filter(|winner| winner.rank.is_some()) {
                if head.kind == Kind::Deletion {
                    deleted.insert(head.key, head.slot);
                } else {
                    self.owners.moved(&head.key, None, Some(head.owner));
                    added.push(Entry { tag, place });
                }
            }
        }
        drop(entries);
        self.index.replace_many(shard, &removed, &added);
        {
            let mut writer = self.writer();
            garbage.into_iter().for_each(|(place, bytes)| writer.forget(place, bytes));
        }
        if self.is_merge_due(shard) {
            self.merge(shard)?;
        }
        Ok(Filled { deleted, totals: totals.finish() })
    }

    /// Takes a version of an account out of the indexes by program, wallet and mint.
    fn unlist(&self, head: &Head, data: &[u8]) {
        self.owners.moved(&head.key, Some(head.owner), None);
        let tags = self.secondary.tags(&head.account_ref(data));
        self.secondary.moved(self.index.hashed(&head.key), tags, Tags::default());
    }

    /// Reads a version of an account. `order` is given for a new record. Returns `None` if the record is a note.
    fn read_contender(
        &self,
        place: Place,
        order: Option<&BTreeMap<Place, usize>>,
    ) -> Result<Option<Contender>, StoreError> {
        let segment = self.segment(place).ok_or_else(|| self.folders.missing_segment(place.segment))?;
        let chunk = order.and_then(|order| order.range(..=place).next_back());
        let contender = |(head, data): (Head, Vec<u8>)| Contender {
            place,
            head,
            data,
            rank: chunk.map(|(_, number)| (head.slot, *number, place)),
        };
        Ok(segment.read(place, |head| !head.is_note())?.map(contender))
    }

    /// Deletes the accounts that were written after the base slot and that the increment does not name. They were
    /// created and closed between the two snapshots. Returns the correction of the totals.
    fn remove_unnamed(&self, Increment { base, first_segment, .. }: &Increment) -> Result<Totals, StoreError> {
        let lengths: Vec<(u32, u64)> =
            self.writer().usage.range(..first_segment).map(|(number, usage)| (*number, usage.total)).collect();
        let segments = self.segments.read().expect(NO_PANIC).clone();
        let remove_from = |(number, length): (u32, u64)| {
            let (segment, mut totals) = (&segments[&number], TotalsChange::default());
            if segment.newest_slot() <= *base {
                return Ok(Totals::none());
            }
            let walked = segment.walk(0, length, |place, head, data| {
                let key = self.index.hashed(&head.key);
                if head.is_account() && head.slot > *base && self.index.holds(key, place)? {
                    totals.subtract(&head.key, &head.account_ref(data));
                    self.writer().forget(place, head.record_bytes());
                    self.index.replace(key, Some(place), None, || self.cache.remove(&head.key));
                    self.unlist(head, data);
                }
                Ok(())
            })?;
            walked.damage.map_or(Ok(totals.finish()), |damage| Err(segment.damaged(walked.end, damage)))
        };
        lengths.into_par_iter().map(remove_from).try_reduce(Totals::none, |mut sum, more| {
            sum.add_totals(&more);
            Ok(sum)
        })
    }

    /// Creates a segment that does not continue the log.
    fn create_detached_segment(&self) -> Result<Arc<Segment>, StoreError> {
        let mut writer = self.writer();
        let mut segments = self.segments.write().expect(NO_PANIC);
        let number = segments.last_key_value().map_or(0, |(last, _)| last + 1);
        let segment = Arc::new(self.folders.create_segment(number)?.begin(NO_PREDECESSOR)?);
        segments.insert(number, segment.clone());
        writer.usage.insert(number, Usage { live: 0, total: HEAD_BYTES as u64 });
        Ok(segment)
    }

    /// Sends later commits to a new segment that does not continue the log, and returns its number.
    fn start_detached_tail(&self) -> Result<u32, StoreError> {
        let tail = self.create_detached_segment()?;
        let mut writer = self.writer();
        (writer.tail, writer.end) = (tail, HEAD_BYTES as u64);
        Ok(writer.tail.number)
    }

    /// Returns the size of a loaded segment. Most accounts of a snapshot never change, so large files suit them.
    fn loaded_segment_bytes(&self) -> u64 {
        self.segment_bytes(&self.writer().usage).max((16 * self.segment_bytes_min).min(super::SEGMENT_BYTES_MAX))
    }
}

/// The disk is asked to write pieces of this size, however small the files of the snapshot are.
const WRITEBACK_BYTES: u64 = 8 << 20;
/// A load keeps about this much of a segment in the page cache. Most accounts of a snapshot are never read again.
const CACHED_BYTES: u64 = 32 << 20;
