//! Sanitizes a transaction and resolves its lookup tables, so that the runtime can execute it.

use {
    crate::{Bank, PreparedTx},
    agave_reserved_account_keys::ReservedAccountKeys,
    solana_account::ReadableAccount,
    solana_address_lookup_table_interface::{error::AddressLookupError, program, state::AddressLookupTable},
    solana_message::{
        AddressLoader, VersionedMessage,
        v0::{LoadedAddresses, MessageAddressTableLookup},
    },
    solana_slot_hashes::SlotHashes,
    solana_transaction_error::{AddressLoaderError, TransactionError},
    std::sync::Arc,
    tandem_entry::{check_transaction, verify_signatures},
    tandem_types::{Hash, VersionedTransaction},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyMode {
    /// The signatures must be verified now.
    Signatures,
    /// The signatures are already verified, or a simulation skips them.
    Done,
}

/// A token that tells whether two banks sanitize transactions by the same rules. It points to a bank's reserved account
/// keys, which are reallocated at every feature change, so equal pointers mean equal rules.
#[derive(Clone)]
pub struct PrepareToken(Arc<ReservedAccountKeys>);

impl Bank {
    /// Sanitizes, verifies and resolves a transaction (bank.rs: `verify_transaction_with_serialized_message`).
    pub fn prepare(&self, tx: VersionedTransaction, verify: VerifyMode) -> Result<PreparedTx, TransactionError> {
        check_transaction(&tx)?;
        let hash = match verify {
            VerifyMode::Signatures => verify_signatures(&tx)?,
            VerifyMode::Done => VersionedMessage::hash_raw_message(&tx.message.serialize()),
        };
        self.resolve(tx, hash)
    }

    /// Works like `prepare` for a transaction that `tandem_entry::verify_transactions` has already checked and hashed.
    pub fn prepare_hashed(&self, tx: VersionedTransaction, hash: Hash) -> Result<PreparedTx, TransactionError> {
        self.resolve(tx, hash)
    }

    /// Returns a token that lets `prepare_again` on another bank tell whether a transaction can be reused.
    pub fn prepared_by(&self) -> PrepareToken {
        PrepareToken(self.reserved.clone())
    }

    /// Resolves another bank's transaction again, if it uses lookup tables or the features may have changed.
    pub fn prepare_again(&self, tx: PreparedTx, by: &PrepareToken) -> Result<PreparedTx, TransactionError> {
        if Arc::ptr_eq(&by.0, &self.reserved) && tx.message().message_address_table_lookups().is_empty() {
            return Ok(tx);
        }
        self.resolve(tx.to_versioned_transaction(), *tx.message_hash())
    }

    pub(crate) fn resolve(&self, tx: VersionedTransaction, hash: Hash) -> Result<PreparedTx, TransactionError> {
        PreparedTx::try_create(tx, hash, LookupTables(self), &self.reserved.active, &self.features)
    }
}

/// The lookup tables as this bank sees them (bank/address_lookup_table.rs).
#[derive(Clone, Copy)]
struct LookupTables<'a>(&'a Bank);

impl AddressLoader for LookupTables<'_> {
    fn load_addresses(self, lookups: &[MessageAddressTableLookup]) -> Result<LoadedAddresses, AddressLoaderError> {
        let slot_hashes = self
            .0
            .processor
            .sysvar_cache()
            .get_slot_hashes()
            .map_err(|_| AddressLoaderError::SlotHashesSysvarNotFound)?;
        let mut loaded = LoadedAddresses::default();
        for lookup in lookups {
            self.load_one(lookup, &slot_hashes, &mut loaded).map_err(loader_error)?;
        }
        Ok(loaded)
    }
}

impl LookupTables<'_> {
    fn load_one(
        self,
        lookup: &MessageAddressTableLookup,
        slot_hashes: &SlotHashes,
        loaded: &mut LoadedAddresses,
    ) -> Result<(), AddressLookupError> {
        let (account, _) = self.0.load(&lookup.account_key).ok_or(AddressLookupError::LookupTableAccountNotFound)?;
        if !program::check_id(account.owner()) {
            return Err(AddressLookupError::InvalidAccountOwner);
        }
        let table =
            AddressLookupTable::deserialize(account.data()).map_err(|_| AddressLookupError::InvalidAccountData)?;
        let slot = self.0.slot;
        loaded.writable.extend(table.lookup(slot, &lookup.writable_indexes, slot_hashes)?);
        loaded.readonly.extend(table.lookup(slot, &lookup.readonly_indexes, slot_hashes)?);
        Ok(())
    }
}

fn loader_error(error: AddressLookupError) -> AddressLoaderError {
    match error {
        AddressLookupError::LookupTableAccountNotFound => AddressLoaderError::LookupTableAccountNotFound,
        AddressLookupError::InvalidAccountOwner => AddressLoaderError::InvalidAccountOwner,
        AddressLookupError::InvalidAccountData => AddressLoaderError::InvalidAccountData,
        AddressLookupError::InvalidLookupIndex => AddressLoaderError::InvalidLookupIndex,
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::tests::{SOL, World, new_key, transfer, world},
        solana_account::AccountSharedData,
        solana_message::{MessageHeader, v0},
        solana_signer::Signer,
    };

    #[test]
    fn what_waits_for_a_block_is_looked_up_again_on_its_fork() {
        let World { start, payers, .. } = world();
        let (with, without, key) = (Bank::child(&start, 1), Bank::child(&start, 2), new_key(70));
        let table = AddressLookupTable { meta: Default::default(), addresses: vec![new_key(71)].into() };
        let mut account = AccountSharedData::new(SOL, 0, &program::id());
        account.set_data_from_slice(&table.serialize_for_tests().unwrap());
        with.store(&[(key, account)]);
        let message = VersionedMessage::V0(v0::Message {
            header: MessageHeader { num_required_signatures: 1, ..MessageHeader::default() },
            account_keys: vec![payers[0].pubkey()],
            address_table_lookups: vec![MessageAddressTableLookup {
                account_key: key,
                writable_indexes: vec![0],
                readonly_indexes: Vec::new(),
            }],
            ..v0::Message::default()
        });
        let tx =
            with.prepare(VersionedTransaction::try_new(message, &[&payers[0]]).unwrap(), VerifyMode::Done).unwrap();
        assert_eq!(
            without.prepare_again(tx, &with.prepared_by()).err(),
            Some(TransactionError::AddressLookupTableNotFound)
        );
    }

    #[test]
    fn what_waits_for_a_block_does_not_write_an_account_that_is_reserved_by_then() {
        let World { start, payers, .. } = world();
        let (mut before, key) = (ReservedAccountKeys::default(), solana_sdk_ids::secp256r1_program::id());
        before.active.remove(&key);
        let sent = transfer(&start, &payers[0], key, SOL);
        let hash = sent.message.hash();
        let tx = PreparedTx::try_create(sent, hash, LookupTables(&start), &before.active, &start.features).unwrap();
        assert!(tx.message().is_writable(1));
        assert!(!start.prepare_again(tx, &PrepareToken(Arc::new(before))).unwrap().message().is_writable(1));
    }
}
