//! How much of a transaction's size limit the code of the programs takes that it names, since the gate `loaderv3_programdata_size_floor`.
//!
//! A program of the upgradeable loader keeps its code in a second account, its program data. The engine counts the bytes of that account for each
//! transaction that names the program and not the account itself. Since the gate these are at least as many as an account without code has, also where
//! it is shorter, closed or missing.
//!
//! The engine that is linked has no such floor, but it counts what it is given when it asks for an account: so it is given that much. Nobody can tell
//! the difference, because no transaction of the batch names such an account, and a program can only see what its transaction names.
//!
//! Where another transaction of the batch does name it, the engine has to see what is really there, and counts too little. Such transactions cannot run in
//! one batch.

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

/// A bank's accounts as the engine is to count them for one batch.
pub(crate) struct Floored<'a> {
    bank: &'a Bank,
    txs: &'a [PreparedTx],
    named: HashSet<Pubkey>,
    /// Programs that were loaded, each with its program data, where a transaction of the batch names that.
    programs: RefCell<Vec<(Pubkey, Pubkey)>>,
}

impl<'a> Floored<'a> {
    pub(crate) fn new(bank: &'a Bank, txs: &'a [PreparedTx]) -> Self {
        let mut named = HashSet::new();
        txs.iter().for_each(|tx| named.extend(tx.account_keys().iter().copied()));
        Self { bank, txs, named, programs: RefCell::default() }
    }

    /// Which transactions were counted too little, by their index: they name a program, and another one of the batch names its program data, which is
    /// short, or was at some time in the batch.
    pub(crate) fn miscounted(&self, results: &[TransactionProcessingResult]) -> Vec<usize> {
        // What the batch deploys the engine has without asking.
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

    /// With its program data, if it is a program and a transaction of the batch names that.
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

/// As each transaction that was executed left them.
fn accounts_after(results: &[TransactionProcessingResult]) -> impl Iterator<Item = &(Pubkey, AccountSharedData)> {
    let executed = results.iter().filter_map(|result| match result {
        Ok(ProcessedTransaction::Executed(executed)) => Some(&executed.loaded_transaction.accounts),
        Ok(ProcessedTransaction::FeesOnly(_) | ProcessedTransaction::NoOp(_)) | Err(_) => None,
    });
    executed.flatten()
}

impl TransactionProcessingCallback for Floored<'_> {}

impl AccountLoadCallback for Floored<'_> {
    fn get_account_shared_data(&self, pubkey: &Pubkey) -> Option<AccountSharedData> {
        let account = self.bank.get_account_shared_data(pubkey);
        self.programs.borrow_mut().extend(account.as_ref().and_then(|account| self.program(pubkey, account)));
        if account.as_ref().is_some_and(is_whole) || self.named.contains(pubkey) {
            return account;
        }
        // What no transaction names the engine asks for only as program data, or as the mint of a token account, which this is too short to be.
        let mut padded = account.unwrap_or_else(|| AccountSharedData::new(1, 0, &system_program::id()));
        padded.resize(FLOOR, 0);
        Some(padded)
    }
}

impl InvokeContextCallback for Floored<'_> {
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

/// An account without lamports is closed, whatever bytes it still has.
fn is_whole(account: &AccountSharedData) -> bool {
    account.lamports() > 0 && account.data().len() >= FLOOR
}

/// What stands before the code.
const FLOOR: usize = UpgradeableLoaderState::size_of_programdata_metadata();

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            Fate, Mode, Verify,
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
    /// A program's own account: 36 bytes, and 64 for each account.
    const EACH: u32 = 100;

    fn loader_account(data: Vec<u8>) -> AccountSharedData {
        let mut account = AccountSharedData::new(SOL, 0, &bpf_loader_upgradeable::id());
        account.set_data_from_slice(&data);
        account
    }

    /// Two programs that share their data, which has this many bytes.
    fn world_of(bytes: Option<usize>, is_active: bool) -> World {
        let state = UpgradeableLoaderState::Program { programdata_address: DATA };
        let program = loader_account(bincode::serialize(&state).unwrap());
        let mut accounts = vec![(PROGRAM, program.clone()), (TWIN, program)];
        accounts.extend(bytes.map(|bytes| (DATA, loader_account(vec![0; bytes]))));
        let gate = feature::create_account(&Feature { activated_at: Some(0) }, 1_000_000);
        accounts.extend(is_active.then_some((PROGRAM_DATA_FLOOR, gate)));
        world_with(accounts)
    }

    /// Names accounts, may load so many bytes, and does nothing.
    fn naming(bank: &Bank, payer: &Keypair, keys: &[Pubkey], bytes_max: u32) -> VersionedTransaction {
        let accounts = keys.iter().map(|key| AccountMeta::new_readonly(*key, false)).collect();
        let data = [&[SET_LOADED_BYTES_MAX][..], &bytes_max.to_le_bytes()].concat();
        let ask = Instruction::new_with_bytes(compute_budget::id(), &data, accounts);
        Transaction::new_signed_with_payer(&[ask], Some(&payer.pubkey()), &[payer], bank.last_blockhash()).into()
    }

    fn loaded(bank: &Bank, payer: &Keypair, keys: &[Pubkey]) -> u32 {
        let tx = naming(bank, payer, keys, 1 << 20);
        bank.execute_entry(vec![tx], Verify::Signatures).unwrap()[0].loaded_accounts_bytes
    }

    /// What the accounts add to a transaction.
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
            let info = bank.execute_entry(vec![tx], Verify::Signatures).unwrap().remove(0);
            assert_eq!((info.status, info.loaded_accounts_bytes), (status, bytes_max));
        }
    }

    /// Anybody can send lamports there, and the engine then sees an account of no bytes.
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
            entry.iter().map(|tx| bank.prepare(tx.clone(), Verify::Signatures).unwrap()).collect();
        let fates: Vec<Fate> = bank.execute(&txs, Mode::Leader(&[])).fates().collect();
        assert!(matches!(fates[..], [Fate::Later, Fate::Processed { .. }, Fate::Later]), "{fates:?}");

        let infos = bank.execute_entry(entry, Verify::Signatures).unwrap();
        assert_eq!([0, 2].map(|index: usize| infos[index].loaded_accounts_bytes), [usual; 2]);
        assert_eq!(lamports(&bank, &DATA), SOL);
    }

    /// Of the compute budget program.
    const SET_LOADED_BYTES_MAX: u8 = 4;
}
