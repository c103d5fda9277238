//! Implements `loaderv3_programdata_size_floor`, which changes a transaction's loaded accounts data size.
//!
//! If a transaction references a loader v3 program but not its ProgramData account, that account's size counts too.
//! Under this gate it counts as at least the ProgramData header, even if the account is shorter, closed or missing.
//!
//! The linked SVM lacks this minimum, so the bank gives it a padded account. That is safe only if no transaction of the
//! batch references the account, so that no program sees the padding. Otherwise the SVM gets the real account, and the
//! transactions whose size it then undercounts are retried in separate batches.

use {
    crate::{Bank, PreparedTx},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_loader_v3_interface::state::UpgradeableLoaderState,
    solana_precompile_error::PrecompileError,
    solana_sdk_ids::{bpf_loader_upgradeable, system_program},
    solana_svm::transaction_processing_result::{ProcessedTransaction, TransactionProcessingResult},
    solana_svm_callback::{AccountLoadCallback, InvokeContextCallback, TransactionProcessingCallback},
    solana_svm_transaction::svm_message::SVMMessage,
    std::{cell::RefCell, collections::HashSet},
    tandem_types::Pubkey,
};

/// An account loader for one batch that pads short ProgramData accounts to the minimum counted size.
pub(crate) struct PaddingLoader<'a> {
    bank: &'a Bank,
    txs: &'a [PreparedTx],
    named: HashSet<Pubkey>,
    /// The loaded programs whose ProgramData account the batch references, each with that account's address.
    programs: RefCell<Vec<(Pubkey, Pubkey)>>,
}

impl<'a> PaddingLoader<'a> {
    pub(crate) fn new(bank: &'a Bank, txs: &'a [PreparedTx]) -> Self {
        let mut named = HashSet::new();
        txs.iter().for_each(|tx| named.extend(tx.account_keys().iter().copied()));
        Self { bank, txs, named, programs: RefCell::default() }
    }

    /// Returns the indexes of the transactions whose loaded data size the SVM undercounted. That happens if a program's
    /// too short ProgramData account could not be padded, because another transaction of the batch references it.
    pub(crate) fn undercounted(&self, results: &[TransactionProcessingResult]) -> Vec<usize> {
        // The engine does not call this loader for programs that the batch itself deploys.
        let deployed = accounts_after(results).filter_map(|(key, account)| self.program(key, account));
        let mut short: HashSet<(Pubkey, Pubkey)> = self.programs.borrow().iter().copied().chain(deployed).collect();
        short.retain(|(_, data)| self.is_short(data, results));
        let names = |tx: &PreparedTx, key: &Pubkey| tx.account_keys().iter().any(|named| named == key);
        let is_miscounted = |tx| short.iter().any(|(program, data)| names(tx, program) && !names(tx, data));
        (0..self.txs.len()).filter(|index| is_miscounted(&self.txs[*index])).collect()
    }

    fn is_short(&self, data: &Pubkey, results: &[TransactionProcessingResult]) -> bool {
        let before = self.bank.get_account_shared_data(data);
        let mut after = accounts_after(results).filter(|(key, _)| key == data);
        !before.as_ref().is_some_and(is_whole) || after.any(|(_, account)| !is_whole(account))
    }

    /// Returns `key` and its ProgramData address, if it is a loader v3 program and the batch references that address.
    fn program(&self, key: &Pubkey, account: &AccountSharedData) -> Option<(Pubkey, Pubkey)> {
        if !bpf_loader_upgradeable::check_id(account.owner()) {
            return None;
        }
        let Ok(UpgradeableLoaderState::Program { programdata_address }) = bincode::deserialize(account.data()) else {
            return None;
        };
        self.named.contains(&programdata_address).then_some((*key, programdata_address))
    }
}

/// Iterates over the accounts of each executed transaction, in their state after it.
fn accounts_after(results: &[TransactionProcessingResult]) -> impl Iterator<Item = &(Pubkey, AccountSharedData)> {
    let executed = results.iter().filter_map(|result| match result {
        Ok(ProcessedTransaction::Executed(executed)) => Some(&executed.loaded_transaction.accounts),
        Ok(ProcessedTransaction::FeesOnly(_) | ProcessedTransaction::NoOp(_)) | Err(_) => None,
    });
    executed.flatten()
}

impl TransactionProcessingCallback for PaddingLoader<'_> {}

impl AccountLoadCallback for PaddingLoader<'_> {
    fn get_account_shared_data(&self, pubkey: &Pubkey) -> Option<AccountSharedData> {
        let account = self.bank.get_account_shared_data(pubkey);
        self.programs.borrow_mut().extend(account.as_ref().and_then(|account| self.program(pubkey, account)));
        if account.as_ref().is_some_and(is_whole) || self.named.contains(pubkey) {
            return account;
        }
        // The engine loads an unreferenced account only as ProgramData or as a mint, and this is too short for a mint.
        let mut padded = account.unwrap_or_else(|| AccountSharedData::new(1, 0, &system_program::id()));
        padded.resize(FLOOR, 0);
        Some(padded)
    }
}

impl InvokeContextCallback for PaddingLoader<'_> {
    fn get_epoch_stake(&self) -> u64 {
        self.bank.get_epoch_stake()
    }

    fn get_epoch_stake_for_vote_account(&self, vote_address: &Pubkey) -> u64 {
        self.bank.get_epoch_stake_for_vote_account(vote_address)
    }

    fn is_precompile(&self, program_id: &Pubkey) -> bool {
        self.bank.is_precompile(program_id)
    }

    fn process_precompile(
        &self,
        program_id: &Pubkey,
        data: &[u8],
        instruction_datas: Vec<&[u8]>,
    ) -> Result<(), PrecompileError> {
        self.bank.process_precompile(program_id, data, instruction_datas)
    }
}

/// Returns whether the account is at least as long as a ProgramData header. One without lamports counts as closed.
fn is_whole(account: &AccountSharedData) -> bool {
    account.lamports() > 0 && account.data().len() >= FLOOR
}

const FLOOR: usize = UpgradeableLoaderState::size_of_programdata_metadata();

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Mode, TxOutcome, VerifyMode,
            tests::{SOL, World, lamports, transfer, world_with},
        },
        solana_feature_gate_interface::{self as feature, Feature},
        solana_instruction::{AccountMeta, Instruction},
        solana_keypair::Keypair,
        solana_sdk_ids::compute_budget,
        solana_signer::Signer,
        solana_transaction::Transaction,
        solana_transaction_error::TransactionError,
        tandem_epoch::gate_ids::PROGRAM_DATA_FLOOR,
        tandem_types::VersionedTransaction,
    };

    const PROGRAM: Pubkey = Pubkey::new_from_array([201; 32]);
    const TWIN: Pubkey = Pubkey::new_from_array([202; 32]);
    const DATA: Pubkey = Pubkey::new_from_array([203; 32]);
    /// The loaded size of a program account: 36 bytes of data, plus the 64 that every account counts.
    const EACH: u32 = 100;

    fn loader_account(data: Vec<u8>) -> AccountSharedData {
        let mut account = AccountSharedData::new(SOL, 0, &bpf_loader_upgradeable::id());
        account.set_data_from_slice(&data);
        account
    }

    /// Creates a chain with two programs that share one ProgramData account of size `bytes`.
    fn world_of(bytes: Option<usize>, is_active: bool) -> World {
        let state = UpgradeableLoaderState::Program { programdata_address: DATA };
        let program = loader_account(bincode::serialize(&state).unwrap());
        let mut accounts = vec![(PROGRAM, program.clone()), (TWIN, program)];
        accounts.extend(bytes.map(|bytes| (DATA, loader_account(vec![0; bytes]))));
        let gate = feature::create_account(&Feature { activated_at: Some(0) }, 1_000_000);
        accounts.extend(is_active.then_some((PROGRAM_DATA_FLOOR, gate)));
        world_with(accounts)
    }

    /// Returns a transaction that references `keys` and only sets its loaded data size limit.
    fn naming(bank: &Bank, payer: &Keypair, keys: &[Pubkey], bytes_max: u32) -> VersionedTransaction {
        let accounts = keys.iter().map(|key| AccountMeta::new_readonly(*key, false)).collect();
        let data = [&[SET_LOADED_BYTES_MAX][..], &bytes_max.to_le_bytes()].concat();
        let ask = Instruction::new_with_bytes(compute_budget::id(), &data, accounts);
        Transaction::new_signed_with_payer(&[ask], Some(&payer.pubkey()), &[payer], bank.last_blockhash()).into()
    }

    fn loaded(bank: &Bank, payer: &Keypair, keys: &[Pubkey]) -> u32 {
        let tx = naming(bank, payer, keys, 1 << 20);
        bank.execute_entry(vec![tx], VerifyMode::Signatures).unwrap()[0].loaded_accounts_bytes
    }

    /// Returns the bytes that referencing `keys` adds to a transaction's loaded data size.
    fn counted(bytes: Option<usize>, is_active: bool, keys: &[Pubkey]) -> u32 {
        let World { start, payers, .. } = world_of(bytes, is_active);
        let bank = Bank::child(&start, 1);
        loaded(&bank, &payers[0], keys) - loaded(&bank, &payers[1], &[])
    }

    #[test]
    fn program_data_counts_as_much_as_an_account_without_code() {
        for (bytes, before, since) in [
            (None, 0, 109),
            (Some(0), 64, 109),
            (Some(44), 108, 109),
            (Some(45), 109, 109),
            (Some(46), 110, 110),
            (Some(128), 192, 192),
        ] {
            assert_eq!(counted(bytes, false, &[PROGRAM]), EACH + before, "{bytes:?} bytes, before the gate");
            assert_eq!(counted(bytes, true, &[PROGRAM]), EACH + since, "{bytes:?} bytes");
        }
        assert_eq!(counted(None, true, &[PROGRAM, TWIN]), 2 * EACH + 109, "once, however many programs share it");
        assert_eq!(counted(None, true, &[PROGRAM, DATA]), EACH, "named, it counts as any account");
        assert_eq!(counted(Some(17), true, &[PROGRAM, DATA]), EACH + 64 + 17);
    }

    #[test]
    fn the_limit_is_held_against_the_new_sum() {
        let World { start, payers, .. } = world_of(None, true);
        let bank = Bank::child(&start, 1);
        let sum = loaded(&bank, &payers[0], &[PROGRAM]);
        for (payer, bytes_max, status) in
            [(1, sum, Ok(())), (2, sum - 1, Err(TransactionError::MaxLoadedAccountsDataSizeExceeded))]
        {
            let tx = naming(&bank, &payers[payer], &[PROGRAM], bytes_max);
            let info = bank.execute_entry(vec![tx], VerifyMode::Signatures).unwrap().remove(0);
            assert_eq!((info.status, info.loaded_accounts_bytes), (status, bytes_max));
        }
    }

    /// A missing ProgramData account counts with its minimum size even if another transaction of the batch funds it.
    #[test]
    fn it_counts_the_same_where_the_batch_touches_the_program_data() {
        let World { start, payers, .. } = world_of(None, true);
        let bank = Bank::child(&start, 1);
        let usual = loaded(&bank, &payers[0], &[PROGRAM]);
        let touch = transfer(&bank, &payers[1], DATA, SOL);
        let (before, after) =
            (naming(&bank, &payers[2], &[PROGRAM], 1 << 20), naming(&bank, &payers[3], &[TWIN], 1 << 20));
        let entry = vec![before, touch, after];

        let txs: Vec<PreparedTx> =
            entry.iter().map(|tx| bank.prepare(tx.clone(), VerifyMode::Signatures).unwrap()).collect();
        let outcomes: Vec<TxOutcome> = bank.execute(&txs, Mode::Leader(&[])).outcomes().collect();
        assert!(
            matches!(outcomes[..], [TxOutcome::Retryable, TxOutcome::Processed { .. }, TxOutcome::Retryable]),
            "{outcomes:?}"
        );

        let infos = bank.execute_entry(entry, VerifyMode::Signatures).unwrap();
        assert_eq!([0, 2].map(|index: usize| infos[index].loaded_accounts_bytes), [usual; 2]);
        assert_eq!(lamports(&bank, &DATA), SOL);
    }

    /// The tag of the compute budget instruction SetLoadedAccountsDataSizeLimit.
    const SET_LOADED_BYTES_MAX: u8 = 4;
}
