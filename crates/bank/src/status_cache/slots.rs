//! Stores and indexes the status cache's entries by slot. A minute of full blocks has millions, so each key is stored
//! once, and a successful transaction takes about 160 bytes and no allocation of its own.

use {
    super::{StatusEntry, StatusKeys},
    ahash::RandomState,
    hashbrown::HashTable,
    solana_signature::Signature,
    solana_transaction_error::{TransactionError, TransactionResult},
    std::{collections::BTreeMap, num::NonZero, sync::Arc},
    tandem_types::{Hash, Slot},
};

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// The transaction results of each slot. A rooted slot's never change, so the snapshot writer can share them.
    by_slot: BTreeMap<Slot, Arc<SlotStatuses>>,
    messages: Index,
    signatures: Index,
}

/// The transactions of one slot, in commit order.
#[derive(Clone, Debug, Default)]
pub(super) struct SlotStatuses {
    rows: Vec<Row>,
    blockhashes: Vec<Hash>,
    errors: Vec<TransactionError>,
}

#[derive(Clone, Debug)]
struct Row {
    message: Option<Hash>,
    signature: Signature,
    /// An index into the slot's `blockhashes`.
    blockhash: u32,
    /// An index into the slot's `errors`, counted from 1, or `None` after success.
    error: Option<NonZero<u32>>,
}

/// An index of status entries by signature or message hash. Its hasher is random, so nobody can craft collisions.
#[derive(Debug, Default)]
struct Index {
    hasher: RandomState,
    places: HashTable<RowRef>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct RowRef {
    slot: Slot,
    row: u32,
    /// The low 32 bits of the key's hash, which let the hash table grow without reading the status entries.
    tag: u32,
}

impl Slots {
    pub(super) fn insert(&mut self, slot: Slot, processed: StatusKeys, result: TransactionResult<()>) {
        let row = Arc::make_mut(self.by_slot.entry(slot).or_default()).push(processed, result);
        processed.message.iter().for_each(|message| self.messages.insert(message.as_ref(), slot, row));
        self.signatures.insert(processed.signature.as_ref(), slot, row);
    }

    pub(super) fn with_message(&self, message: &Hash) -> impl Iterator<Item = Slot> {
        let has_it = |place: &RowRef| self.at(place).1.message == Some(*message);
        self.messages.find(message.as_ref()).filter(has_it).map(|place| place.slot)
    }

    /// Returns the slots, on any fork, that processed this signature, each with the result.
    pub(super) fn with_signature(&self, signature: &Signature) -> impl Iterator<Item = (Slot, TransactionResult<()>)> {
        self.signatures.find(signature.as_ref()).filter_map(|place| {
            let (of_slot, row) = self.at(&place);
            (row.signature == *signature).then(|| (place.slot, of_slot.result(row)))
        })
    }

    pub(super) fn of(&self, slot: Slot) -> Option<&Arc<SlotStatuses>> {
        self.by_slot.get(&slot)
    }

    /// Frees the spare capacity of a slot that will get no more entries.
    pub(super) fn close(&mut self, slot: Slot) {
        if let Some(of_slot) = self.by_slot.get_mut(&slot).and_then(Arc::get_mut) {
            of_slot.rows.shrink_to_fit();
        }
    }

    pub(super) fn purge(&mut self, slot: Slot) {
        let Some(of_slot) = self.by_slot.remove(&slot) else { return };
        for (row, Row { message, signature, .. }) in (0..).zip(&of_slot.rows) {
            message.iter().for_each(|message| self.messages.remove(message.as_ref(), slot, row));
            self.signatures.remove(signature.as_ref(), slot, row);
        }
    }

    pub(super) fn purge_up_to(&mut self, last: Slot) {
        while let Some(slot) = self.by_slot.keys().next().copied().filter(|slot| *slot <= last) {
            self.purge(slot);
        }
    }

    fn at(&self, place: &RowRef) -> (&SlotStatuses, &Row) {
        let of_slot = self.by_slot.get(&place.slot).expect("invariant: a slot's places go with it");
        (of_slot, &of_slot.rows[place.row as usize])
    }
}

impl SlotStatuses {
    pub(super) fn ended(&self) -> impl Iterator<Item = StatusEntry> {
        self.rows.iter().map(|row| {
            let blockhash = self.blockhashes[row.blockhash as usize];
            (StatusKeys { message: row.message, blockhash, signature: row.signature }, self.result(row))
        })
    }

    /// Appends a transaction and returns its row number.
    fn push(&mut self, StatusKeys { message, blockhash, signature }: StatusKeys, result: TransactionResult<()>) -> u32 {
        let mut last = self.blockhashes.iter().enumerate().rev().take(BLOCKHASHES_COMPARED);
        let blockhash = last.find(|(_, known)| **known == blockhash).map(|(at, _)| at).unwrap_or_else(|| {
            self.blockhashes.push(blockhash);
            self.blockhashes.len() - 1
        });
        let error = result.err().and_then(|error| {
            self.errors.push(error);
            NonZero::new(number(self.errors.len()))
        });
        self.rows.push(Row { message, signature, blockhash: number(blockhash), error });
        number(self.rows.len() - 1)
    }

    fn result(&self, row: &Row) -> TransactionResult<()> {
        row.error.map_or(Ok(()), |error| Err(self.errors[error.get() as usize - 1].clone()))
    }
}

impl Index {
    fn insert(&mut self, key: &[u8], slot: Slot, row: u32) {
        let tag = self.tag(key);
        self.places.insert_unique(spread(tag), RowRef { slot, row, tag }, |place| spread(place.tag));
    }

    fn remove(&mut self, key: &[u8], slot: Slot, row: u32) {
        let tag = self.tag(key);
        let entry = self.places.find_entry(spread(tag), |place| *place == RowRef { slot, row, tag });
        entry.expect("invariant: every row has its place").remove();
    }

    /// Returns the status entries that may have `key`. Rarely, one belongs to another key with the same 32-bit hash.
    fn find(&self, key: &[u8]) -> impl Iterator<Item = RowRef> {
        let tag = self.tag(key);
        self.places.iter_hash(spread(tag)).copied().filter(move |place| place.tag == tag)
    }

    fn tag(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }
}

/// Repeats a 32-bit hash in both halves of a `u64`, because the hash table uses the lowest and the highest bits.
fn spread(tag: u32) -> u64 {
    u64::from(tag) << 32 | u64::from(tag)
}

fn number(count: usize) -> u32 {
    count.try_into().expect("invariant: a block has room for far fewer transactions")
}

/// How many of a slot's last stored blockhashes a new status entry searches, to avoid storing its own blockhash twice.
const BLOCKHASHES_COMPARED: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    fn ended(number: u32) -> StatusEntry {
        let mut key = [0; 64];
        key[..4].copy_from_slice(&number.to_le_bytes());
        let message = Hash::new_from_array(*key.first_chunk().unwrap());
        let processed = StatusKeys {
            message: (!number.is_multiple_of(7)).then_some(message),
            blockhash: Hash::new_from_array([(number / 3 % 40) as u8; 32]),
            signature: key.into(),
        };
        let error = TransactionError::DuplicateInstruction(number as u8);
        (processed, if number.is_multiple_of(5) { Err(error) } else { Ok(()) })
    }

    fn slots(numbers: std::ops::Range<u32>) -> Slots {
        let mut slots = Slots::default();
        for (number, (processed, result)) in numbers.map(|number| (number, ended(number))) {
            slots.insert(u64::from(number % 2), processed, result);
        }
        slots
    }

    #[test]
    fn all_comes_back_as_it_went_in_and_nothing_stays_of_a_purged_slot() {
        let mut slots = slots(0..1_000);
        let odd: Vec<StatusEntry> = (1..1_000).step_by(2).map(ended).collect();
        slots.purge_up_to(0);
        assert_eq!(slots.of(1).unwrap().ended().collect::<Vec<_>>(), odd);
        for (processed, result) in odd {
            assert_eq!(slots.with_signature(&processed.signature).collect::<Vec<_>>(), [(1, result)]);
            assert!(processed.message.is_none_or(|message| slots.with_message(&message).eq([1])));
        }
        slots.purge(1);
        assert!(slots.messages.places.is_empty() && slots.signatures.places.is_empty());
    }

    /// The index keeps only a 32-bit hash of each key. About 20 of 300,000 absent keys collide, and must not be found.
    #[test]
    fn an_equal_tag_is_not_an_equal_key() {
        let slots = slots(0..300_000);
        let absent = || (300_000..600_000).map(|number| ended(number).0);
        assert!(absent().any(|absent| slots.signatures.find(absent.signature.as_ref()).next().is_some()));
        assert!(absent().all(|absent| slots.with_signature(&absent.signature).next().is_none()));
        assert!(absent().filter_map(|absent| absent.message).all(|absent| slots.with_message(&absent).count() == 0));
    }
}
