//! Commits executed transactions to the bank (bank.rs: `commit_transactions`, account_saver.rs).

use {
    crate::{Bank, CapturedWrites, ExecutedBatch, PreparedTx, status_cache::StatusKeys},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_fee_structure::FeeDetails,
    solana_message::inner_instruction::InnerInstructionsList,
    solana_runtime_transaction::transaction_meta::TransactionMeta,
    solana_svm::{
        transaction_balances::{BalanceCollector, SvmTokenInfo},
        transaction_processing_result::{ProcessedTransaction, TransactionProcessingResult},
    },
    solana_svm_transaction::svm_message::{SVMMessage, SVMStaticMessage},
    solana_transaction_context::transaction::TransactionReturnData,
    solana_transaction_error::TransactionError,
    std::sync::atomic::Ordering::Relaxed,
    tandem_accounts::shrunk_to_fit,
    tandem_types::{Pubkey, Signature},
};

/// The result and metadata of a committed transaction.
#[derive(Clone, Debug)]
#[doc(alias = "CommittedTransaction")]
pub struct CommitInfo {
    pub signature: Signature,
    pub status: Result<(), TransactionError>,
    pub fee: u64,
    pub compute_units: u64,
    pub loaded_accounts_bytes: u32,
    pub is_simple_vote: bool,
    // The fields from here to `balances` are set only if `Forks::record_transactions` is on.
    /// The cost that the transaction counts against the block limit.
    pub cost_units: Option<u64>,
    /// The compute unit price in micro-lamports. It is `None` for votes, and is not stored on disk.
    pub unit_price: Option<u64>,
    pub logs: Option<Vec<String>>,
    pub inner_instructions: Option<InnerInstructionsList>,
    pub return_data: Option<TransactionReturnData>,
    pub balances: Option<TransactionBalances>,
    /// The accounts that the transaction wrote. They are set only for the gRPC stream, until that takes them.
    pub writes: Option<CapturedWrites>,
}

/// The balances of a transaction's accounts before and after it, in the order of its account keys.
#[derive(Clone, Debug, Default)]
pub struct TransactionBalances {
    pub pre: Vec<u64>,
    pub post: Vec<u64>,
    pub pre_token: Vec<TokenBalance>,
    pub post_token: Vec<TokenBalance>,
}

/// The balance of a token account that a transaction references.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenBalance {
    pub account_index: u8,
    pub mint: Pubkey,
    pub amount: u64,
    pub owner: Pubkey,
    pub program_id: Pubkey,
    pub decimals: u8,
}

impl Bank {
    /// Commits the batch and returns each transaction's result. `Err` means it was not processed and wrote nothing.
    pub fn commit(&self, mut batch: ExecutedBatch<'_>) -> Vec<Result<CommitInfo, TransactionError>> {
        let _open = self.freeze_guard().expect("invariant: what is committed was executed before the bank froze");
        let results = std::mem::take(&mut batch.results);
        let balances = std::mem::take(&mut batch.balances);
        for ((tx, used), reserved) in batch.txs.iter().zip(&batch.used).zip(&mut batch.reserved) {
            if let Some((used, reserved)) = used.and_then(|used| Some((used, reserved.take()?))) {
                self.settle(tx, reserved, used);
            }
        }
        self.count(batch.txs, &results);
        let mut writes = self.store_results(batch.txs, &results).into_iter();
        self.keep_statuses(batch.txs, &results);
        self.evict_closed_programs(&results);
        batch
            .txs
            .iter()
            .zip(results)
            .zip(balances)
            .zip(&batch.used)
            .map(|(((tx, result), balances), used)| {
                let cost_units = used.filter(|_| balances.is_some());
                let unit_price = balances.as_ref().and_then(|_| self.unit_price(tx));
                let writes = writes.next();
                Ok(CommitInfo { cost_units, unit_price, writes, ..CommitInfo::new(tx, result?, balances) })
            })
            .collect()
    }

    /// Adds up the batch's transactions, signatures and fees. Failed transactions count too, because they pay fees.
    fn count(&self, txs: &[PreparedTx], results: &[TransactionProcessingResult]) {
        let mut fees = FeeDetails::default();
        let (mut transactions, mut signatures) = (0, 0);
        for (tx, processed) in txs.iter().zip(results).filter_map(|(tx, result)| Some((tx, result.as_ref().ok()?))) {
            transactions += 1;
            // Signatures that precompiles check are not the transaction's own.
            signatures += tx.signature_details().num_transaction_signatures();
            fees.accumulate(&processed.fee_details());
        }
        self.transaction_count.fetch_add(transactions, Relaxed);
        self.signature_count.fetch_add(signatures, Relaxed);
        self.collected_fees.lock().expect("invariant: no panic while the fees are held").accumulate(&fees);
    }

    /// Stores a batch's changed accounts. Returns each transaction's writes if the gRPC stream captures them.
    fn store_results(&self, txs: &[PreparedTx], results: &[TransactionProcessingResult]) -> Vec<CapturedWrites> {
        let (mut accounts, mut ends) = (Vec::new(), Vec::new());
        for (tx, result) in txs.iter().zip(results) {
            add_writes(tx, result, &mut accounts);
            ends.extend(self.forks.captures_writes().then_some(accounts.len()));
        }
        self.work.copied_bytes.fetch_add(accounts.iter().map(|(_, it)| it.data().len() as u64).sum(), Relaxed);
        if self.forks.captures_writes() {
            // The stream then shares each value with the accounts store.
            accounts.iter_mut().for_each(|(_, account)| *account = shrunk_to_fit(account));
        }
        self.write(&accounts);
        self.update_stakes(txs, results);
        self.forks.capture.take(accounts, &ends)
    }

    /// Updates the stakes cache from every vote and stake account of the successful transactions.
    fn update_stakes(&self, txs: &[PreparedTx], results: &[TransactionProcessingResult]) {
        let rules = self.cache_rules();
        let mut stakes = None;
        for (tx, result) in txs.iter().zip(results) {
            let Ok(ProcessedTransaction::Executed(executed)) = result else { continue };
            if !executed.was_successful() {
                continue;
            }
            for (pubkey, account) in executed.loaded_transaction.accounts.iter().take(tx.account_keys().len()) {
                if !is_stake_or_vote(account) {
                    continue;
                }
                stakes
                    .get_or_insert_with(|| self.stakes.write().expect("invariant: no panic while the stakes are held"))
                    .update(pubkey, account, &rules);
            }
        }
    }

    fn keep_statuses(&self, txs: &[PreparedTx], results: &[TransactionProcessingResult]) {
        let mut statuses = self.forks.statuses.write().expect("invariant: no panic while the statuses are held");
        for (tx, result) in txs.iter().zip(results) {
            if let Ok(processed) = result {
                let key = StatusKeys {
                    // The advanced nonce already prevents a repeat (bank.rs: `update_transaction_statuses`).
                    message: processed.nonce_address().is_none().then(|| *tx.message_hash()),
                    blockhash: *tx.recent_blockhash(),
                    signature: *tx.signature(),
                };
                statuses.insert(self.slot, key, processed.status());
            }
        }
    }
}

impl CommitInfo {
    fn new(tx: &PreparedTx, processed: ProcessedTransaction, balances: Option<TransactionBalances>) -> Self {
        let mut info = Self {
            signature: *tx.signature(),
            status: processed.status(),
            fee: processed.fee_details().total_fee(),
            compute_units: processed.executed_units(),
            loaded_accounts_bytes: processed.loaded_accounts_data_size(),
            is_simple_vote: tx.is_simple_vote_transaction(),
            cost_units: None,
            unit_price: None,
            logs: None,
            inner_instructions: None,
            return_data: None,
            balances,
            writes: None,
        };
        if let ProcessedTransaction::Executed(executed) = processed {
            info.logs = executed.execution_details.log_messages;
            info.inner_instructions = executed.execution_details.inner_instructions;
            info.return_data = executed.execution_details.return_data;
        }
        info
    }
}

impl TransactionBalances {
    pub(crate) fn split(collector: BalanceCollector) -> Vec<Option<Self>> {
        let (pre, post, pre_token, post_token) = collector.into_vecs();
        let tokens = |infos: Vec<SvmTokenInfo>| infos.into_iter().map(TokenBalance::from).collect::<Vec<_>>();
        pre.into_iter()
            .zip(post)
            .zip(pre_token.into_iter().zip(post_token))
            .map(|((pre, post), (pre_token, post_token))| {
                Some(Self { pre, post, pre_token: tokens(pre_token), post_token: tokens(post_token) })
            })
            .collect()
    }
}

impl From<SvmTokenInfo> for TokenBalance {
    fn from(info: SvmTokenInfo) -> Self {
        Self {
            account_index: info.account_index,
            mint: info.mint,
            amount: info.amount,
            owner: info.owner,
            program_id: info.program_id,
            decimals: info.decimals,
        }
    }
}

fn add_writes(tx: &PreparedTx, result: &TransactionProcessingResult, accounts: &mut Vec<(Pubkey, AccountSharedData)>) {
    let rollback = match result {
        // A payer that could not pay writes nothing (SIMD-0290).
        Err(_) | Ok(ProcessedTransaction::NoOp(_)) => return,
        Ok(ProcessedTransaction::Executed(executed)) if executed.was_successful() => {
            let loaded = &executed.loaded_transaction;
            let written = loaded.accounts.iter().zip(&*loaded.touched_flags).take(tx.account_keys().len());
            for (index, ((pubkey, account), touched)) in written.enumerate() {
                // A program that is only called cannot have been changed.
                let only_invoked = tx.is_invoked(index) && !tx.is_instruction_account(index);
                if *touched && tx.is_writable(index) && !only_invoked {
                    accounts.push((*pubkey, account.clone()));
                }
            }
            return;
        }
        Ok(ProcessedTransaction::Executed(executed)) => &executed.loaded_transaction.rollback_accounts,
        Ok(ProcessedTransaction::FeesOnly(fees_only)) => &fees_only.rollback_accounts,
    };
    accounts.extend(rollback.into_iter().cloned());
}

fn is_stake_or_vote(account: &AccountSharedData) -> bool {
    solana_sdk_ids::vote::check_id(account.owner()) || solana_sdk_ids::stake::check_id(account.owner())
}

#[cfg(test)]
mod tests {
    use {
        crate::{
            Bank, VerifyMode,
            tests::{SOL, World, new_key, payers, transfer, world_with},
        },
        solana_account::AccountSharedData,
        solana_nonce::{
            state::{Data, DurableNonce, State},
            versions::Versions,
        },
        solana_sdk_ids::system_program,
        solana_signer::Signer,
        tandem_types::{Hash, VersionedTransaction},
    };

    #[test]
    fn a_transaction_by_nonce_is_remembered_by_its_signature_alone() {
        let (nonce, value) = (new_key(70), DurableNonce::from_blockhash(&Hash::new_from_array([5; 32])));
        let state = Versions::new(State::Initialized(Data::new(payers()[0].pubkey(), value, 5000)));
        let mut account = AccountSharedData::new(SOL, 0, &system_program::id());
        account.set_data_from_slice(&bincode::serialize(&state).unwrap());
        let World { start, payers, .. } = world_with(vec![(nonce, account)]);
        let bank = Bank::child(&start, 1);
        let by_blockhash = transfer(&bank, &payers[1], new_key(50), SOL);
        let by_nonce: VersionedTransaction = solana_system_transaction::nonced_transfer(
            &payers[0],
            &new_key(51),
            SOL,
            &nonce,
            &payers[0],
            *value.as_hash(),
        )
        .into();
        for (tx, has_message) in [(by_blockhash, true), (by_nonce, false)] {
            bank.execute_entry(vec![tx.clone()], VerifyMode::Signatures).unwrap();
            let statuses = bank.forks.statuses.read().unwrap();
            let message = statuses.is_processed(&tx.message.hash(), tx.message.recent_blockhash(), &bank.ancestors);
            assert_eq!(message, has_message);
            assert_eq!(statuses.status(&tx.signatures[0], &bank.ancestors), Some((1, Ok(()))));
        }
    }
}
