//! Simulates a transaction without committing it.

use {
    crate::{
        Bank, PreparedTx, TransactionBalances,
        checks::{AGE_MAX, CheckRules},
    },
    solana_account::{AccountSharedData, ReadableAccount},
    solana_clock::MAX_TRANSACTION_FORWARDING_DELAY,
    solana_message::inner_instruction::InnerInstructionsList,
    solana_sdk_ids::sysvar,
    solana_svm::{
        account_overrides::AccountOverrides,
        transaction_processing_result::ProcessedTransaction,
        transaction_processor::{ExecutionRecordingConfig, TransactionProcessingConfig},
    },
    solana_svm_transaction::svm_message::{SVMMessage, SVMStaticMessage},
    solana_transaction_context::transaction::TransactionReturnData,
    solana_transaction_error::TransactionError,
    tandem_types::Pubkey,
};

/// The result that `simulateTransaction` reports.
#[derive(Clone, Debug, Default)]
#[doc(alias = "TransactionSimulationResult")]
pub struct SimulationResult {
    pub err: Option<TransactionError>,
    pub logs: Vec<String>,
    pub units_consumed: u64,
    pub loaded_accounts_bytes: u32,
    pub fee: Option<u64>,
    pub return_data: Option<TransactionReturnData>,
    pub inner_instructions: Option<InnerInstructionsList>,
    /// The transaction's accounts after execution, in the order of its keys. It is empty if nothing was executed.
    pub post_accounts: Vec<(Pubkey, AccountSharedData)>,
    pub balances: Option<TransactionBalances>,
}

impl Bank {
    /// Runs a transaction on this bank and discards its writes. Prepare it with `VerifyMode::Done` to skip signature
    /// checks. Its blockhash must stay valid long enough to be forwarded to a leader.
    pub fn simulate(&self, tx: &PreparedTx, with_inner_instructions: bool) -> SimulationResult {
        let txs = std::slice::from_ref(tx);
        let rules = CheckRules { age_max: AGE_MAX - MAX_TRANSACTION_FORWARDING_DELAY as u64, strict_nonce: true };
        let overrides = self.simulation_overrides(tx);
        let config = TransactionProcessingConfig {
            account_overrides: Some(&overrides),
            limit_to_load_programs: true,
            recording_config: ExecutionRecordingConfig {
                enable_cpi_recording: with_inner_instructions,
                enable_log_recording: true,
                enable_return_data_recording: true,
                enable_transaction_balance_recording: true,
            },
            // A simulation applies the same checks as a leader.
            strict_nonce_size_check: true,
            drop_noop_transactions: true,
            drop_bail_out_transactions: true,
            ..TransactionProcessingConfig::default()
        };
        let output = self.run(txs, self.check(txs, rules), &config);
        let balances =
            output.balance_collector.and_then(|collector| TransactionBalances::split(collector).pop().flatten());
        let result = output.processing_results.into_iter().next();
        let mut simulation = SimulationResult { balances, ..SimulationResult::default() };
        match result {
            None => simulation.err = Some(TransactionError::InvalidProgramForExecution),
            // Wallets and scripts expect `AccountNotFound` for an unfunded payer, and not the engine's error.
            Some(Err(TransactionError::InvalidAccountForFee)) if self.account(tx.fee_payer()).is_none() => {
                simulation.err = Some(TransactionError::AccountNotFound);
            }
            Some(Err(error)) => simulation.err = Some(error),
            Some(Ok(processed)) => simulation.take(processed, tx.account_keys().len()),
        }
        simulation
    }

    /// Makes a simulation read the parent's SlotHistory sysvar. Freezing adds a bank's own slot to that sysvar, so the
    /// transactions of a real block never see their slot in it.
    fn simulation_overrides(&self, tx: &PreparedTx) -> AccountOverrides {
        let mut overrides = AccountOverrides::default();
        let id = sysvar::slot_history::id();
        if tx.account_keys().iter().any(|key| *key == id)
            && self.forks.accounts.written_in(&id, self.slot).is_some()
            && let Some((account, _)) = self.forks.accounts.load(&id, &self.ancestors.without_tip())
            && account.lamports() > 0
        {
            overrides.set_slot_history(Some(account));
        }
        overrides
    }
}

impl SimulationResult {
    fn take(&mut self, processed: ProcessedTransaction, account_count: usize) {
        self.err = processed.status().err();
        self.fee = Some(processed.fee_details().total_fee());
        self.units_consumed = processed.executed_units();
        self.loaded_accounts_bytes = processed.loaded_accounts_data_size();
        if let ProcessedTransaction::Executed(executed) = processed {
            self.logs = executed.execution_details.log_messages.unwrap_or_default();
            self.return_data = executed.execution_details.return_data;
            self.inner_instructions = executed.execution_details.inner_instructions;
            self.post_accounts = executed.loaded_transaction.accounts.into_iter().take(account_count).collect();
        }
    }
}
