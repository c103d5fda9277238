//! Replays our blocks on agave's bank, in the steps of its replay (blockstore_processor.rs, transaction_execution.rs).

use {
    crate::compare::{compare_accounts, compare_outcome, compare_result},
    agave_transaction_view::transaction_view::TransactionView,
    bytes::Bytes,
    solana_accounts_db::accounts_db::ACCOUNTS_DB_CONFIG_FOR_TESTING,
    solana_cost_model::cost_model::CostModel,
    solana_entry::block_component::BlockComponent,
    solana_leader_schedule::SlotLeader,
    solana_runtime::{
        bank::Bank, bank_forks::BankForks, block_component_processor::BlockComponentProcessor,
        installed_scheduler_pool::BankWithScheduler, leader_schedule_utils::leader_schedule,
    },
    solana_runtime_transaction::{runtime_transaction::ReplayTransaction, transaction_with_meta::writable_accounts},
    solana_svm::transaction_processor::ExecutionRecordingConfig,
    solana_svm_timings::ExecuteTimings,
    solana_transaction::TransactionVerificationMode,
    std::{
        panic::{self, AssertUnwindSafe},
        sync::{Arc, RwLock},
    },
    tandem_conformance::{BankResult, Block, Genesis, Outcome, SHRED_VERSION, Step},
    tandem_entry::{Footer, Header},
    tandem_types::{BlockId, Slot, TransactionError, VersionedTransaction},
};

/// The agave banks that replay a random chain as the reference for ours.
pub struct Oracle {
    forks: Arc<RwLock<BankForks>>,
}

impl Oracle {
    /// Creates and freezes agave's bank of slot 0.
    pub fn new(genesis: &Genesis) -> Result<Self, String> {
        let bank = panic::catch_unwind(AssertUnwindSafe(|| {
            Bank::new_from_genesis(
                &genesis.config,
                Arc::default(),
                Vec::new(),
                None,
                ACCOUNTS_DB_CONFIG_FOR_TESTING,
                None,
                None,
                Arc::default(),
                None,
                None,
            )
        }));
        let forks = BankForks::new_rw_arc(bank.map_err(|_| "agave's bank does not take the genesis")?);
        {
            let forks = forks.read().expect("one thread uses a chain");
            let first = forks.get_with_scheduler(0).expect("the root is there");
            genesis.slot_zero().entries.iter().for_each(|tick| first.register_tick(&tick.hash));
            first.freeze();
        }
        Ok(Self { forks })
    }

    /// Replays a block on agave's bank. The error describes how the result differs from ours.
    pub fn apply(&self, block: &Block) -> Result<(), String> {
        if let Some(root) = block.root {
            let mut forks = self.forks.write().expect("one thread uses a chain");
            // agave's replay prunes too. Otherwise the programs of rooted slots would be reloaded forever.
            forks.prune_program_cache(root);
            drop(forks.set_root(root, None, None));
        }
        let bank = self.child(block.parent, block.slot)?;
        let mut differences = Vec::new();
        for step in &block.steps {
            match step {
                Step::Entry(entry, _) if entry.is_tick() => {
                    for footer in &block.refused_footers {
                        if self.apply_footer(&bank, footer, SHRED_VERSION).is_ok() {
                            return Err(format!("agave accepts a footer that we refuse: {footer:?}"));
                        }
                    }
                    block.footer.iter().try_for_each(|footer| self.apply_footer(&bank, footer, SHRED_VERSION))?;
                    bank.register_tick(&entry.hash);
                }
                Step::Entry(entry, outcomes) => {
                    for (tx, outcome) in entry.transactions.iter().zip(outcomes) {
                        differences.extend(compare_outcome(tx, outcome, &execute(&bank, tx)));
                    }
                }
                Step::Refused(tx, error) => match execute(&bank, tx) {
                    Err(theirs) if theirs == *error => {}
                    theirs => {
                        differences.push(format!("a transaction we refuse for {error:?} gives {theirs:?}: {tx:?}"))
                    }
                },
            }
        }
        bank.freeze();
        differences.extend(compare_result(&block.result, &result_of(&bank)));
        if !differences.is_empty() {
            differences.extend(compare_accounts(&block.bank, &bank));
            return Err(format!("\n    {}", differences.join("\n    ")));
        }
        Ok(())
    }

    /// Creates agave's bank for `slot` as a child of its bank for `parent`.
    pub fn child(&self, parent: Slot, slot: Slot) -> Result<BankWithScheduler, String> {
        let parent = self.bank(parent)?;
        let leader = leader_at(&parent, slot).ok_or("agave knows no leader of it")?;
        let bank = Bank::new_from_parent(parent, leader, slot);
        let mut forks = self.forks.write().expect("one thread uses a chain");
        if forks.migration_status().should_have_alpenglow_ticks(slot) {
            bank.set_tick_height(bank.max_tick_height() - 1);
        }
        Ok(forks.insert(bank))
    }

    /// Serializes an Alpenglow block footer, and has agave parse it, check it and apply it to `bank`.
    pub fn apply_footer(&self, bank: &BankWithScheduler, footer: &Footer, shred_version: u16) -> Result<(), String> {
        let status = self.forks.read().expect("one thread uses a chain").migration_status();
        let header = Header { parent: bank.parent_slot(), parent_id: BlockId::default() };
        let (mut processor, mut timings) = (BlockComponentProcessor::default(), ExecuteTimings::default());
        for bytes in [header.to_component(), footer.to_component()] {
            let Ok(BlockComponent::BlockMarker(marker)) = wincode::deserialize(&bytes) else {
                return Err(format!("agave cannot read {footer:?}"));
            };
            let parent = self.bank(header.parent)?;
            processor
                .on_marker(bank, parent, shred_version, marker, false, None, &status, &mut timings)
                .map_err(|error| format!("agave refuses a footer: {error}: {footer:?}"))?;
        }
        Ok(())
    }

    /// Returns the bank of a slot that has not been pruned.
    pub fn bank(&self, slot: Slot) -> Result<Arc<Bank>, String> {
        self.forks
            .read()
            .expect("one thread uses a chain")
            .get(slot)
            .ok_or_else(|| format!("agave has no bank of slot {slot}"))
    }
}

fn leader_at(parent: &Bank, slot: Slot) -> Option<SlotLeader> {
    let (epoch, index) = parent.get_epoch_and_slot_index(slot);
    leader_schedule(epoch, parent).map(|schedule| schedule[index])
}

/// Executes a single transaction, as agave's unified scheduler does.
pub fn execute(bank: &Arc<Bank>, tx: &VersionedTransaction) -> Result<Outcome, TransactionError> {
    let bytes = wincode::serialize(tx).map_err(|_| TransactionError::SanitizeFailure)?;
    let view =
        TransactionView::try_new_unsanitized(Bytes::from(bytes)).map_err(|_| TransactionError::SanitizeFailure)?;
    let tx: ReplayTransaction = bank.verify_transaction(view, TransactionVerificationMode::HashOnly)?;
    let batch = bank.prepare_unlocked_batch_from_single_tx(&tx);
    let recording = ExecutionRecordingConfig::new_single_setting(false);
    let (mut results, _) =
        bank.load_execute_and_commit_transactions(&batch, recording, &mut ExecuteTimings::default(), None);
    let committed = results.remove(0)?;
    let loaded_accounts_bytes = committed.loaded_account_stats.loaded_accounts_data_size;
    let cost = CostModel::calculate_cost_for_executed_transaction(
        &tx,
        committed.executed_units,
        loaded_accounts_bytes,
        &bank.feature_set,
    );
    bank.write_cost_tracker()
        .expect("one thread uses a chain")
        .try_add(&cost, writable_accounts(&tx))
        .map_err(TransactionError::from)?;
    Ok(Outcome {
        status: committed.status,
        fee: committed.fee_details.total_fee(),
        compute_units: committed.executed_units,
        loaded_accounts_bytes,
    })
}

fn result_of(bank: &Bank) -> BankResult {
    let rewards = bank.rewards.read().expect("one thread uses a chain");
    let mut rewards: Vec<_> = rewards
        .iter()
        .map(|(key, info)| (*key, format!("{:?}", info.reward_type), info.lamports, info.post_balance))
        .collect();
    rewards.sort();
    BankResult {
        hash: bank.hash(),
        last_blockhash: bank.last_blockhash(),
        capitalization: bank.capitalization(),
        signature_count: bank.signature_count(),
        transaction_count: bank.transaction_count(),
        cost: bank.read_cost_tracker().expect("one thread uses a chain").block_cost(),
        leader: (bank.leader().id, bank.leader().vote_address),
        rewards,
    }
}
