//! The traits through which the SVM, the cost model and the fee calculation read a `PreparedTx`.

use {
    super::{Inner, PreparedTx},
    agave_feature_set::FeatureSet,
    solana_message::{AccountKeys, TransactionSignatureDetails},
    solana_runtime_transaction::transaction_meta::{TransactionConfiguration, TransactionMeta},
    solana_svm_transaction::{
        instruction::SVMInstruction,
        message_address_table_lookup::SVMMessageAddressTableLookup,
        svm_message::{SVMMessage, SVMStaticMessage},
        svm_transaction::SVMStaticTransaction,
    },
    solana_transaction::versioned::TransactionVersion,
    solana_transaction_error::TransactionError,
    tandem_types::{Hash, Pubkey, Signature},
};

/// Implements trait methods by calling the same method of the `SanitizedTransaction` inside.
macro_rules! delegate {
    ($(fn $name:ident(&self $(, $argument:ident: $type:ty)?) -> $output:ty;)*) => {
        $(
            #[inline]
            fn $name(&self $(, $argument: $type)?) -> $output {
                (**self).$name($($argument)?)
            }
        )*
    };
}

impl TransactionMeta for PreparedTx {
    delegate! {
        fn message_hash(&self) -> &Hash;
        fn is_simple_vote_transaction(&self) -> bool;
    }

    #[inline]
    fn signature_details(&self) -> &TransactionSignatureDetails {
        match &self.0 {
            Inner::Engine(tx) => tx.signature_details(),
            Inner::Wide(wide) => &wide.signature_details,
        }
    }

    #[inline]
    fn transaction_configuration(&self, features: &FeatureSet) -> Result<TransactionConfiguration, TransactionError> {
        match &self.0 {
            Inner::Engine(tx) => tx.transaction_configuration(features),
            // Version 1 has its limits in fixed fields, so there is nothing to parse or to cache.
            Inner::Wide(_) => TransactionConfiguration::try_from_sanitized_message(self.message(), features),
        }
    }

    #[inline]
    fn instruction_data_len(&self) -> u16 {
        match &self.0 {
            Inner::Engine(tx) => tx.instruction_data_len(),
            Inner::Wide(wide) => wide.instruction_data_len,
        }
    }
}

impl SVMStaticMessage for PreparedTx {
    delegate! {
        fn version(&self) -> TransactionVersion;
        fn num_transaction_signatures(&self) -> u64;
        fn num_write_locks(&self) -> u64;
        fn num_readonly_signed_static_accounts(&self) -> u8;
        fn num_readonly_unsigned_static_accounts(&self) -> u8;
        fn recent_blockhash(&self) -> &Hash;
        fn num_instructions(&self) -> usize;
        fn instructions_iter(&self) -> impl Iterator<Item = SVMInstruction<'_>>;
        fn program_instructions_iter(&self) -> impl Iterator<Item = (&Pubkey, SVMInstruction<'_>)> + Clone;
        fn static_account_keys(&self) -> &[Pubkey];
        fn fee_payer(&self) -> &Pubkey;
        fn num_lookup_tables(&self) -> usize;
        fn message_address_table_lookups(&self) -> impl Iterator<Item = SVMMessageAddressTableLookup<'_>>;
        fn is_signer(&self, index: usize) -> bool;
        fn is_invoked(&self, index: usize) -> bool;
    }

    // The trait's default methods would count the precompile signatures again at each call.

    fn num_ed25519_signatures(&self) -> u64 {
        self.signature_details().num_ed25519_instruction_signatures()
    }

    fn num_secp256k1_signatures(&self) -> u64 {
        self.signature_details().num_secp256k1_instruction_signatures()
    }

    fn num_secp256r1_signatures(&self) -> u64 {
        self.signature_details().num_secp256r1_instruction_signatures()
    }
}

impl SVMMessage for PreparedTx {
    delegate! {
        fn account_keys(&self) -> AccountKeys<'_>;
        fn is_writable(&self, index: usize) -> bool;
    }
}

impl SVMStaticTransaction for PreparedTx {
    delegate! {
        fn signature(&self) -> &Signature;
        fn signatures(&self) -> &[Signature];
    }
}
