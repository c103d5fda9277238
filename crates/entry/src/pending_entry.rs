//! Serializes a leader's entries directly from its executed transactions, without cloning them.

use {
    crate::{chain::hash_signatures, codec::ENTRY_BYTES_MIN, poh::PohEntry},
    solana_message::{MESSAGE_VERSION_PREFIX, SanitizedMessage, v1::V1_PREFIX},
    solana_transaction::sanitized::SanitizedTransaction,
    tandem_types::Hash,
};

/// The serialized transactions of an entry that is not yet recorded in PoH.
pub struct PendingEntry {
    /// The serialized entry. Its header of `ENTRY_BYTES_MIN` bytes is zero until `Self::place` writes the PoH hash.
    bytes: Vec<u8>,
    count: u64,
    mixin: Hash,
}

impl PendingEntry {
    /// Serializes the transactions as one entry. Without transactions the entry is a tick.
    pub fn of<'a>(transactions: impl Iterator<Item = &'a SanitizedTransaction> + Clone) -> Self {
        let (mut bytes, mut count) = (vec![0; ENTRY_BYTES_MIN], 0);
        for transaction in transactions.clone() {
            write(transaction, &mut bytes).expect("invariant: it was written out when its signatures were checked");
            count += 1;
        }
        Self { bytes, count, mixin: hash_signatures(transactions.flat_map(SanitizedTransaction::signatures)) }
    }

    /// Returns the hash to mix into PoH, or `None` if the entry has no transactions.
    pub fn mixin(&self) -> Option<Hash> {
        (self.count > 0).then_some(self.mixin)
    }

    /// Writes the hash count and PoH hash from `at` into the entry's header, and returns the serialized entry.
    pub fn place(mut self, at: PohEntry) -> Vec<u8> {
        let head = [&at.num_hashes.to_le_bytes(), at.hash.as_ref(), &self.count.to_le_bytes()].concat();
        self.bytes[..ENTRY_BYTES_MIN].copy_from_slice(&head);
        self.bytes
    }
}

/// Joins serialized entries into a block component, in the format of `encode_entries`.
pub fn component_of(entries: &[Vec<u8>]) -> Vec<u8> {
    let count = (entries.len() as u64).to_le_bytes();
    std::iter::once(&count[..]).chain(entries.iter().map(Vec::as_slice)).collect::<Vec<_>>().concat()
}

fn write(transaction: &SanitizedTransaction, bytes: &mut Vec<u8>) -> wincode::WriteResult<()> {
    let signatures = transaction.signatures();
    let sign = |bytes: &mut Vec<u8>| signatures.iter().for_each(|each| bytes.extend_from_slice(each.as_ref()));
    let count = solana_short_vec::ShortU16(signatures.len() as u16);
    match transaction.message() {
        SanitizedMessage::Legacy(legacy) => {
            wincode::serialize_into(&mut *bytes, &count)?;
            sign(bytes);
            wincode::serialize_into(bytes, legacy.message.as_ref())
        }
        SanitizedMessage::V0(v0) => {
            wincode::serialize_into(&mut *bytes, &count)?;
            sign(bytes);
            bytes.push(MESSAGE_VERSION_PREFIX);
            wincode::serialize_into(bytes, v0.message.as_ref())
        }
        SanitizedMessage::V1(v1) => {
            bytes.push(V1_PREFIX);
            wincode::serialize_into(&mut *bytes, v1.message.as_ref())?;
            sign(bytes);
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Entry, encode_entries, hash_transactions,
            testing::{transfer, v0_transfer, v1_transfer},
        },
        solana_message::{SimpleAddressLoader, VersionedMessage, v0::LoadedAddresses},
        std::collections::HashSet,
        tandem_types::{Pubkey, Signature, VersionedTransaction},
    };

    fn signed_twice(mut transaction: VersionedTransaction) -> VersionedTransaction {
        match &mut transaction.message {
            VersionedMessage::Legacy(message) => message.header.num_required_signatures = 2,
            VersionedMessage::V0(message) => message.header.num_required_signatures = 2,
            VersionedMessage::V1(message) => message.header.num_required_signatures = 2,
        }
        transaction.signatures.push(Signature::from([9; 64]));
        transaction
    }

    #[test]
    fn the_bytes_are_those_of_the_entry_for_every_version() {
        let once = [transfer(1), v0_transfer(2), v1_transfer(3)];
        let sent = [once.clone(), once.map(signed_twice)].concat();
        let executed = sent.iter().map(|sent| {
            let loaded = LoadedAddresses { writable: vec![Pubkey::from([1; 32])], readonly: Vec::new() };
            let loader = SimpleAddressLoader::Enabled(loaded);
            SanitizedTransaction::try_create(sent.clone(), Hash::default(), None, loader, &HashSet::default()).unwrap()
        });
        let executed: Vec<_> = executed.collect();
        let (full, tick) = (PendingEntry::of(executed.iter()), PendingEntry::of(std::iter::empty()));
        assert_eq!((full.mixin(), tick.mixin()), (Some(hash_transactions(&sent)), None));
        let entries = [Entry::after(&Hash::default(), 3, sent), Entry::after(&Hash::default(), 5, Vec::new())];
        let at = |entry: &Entry| PohEntry { num_hashes: entry.num_hashes, hash: entry.hash };
        let written = [full.place(at(&entries[0])), tick.place(at(&entries[1]))];
        assert_eq!(component_of(&written), encode_entries(&entries).unwrap());
        assert_eq!(component_of(&[]), encode_entries(&[]).unwrap());
    }
}
