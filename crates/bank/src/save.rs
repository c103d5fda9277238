//! Stores the root bank's fields as named values (notes) in the accounts store, in the same batch as its accounts. A
//! restart can then continue from the stored root without a snapshot archive.
//!
//! ```text
//! "bank"               fields, blockhashes, lattice hash, the epochs and slots below     every root
//! "epoch 7"            the epoch stakes of epoch 7                                       once
//! "statuses 1234"      the status cache entries of slot 1234                             once, kept for 300 roots
//! "statuses before"    the status cache of the snapshot that the node started from       once
//! ```
//! `deletions.rs` adds notes for deleted accounts.

use {
    crate::{
        Bank, BlockhashQueue, Forks, RestoreError, RestoredBank, RestoredEpochStakes, RestoredStakes, SnapshotStatuses,
        bank::EpochEntry, deletions::Deletions, forks::SavedNotes, status_cache::StatusEntry,
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    solana_account::AccountSharedData,
    solana_fee_calculator::FeeRateGovernor,
    solana_hard_forks::HardForks,
    solana_inflation::Inflation,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Arc, atomic::Ordering::Relaxed},
    },
    tandem_accounts::{Accounts, Batch, LtHash, Note, RootedStore, StoreError},
    tandem_genesis::Genesis,
    tandem_types::{BlockId, Epoch, Hash, Pubkey, Slot, UnixTimestamp},
};

/// The root bank's fields as the accounts store keeps them, named as in `Bank`.
#[derive(Serialize, Deserialize)]
pub struct SavedBank {
    form: u32,
    genesis_hash: Hash,
    slot: Slot,
    hash: Hash,
    parent_slot: Slot,
    parent_hash: Hash,
    block_id: Option<Hash>,
    block_height: u64,
    leader: Pubkey,
    hashes_per_tick: Option<u64>,
    transaction_count: u64,
    signature_count: u64,
    capitalization: u64,
    hard_forks: HardForks,
    fees: FeeRateGovernor,
    /// The current fee rate, which `FeeRateGovernor` does not serialize.
    lamports_per_signature: u64,
    inflation: Inflation,
    blockhashes: BlockhashQueue,
    lt_hash: Vec<u8>,
    epochs: Vec<Epoch>,
    /// The rooted slots in the status cache.
    roots: BTreeSet<Slot>,
    unix_timestamp: UnixTimestamp,
}

#[derive(Serialize, Deserialize)]
struct SavedEpoch {
    vote_accounts: Vec<(Pubkey, u64, AccountSharedData)>,
    total_stake: u64,
    authorized_voters: BTreeMap<Pubkey, Pubkey>,
}

impl Forks {
    /// Stores the fields of a bank that was loaded from a snapshot, and so was not rooted by `set_root`.
    pub fn save(&self, bank: &Bank) -> Result<(), StoreError> {
        self.commit_root(bank, &[])
    }

    /// Commits the accounts of the `rooted` slots, which end at `bank`, in one batch with the bank's fields.
    pub(crate) fn commit_root(&self, bank: &Bank, rooted: &[Slot]) -> Result<(), StoreError> {
        let mut saved = self.saved.lock().expect("invariant: no panic while it is held");
        let mut next = saved.clone();
        let mut notes = self.deletion_notes(rooted);
        if self.accounts.rooted().is_durable() {
            notes.extend(self.notes(bank, rooted, &mut next));
        }
        match rooted {
            [] => self.accounts.rooted().commit(&Batch { slot: bank.slot, accounts: &[], notes: &notes })?,
            _ => self.accounts.root(rooted, &notes)?,
        }
        *saved = next;
        Ok(())
    }

    fn notes(&self, bank: &Bank, rooted: &[Slot], saved: &mut SavedNotes) -> Vec<Note> {
        let mut notes = Vec::new();
        let epochs: BTreeSet<Epoch> = bank.epoch_stakes.keys().copied().collect();
        notes.extend(saved.epochs.difference(&epochs).map(|old| (epoch_note(*old), None)));
        for (epoch, entry) in bank.epoch_stakes.iter().filter(|(epoch, _)| !saved.epochs.contains(epoch)) {
            notes.push((epoch_note(*epoch), Some(encode(&SavedEpoch::of(entry)))));
        }
        saved.epochs = epochs;

        let statuses = self.statuses.read().expect("invariant: no panic while the statuses are held");
        let processed = Vec::from_iter(rooted.iter().map(|slot| (*slot, statuses.processed_in(*slot))));
        let ((roots, outdated), before) = (statuses.roots_with(rooted), statuses.before());
        // Every commit of a transaction needs this lock, so nothing is encoded under it.
        drop(statuses);
        notes.extend(processed.into_iter().map(|(slot, list)| (statuses_note(slot), Some(encode(&list())))));
        notes.extend(outdated.into_iter().map(|slot| (statuses_note(slot), None)));
        let has_before = !before.is_empty();
        if has_before != saved.statuses_before {
            notes.push((STATUSES_BEFORE.to_owned(), has_before.then(|| encode(&*before))));
            saved.statuses_before = has_before;
        }
        notes.push((BANK.to_owned(), Some(encode(&SavedBank::of(bank, roots)))));
        notes
    }
}

impl SavedBank {
    fn of(bank: &Bank, roots: BTreeSet<Slot>) -> Self {
        let lattice = bank.lattice.get().expect("invariant: a root is frozen");
        Self {
            form: FORMAT_VERSION,
            genesis_hash: bank.chain.genesis_hash,
            slot: bank.slot,
            hash: bank.hash(),
            parent_slot: bank.parent_slot,
            parent_hash: bank.parent_hash,
            block_id: bank.block_id().map(|id| id.0),
            block_height: bank.block_height,
            leader: bank.leader.identity,
            hashes_per_tick: bank.hashes_per_tick,
            transaction_count: bank.transaction_count(),
            signature_count: bank.signature_count(),
            capitalization: bank.capitalization.load(Relaxed),
            hard_forks: bank.chain.hard_forks.clone(),
            lamports_per_signature: bank.fees.lamports_per_signature,
            fees: bank.fees.clone(),
            inflation: bank.inflation,
            blockhashes: BlockhashQueue::clone(&bank.blockhashes.read().expect("invariant: no panic while held")),
            lt_hash: lattice.to_bytes().to_vec(),
            epochs: bank.epoch_stakes.keys().copied().collect(),
            roots,
            unix_timestamp: bank.clock().unix_timestamp,
        }
    }

    /// Reads the fields of the last root bank from the accounts store, or returns `None` if none was saved.
    pub fn read(store: &dyn RootedStore) -> Result<Option<Self>, RestoreError> {
        // The format version comes first, and decides whether the rest can be read.
        let Some(bytes) = store.note(BANK)? else { return Ok(None) };
        if bytes.first_chunk().map(|form| u32::from_le_bytes(*form)) != Some(FORMAT_VERSION) {
            return Err(RestoreError::Saved(BANK.to_owned()));
        }
        decode(BANK, &bytes).map(Some)
    }

    /// Returns the stored root's slot.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    /// Returns the stored root's lattice hash checksum and capitalization.
    pub fn totals(&self) -> Result<(Hash, u64), RestoreError> {
        self.lattice_and_lamports().map(|(lattice, lamports)| (lattice.checksum(), lamports))
    }

    /// Returns the stored root's accounts lattice hash and capitalization.
    pub fn lattice_and_lamports(&self) -> Result<(LtHash, u64), RestoreError> {
        let lt_hash = self.lt_hash.as_slice().try_into().map_err(|_| RestoreError::Saved(BANK.to_owned()))?;
        Ok((LtHash::from_bytes(lt_hash), self.capitalization))
    }

    /// Removes this root bank's metadata from the accounts store, so that a later snapshot's bank can be saved there.
    pub fn remove_from(&self, store: &dyn RootedStore) -> Result<(), StoreError> {
        let names = [BANK, STATUSES_BEFORE].map(str::to_owned).into_iter();
        let names = names.chain(self.epochs.iter().copied().map(epoch_note));
        let names = names.chain(self.roots.iter().copied().map(statuses_note));
        let notes: Vec<Note> = names.chain(Deletions::note_names(store, self.slot)?).map(|name| (name, None)).collect();
        store.commit(&Batch { slot: self.slot, accounts: &[], notes: &notes })
    }

    /// Returns the time in the stored root's clock sysvar.
    pub fn unix_timestamp(&self) -> UnixTimestamp {
        self.unix_timestamp
    }
}

impl SavedEpoch {
    fn of(entry: &EpochEntry) -> Self {
        let stakes = &entry.stakes;
        Self {
            vote_accounts: stakes
                .vote_accounts()
                .iter()
                .map(|(key, stake, account)| (*key, stake, account.account().clone()))
                .collect(),
            total_stake: stakes.total_stake(),
            authorized_voters: BTreeMap::clone(stakes.authorized_voters()),
        }
    }
}

impl Bank {
    /// Restores the root bank that the node saved before it stopped, and verifies its bank hash. The accounts are not
    /// hashed again, because they were verified when they were stored and each has a checksum.
    pub fn resume(genesis: &Genesis, saved: SavedBank, accounts: Accounts) -> Result<Arc<Bank>, RestoreError> {
        if saved.genesis_hash != genesis.hash {
            return Err(RestoreError::OtherCluster { what: "genesis hash" });
        }
        let store = accounts.rooted();
        let deletions = Deletions::read(store)?;
        let note = |name: &str| store.note(name)?.ok_or_else(|| RestoreError::Saved(name.to_owned()));
        let mut epoch_stakes = BTreeMap::new();
        for epoch in &saved.epochs {
            let name = epoch_note(*epoch);
            let SavedEpoch { vote_accounts, total_stake, authorized_voters } = decode(&name, &note(&name)?)?;
            epoch_stakes.insert(*epoch, RestoredEpochStakes { vote_accounts, total_stake, authorized_voters });
        }
        let mut statuses: SnapshotStatuses =
            store.note(STATUSES_BEFORE)?.map_or(Ok(Default::default()), |bytes| decode(STATUSES_BEFORE, &bytes))?;
        let has_before = !statuses.is_empty();
        let mut processed: Vec<(Slot, Vec<StatusEntry>)> = Vec::new();
        for slot in &saved.roots {
            let name = statuses_note(*slot);
            if let Some(bytes) = store.note(&name)? {
                processed.push((*slot, decode(&name, &bytes)?));
            }
        }
        statuses.keep_roots(saved.roots);

        let ticks = saved.slot.saturating_add(1).saturating_mul(genesis.config.ticks_per_slot);
        let lt_hash = saved.lt_hash.as_slice().try_into().map_err(|_| RestoreError::Saved(BANK.to_owned()))?;
        let restored = RestoredBank {
            slot: saved.slot,
            hash: saved.hash,
            parent_slot: saved.parent_slot,
            parent_hash: saved.parent_hash,
            block_id: saved.block_id.map(BlockId),
            block_height: saved.block_height,
            leader: saved.leader,
            tick_height: ticks,
            max_tick_height: ticks,
            hashes_per_tick: saved.hashes_per_tick,
            ticks_per_slot: genesis.config.ticks_per_slot,
            transaction_count: saved.transaction_count,
            signature_count: saved.signature_count,
            capitalization: saved.capitalization,
            genesis_creation_time: genesis.config.creation_time,
            hard_forks: saved.hard_forks,
            fees: FeeRateGovernor { lamports_per_signature: saved.lamports_per_signature, ..saved.fees },
            epoch_schedule: genesis.config.epoch_schedule.clone(),
            inflation: saved.inflation,
            blockhashes: saved.blockhashes,
            stakes: RestoredStakes::default(),
            epoch_stakes,
            lt_hash: LtHash::from_bytes(lt_hash),
            statuses,
        };
        let bank = Self::assemble(genesis, restored, accounts, |_, _| Ok(()))?;
        {
            let mut statuses = bank.forks.statuses.write().expect("invariant: the forks are new");
            for (slot, processed) in processed {
                processed.into_iter().for_each(|(processed, result)| statuses.insert(slot, processed, result));
            }
        }
        *bank.forks.saved.lock().expect("invariant: the forks are new") =
            SavedNotes { epochs: saved.epochs.into_iter().collect(), statuses_before: has_before };
        *bank.forks.deletions.lock().expect("invariant: the forks are new") = deletions;
        Ok(bank)
    }
}

fn epoch_note(epoch: Epoch) -> String {
    format!("epoch {epoch}")
}

fn statuses_note(slot: Slot) -> String {
    format!("statuses {slot}")
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serialize(value).expect("invariant: nothing in it can fail to serialize")
}

fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, RestoreError> {
    bincode::deserialize(bytes).map_err(|_| RestoreError::Saved(name.to_owned()))
}

const BANK: &str = "bank";
const STATUSES_BEFORE: &str = "statuses before";
/// The format version of the stored bank metadata. Raise it whenever a layout changes.
const FORMAT_VERSION: u32 = 1;

#[cfg(test)]
pub(crate) mod tests;
