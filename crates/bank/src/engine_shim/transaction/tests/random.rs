//! Compares `PreparedTx` with agave's `RuntimeTransaction` on random valid and invalid transactions.

use {
    super::super::{Inner, PreparedTx, WideTx},
    crate::tests::new_key,
    agave_feature_set::FeatureSet,
    agave_reserved_account_keys::ReservedAccountKeys,
    sha2::{Digest, Sha256},
    solana_message::{
        MessageHeader, SimpleAddressLoader, VersionedMessage, compiled_instruction::CompiledInstruction, legacy, v0, v1,
    },
    solana_runtime_transaction::{runtime_transaction::RuntimeTransaction, transaction_meta::TransactionMeta},
    solana_sdk_ids::{
        bpf_loader_upgradeable, compute_budget, ed25519_program, secp256k1_program, secp256r1_program, system_program,
        sysvar, vote,
    },
    solana_svm_transaction::svm_transaction::SVMTransaction,
    solana_transaction::sanitized::MessageHash,
    solana_transaction_error::TransactionError,
    std::{collections::BTreeMap, fmt::Debug},
    tandem_epoch::gate_ids::V1_ACCOUNT_LIMIT_96,
    tandem_types::{Hash, Pubkey, Signature, VersionedTransaction},
};

#[test]
fn up_to_64_accounts_our_type_and_the_engines_agree_in_every_accessor_and_error() {
    let (reserved, features) = (ReservedAccountKeys::new_all_activated().active, features());
    let mut results = BTreeMap::new();
    for seed in 0..4_000 {
        let mut random = Random(seed << 32);
        let version = random.pick(&[Version::Legacy, Version::V0, Version::V1, Version::V1]);
        let accounts = if version == Version::V1 { 2 + random.below(63) } else { 2 + random.below(20) };
        let tx = random.transaction(version, accounts);
        let tables = || {
            SimpleAddressLoader::Enabled(v0::LoadedAddresses { writable: vec![new_key(1)], readonly: vec![new_key(2)] })
        };
        let engines = RuntimeTransaction::try_create(tx.clone(), MessageHash::from(HASH), None, tables(), &reserved);
        let expected = engines.map(|tx| accessors(&tx, &features));
        let ours = PreparedTx::try_create(tx.clone(), HASH, tables(), &reserved, &features);
        assert_eq!(ours.map(|tx| accessors(&tx, &features)), expected, "seed {seed}");
        if version == Version::V1 {
            let wide = WideTx::try_create(tx, HASH, &reserved, &features).map(|wide| PreparedTx(Inner::Wide(wide)));
            assert_eq!(wide.map(|tx| accessors(&tx, &features)), expected, "seed {seed}");
        }
        *results.entry((version, format!("{:?}", expected.err()))).or_insert(0) += 1;
    }
    for version in [Version::Legacy, Version::V0, Version::V1] {
        for result in ["None", "Some(SanitizeFailure)", "Some(AccountLoadedTwice)"] {
            assert!(results.get(&(version, result.to_owned())) > Some(&10), "{results:?}");
        }
    }
}

#[test]
fn the_other_limits_of_version_1_hold_at_96_accounts() {
    let refused = Some(TransactionError::SanitizeFailure);
    let error_with = |change: &dyn Fn(&mut v1::Message)| {
        let mut message = v1::Message {
            header: MessageHeader { num_required_signatures: 1, ..MessageHeader::default() },
            config: v1::TransactionConfig::empty(),
            lifetime_specifier: HASH,
            account_keys: (1..=96).map(new_key).collect(),
            instructions: vec![CompiledInstruction { program_id_index: 95, accounts: Vec::new(), data: Vec::new() }],
        };
        change(&mut message);
        let signatures = vec![Signature::default(); usize::from(message.header.num_required_signatures)];
        let tx = VersionedTransaction { signatures, message: VersionedMessage::V1(message) };
        PreparedTx::try_create(tx, HASH, SimpleAddressLoader::Disabled, &Default::default(), &features()).err()
    };
    for (over, expected) in [(0, None), (1, refused)] {
        assert_eq!(error_with(&|message| message.header.num_required_signatures = 12 + over as u8), expected);
        assert_eq!(error_with(&|message| message.instructions[0].accounts = vec![0; 255 + over]), expected);
        assert_eq!(error_with(&|message| message.instructions[0].program_id_index = 95 + over as u8), expected);
        assert_eq!(error_with(&|message| message.config.heap_size = Some((256 + over as u32) << 10)), expected);
        assert_eq!(error_with(&|message| message.config.heap_size = Some((32 - over as u32) << 10)), expected);
        assert_eq!(error_with(&|message| message.config.heap_size = Some((64 << 10) + over as u32)), expected);
        let repeat =
            |message: &mut v1::Message| message.instructions = vec![message.instructions[0].clone(); 64 + over];
        assert_eq!(error_with(&repeat), expected);
        // The version byte and one signature are not part of the message's size.
        let fill =
            |message: &mut v1::Message| message.instructions[0].data = vec![0; 4_096 - 65 - message.size() + over];
        assert_eq!(error_with(&fill), expected);
    }
    let twice = |message: &mut v1::Message| message.account_keys[94] = message.account_keys[3];
    assert_eq!(error_with(&twice), Some(TransactionError::AccountLoadedTwice));
}

fn features() -> FeatureSet {
    let mut features = FeatureSet::all_enabled();
    features.activate(&V1_ACCOUNT_LIMIT_96, 0);
    features
}

/// Returns the result of each `SVMTransaction` and `TransactionMeta` method for `tx`, as text.
fn accessors(tx: &(impl SVMTransaction + TransactionMeta), features: &FeatureSet) -> Vec<String> {
    let account = |index| {
        let roles = (tx.is_signer(index), tx.is_invoked(index), tx.is_instruction_account(index));
        (tx.is_writable(index), tx.is_requested_writable(index), roles)
    };
    let values: [&dyn Debug; 11] = [
        &(tx.message_hash(), tx.is_simple_vote_transaction(), tx.signature_details(), tx.instruction_data_len()),
        &tx.transaction_configuration(features),
        &(tx.version(), tx.signature(), tx.signatures(), tx.num_transaction_signatures()),
        &(tx.num_ed25519_signatures(), tx.num_secp256k1_signatures(), tx.num_secp256r1_signatures()),
        &(tx.num_write_locks(), tx.num_readonly_signed_static_accounts(), tx.num_readonly_unsigned_static_accounts()),
        &(tx.recent_blockhash(), tx.fee_payer(), tx.get_durable_nonce(true), tx.get_durable_nonce(false)),
        &(tx.num_instructions(), tx.instructions_iter().collect::<Vec<_>>()),
        &(tx.program_instructions_iter().collect::<Vec<_>>(), tx.get_ix_signers(0).collect::<Vec<_>>()),
        &(tx.num_lookup_tables(), tx.message_address_table_lookups().collect::<Vec<_>>()),
        &(tx.static_account_keys(), tx.account_keys()),
        &(0..=tx.account_keys().len()).map(account).collect::<Vec<_>>(),
    ];
    values.iter().map(|value| format!("{value:?}")).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Version {
    Legacy,
    V0,
    V1,
}

struct Random(u64);

impl Random {
    fn transaction(&mut self, version: Version, accounts: usize) -> VersionedTransaction {
        let signers = self.mostly(&[1, 1, 2], &[0, 3, 12, 13]);
        let header = MessageHeader {
            num_required_signatures: signers,
            num_readonly_signed_accounts: self.mostly(&[0], &[1, 2]),
            num_readonly_unsigned_accounts: self.below(accounts) as u8,
        };
        let account_keys = self.keys(accounts);
        let count = self.mostly(&[0, 1, 1, 2, 5], &[64, 65]);
        let instructions = (0..count).map(|_| self.instruction(accounts, count > 5)).collect();
        let recent_blockhash = Hash::new_from_array([self.below(256) as u8; 32]);
        let message = match version {
            Version::Legacy => {
                VersionedMessage::Legacy(legacy::Message { header, account_keys, recent_blockhash, instructions })
            }
            Version::V0 => {
                let lookup = v0::MessageAddressTableLookup {
                    account_key: new_key(3),
                    writable_indexes: vec![0],
                    readonly_indexes: vec![1],
                };
                let address_table_lookups = vec![lookup];
                let message =
                    v0::Message { header, account_keys, recent_blockhash, instructions, address_table_lookups };
                VersionedMessage::V0(message)
            }
            Version::V1 => VersionedMessage::V1(v1::Message::new(
                header,
                self.config(),
                recent_blockhash,
                account_keys,
                instructions,
            )),
        };
        let signatures = (0..signers + self.mostly(&[0], &[1])).map(|n| Signature::from([n; 64])).collect();
        VersionedTransaction { signatures, message }
    }

    /// Returns random account keys for a transaction, mixed with program ids, a sysvar and sometimes a duplicate.
    fn keys(&mut self, count: usize) -> Vec<Pubkey> {
        let mut keys: Vec<Pubkey> = (0..count).map(|n| new_key(10 + n as u8)).collect();
        for special in SPECIAL_KEYS {
            keys[self.below(count)] = special;
        }
        if self.below(10) == 0 {
            keys[self.below(count)] = keys[self.below(count)];
        }
        keys
    }

    fn instruction(&mut self, accounts: usize, is_small: bool) -> CompiledInstruction {
        let program_id_index = 1 + self.below(accounts - 1) as u8;
        if is_small {
            return CompiledInstruction { program_id_index, accounts: Vec::new(), data: vec![1] };
        }
        let end = accounts + self.mostly(&[0], &[3]);
        let accounts = (0..self.mostly(&[0, 1, 4], &[255, 256])).map(|_| self.below(end) as u8).collect();
        // The first byte is a precompile's signature count, a compute budget instruction, or AdvanceNonceAccount.
        let mut data = vec![self.below(6) as u8, 0, 0, 0, 1];
        data.resize(self.mostly(&[0, 5, 9, 100], &[1_000, 2_500, 4_000]), 0);
        CompiledInstruction { program_id_index, accounts, data }
    }

    fn config(&mut self) -> v1::TransactionConfig {
        v1::TransactionConfig {
            priority_fee: self.pick(&[None, Some(0), Some(5_000), Some(u64::MAX)]),
            compute_unit_limit: self.pick(&[None, Some(0), Some(200_000), Some(u32::MAX)]),
            loaded_accounts_data_size_limit: self.pick(&[None, Some(0), Some(1 << 20), Some(u32::MAX)]),
            heap_size: self
                .mostly(&[None, Some(32 << 10), Some(256 << 10)], &[Some(31 << 10), Some(257 << 10), Some(40_000)]),
        }
    }

    /// Picks a random element, from `rare` one time in twelve and otherwise from `usual`.
    fn mostly<T: Copy>(&mut self, usual: &[T], rare: &[T]) -> T {
        if self.below(12) == 0 { self.pick(rare) } else { self.pick(usual) }
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        let hash = Sha256::digest(self.0.to_le_bytes());
        u32::from_le_bytes(*hash.first_chunk().unwrap()) as usize % end
    }
}

const HASH: Hash = Hash::new_from_array([5; 32]);
const SPECIAL_KEYS: [Pubkey; 8] = [
    bpf_loader_upgradeable::ID,
    sysvar::clock::ID,
    compute_budget::ID,
    system_program::ID,
    ed25519_program::ID,
    secp256k1_program::ID,
    secp256r1_program::ID,
    vote::ID,
];
