//! Serializes the secondary indexes' state at the end of the accounts index checkpoint. An older Tandem release omits
//! this section from its next checkpoint, so after an upgrade the missing section triggers a rebuild of the indexes.
//!
//! ```text
//! CRC-32 of the rest u32 | "TDMSIDX1" | kinds as bits u8 | 1 if the keys are excluded u8 | count u64, each key 32
//! runs: count u64, each id and entries u64 | changes: count u64, each an entry as in a run
//! ```

use {
    super::{
        SecondaryIndex, State,
        run::{ENTRY_BYTES, Entry, Run},
    },
    crate::{
        AccountIndex, IndexKind, OwnerFilter,
        disk::{StoreError, files::numbered_files, index::Seed},
    },
    std::{fs, path::Path, sync::Arc},
    tandem_types::Pubkey,
};

/// The state of the secondary indexes that one accounts index checkpoint stores.
#[derive(Default)]
pub(in crate::disk) struct IndexSection {
    runs: Vec<Arc<Run>>,
    /// The serialized description of the secondary indexes. It is empty unless they are completely built.
    pub(in crate::disk) section: Vec<u8>,
}

impl IndexSection {
    /// Syncs the secondary index files. This must precede the checkpoint that refers to them.
    pub(in crate::disk) fn keep(&self) -> Result<(), StoreError> {
        self.runs.iter().try_for_each(|run| run.keep())
    }
}

impl SecondaryIndex {
    /// Opens the secondary indexes that a checkpoint lists, or returns unbuilt ones if `wanted` names other indexes.
    pub(in crate::disk) fn open(folder: &Path, seed: Seed, section: &[u8], wanted: Option<&AccountIndex>) -> Self {
        let parsed = parse(section).filter(|(known, ..)| wanted.is_none_or(|wanted| wanted == known));
        let Some((known, runs, changes)) = parsed else {
            return Self::new(wanted.cloned().unwrap_or_default(), seed, false);
        };
        let indexes = Self::new(known, seed, false);
        match runs.into_iter().map(|(id, len)| Run::open(folder, id, len)).collect::<Result<Vec<_>, _>>() {
            Ok(runs) => {
                let mut state = indexes.write();
                *state = State { saved: runs.clone(), runs, is_complete: true, ..State::default() };
                changes.into_iter().for_each(|entry| state.add(entry));
            }
            Err(error) => tracing::warn!("the account indexes of the last run cannot be used: {error}"),
        }
        indexes
    }

    /// Serializes the secondary indexes' state for a checkpoint. The caller must block commits meanwhile.
    pub(in crate::disk) fn save(&self) -> IndexSection {
        let state = self.read();
        if !state.is_complete || self.wanted.by.is_empty() {
            return IndexSection::default();
        }
        let (OwnerFilter::Only(keys) | OwnerFilter::AllBut(keys)) = &self.wanted.keys;
        let kinds = self.wanted.by.iter().map(|by| 1 << *by as u8).sum();
        let mut body = [&MAGIC[..], &[kinds, u8::from(matches!(self.wanted.keys, OwnerFilter::AllBut(_)))]].concat();
        body.extend((keys.len() as u64).to_le_bytes());
        body.extend(keys.iter().flat_map(|key| key.to_bytes()));
        body.extend((state.runs.len() as u64).to_le_bytes());
        body.extend(state.runs.iter().flat_map(|run| [run.id, run.len as u64]).flat_map(u64::to_le_bytes));
        body.extend((state.changes.len() as u64).to_le_bytes());
        body.extend(state.changes.iter().flat_map(|change| Entry::of(change).to_bytes()));
        IndexSection { runs: state.runs.clone(), section: [&checksum_of(&body)[..], &body].concat() }
    }

    /// Deletes the secondary index files that only the previous checkpoint used, once the one with `saved` is durable.
    pub(in crate::disk) fn set_saved(&self, saved: IndexSection) {
        let is_saved = |run: &Arc<Run>| saved.runs.iter().any(|other| Arc::ptr_eq(run, other));
        let mut state = self.write();
        state.needs_checkpoint &= !state.runs.iter().all(is_saved);
        let before = std::mem::replace(&mut state.saved, saved.runs.clone());
        drop(state);
        before.iter().filter(|run| !is_saved(run)).for_each(|run| run.release());
    }

    /// Deletes secondary index files left by a crash or a replaced accounts store. No build or merge may be running.
    pub(in crate::disk) fn remove_unused_runs(&self, folder: &Path) -> Result<(), StoreError> {
        let state = self.read();
        let is_used = |id: &u64| state.runs.iter().chain(&state.saved).any(|run| run.id == *id);
        let unused = numbered_files(folder, Run::EXTENSION)?.into_iter().filter(|id| !is_used(id));
        unused
            .map(|id| Run::path(folder, id))
            .try_for_each(|path| fs::remove_file(&path).map_err(StoreError::io("removing", &path)))
    }
}

type ParsedSection = (AccountIndex, Vec<(u64, usize)>, Vec<Entry>);

fn parse(section: &[u8]) -> Option<ParsedSection> {
    let (checksum, body) = section.split_first_chunk()?;
    let body = body.strip_prefix(MAGIC).filter(|_| *checksum == checksum_of(body))?;
    let ([kinds, is_left_out], mut rest) = body.split_first_chunk()?;
    let by = [IndexKind::Program, IndexKind::TokenOwner, IndexKind::TokenMint];
    let by = by.into_iter().filter(|by| kinds & 1 << *by as u8 != 0).collect();
    let keys = list(&mut rest)?.iter().copied().map(Pubkey::new_from_array).collect();
    let keys = if *is_left_out == 1 { OwnerFilter::AllBut(keys) } else { OwnerFilter::Only(keys) };
    let runs = list(&mut rest)?.iter().copied().map(u128::from_le_bytes).map(|it| (it as u64, (it >> 64) as usize));
    let runs = runs.collect();
    let changes = list::<ENTRY_BYTES>(&mut rest)?.iter().map(Entry::from_bytes).collect();
    Some((AccountIndex { by, keys }, runs, changes))
}

fn checksum_of(body: &[u8]) -> [u8; 4] {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(body);
    checksum.finalize().to_le_bytes()
}

fn list<'a, const N: usize>(rest: &mut &'a [u8]) -> Option<&'a [[u8; N]]> {
    let (count, after) = rest.split_first_chunk()?;
    let (items, after) = after.split_at_checked(usize::try_from(u64::from_le_bytes(*count)).ok()?.checked_mul(N)?)?;
    *rest = after;
    Some(items.as_chunks().0)
}

const MAGIC: &[u8; 8] = b"TDMSIDX1";
