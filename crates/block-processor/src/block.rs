//! Replays one block: verifies and executes its entries, and freezes its bank. A running node feeds it components as
//! shreds arrive, and the ledger tools feed it whole blocks.

use {
    crate::{
        BlockCapture,
        block_components::BlockComponentProcessor,
        fault::{DeadReason, FormCheck, FormFault, StateFault, Waiver},
        shred_rules::check_shreds,
    },
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    tandem_bank::{Bank, BlockExecution, ReplayTimings, ReplayedTx, VerifyMode},
    tandem_chain::TransactionRecord,
    tandem_entry::{BlockComponent, Entry, Footer, TickError, TickVerifier, verify_chain},
    tandem_ledger::BlockstoreReader,
    tandem_shred::{Component, shred_version},
    tandem_stream::Run,
    tandem_types::{BlockId, Hash, Pubkey, Signature, Slot, VersionedTransaction},
};

/// Replays a complete block from the blockstore on `parent`, and freezes its bank.
pub fn replay_block(
    parent: &Arc<Bank>,
    slot: Slot,
    blockstore: &BlockstoreReader,
) -> Result<FinishedBlock, DeadReason> {
    replay_read(parent, slot, &blockstore.components(slot, 0), blockstore)
}

/// Replays a complete block on `parent` from components that the caller has already read, and freezes its bank.
pub(crate) fn replay_read(
    parent: &Arc<Bank>,
    slot: Slot,
    components: &[Component],
    blockstore: &BlockstoreReader,
) -> Result<FinishedBlock, DeadReason> {
    let checked_before = blockstore.bank_hash(slot).filter(|_| slot <= blockstore.root());
    ReplayingBlock::begin(parent, slot, checked_before, None).replay_whole(components, blockstore)
}

/// Replays the block on which the cluster restarts, with new hard forks at its slot or later.
pub fn replay_block_with_forks(
    parent: &Arc<Bank>,
    slot: Slot,
    hard_forks: &[Slot],
    blockstore: &BlockstoreReader,
) -> Result<FinishedBlock, DeadReason> {
    let mut replaying = ReplayingBlock::of(Bank::child_with_forks(parent, slot, hard_forks), parent, None, None);
    replaying.has_new_hash = hard_forks.contains(&slot);
    replaying.replay_whole(&blockstore.components(slot, 0), blockstore)
}

/// A block that is being replayed. Its transactions run in the background until it ends or is dropped.
#[doc(alias("ConfirmationProgress", "blockstore_processor"))]
pub struct ReplayingBlock {
    bank: Arc<Bank>,
    execution: BlockExecution,
    footer_time: Duration,
    rules: Rules,
    parent_id: Option<BlockId>,
    last_hash: Hash,
    /// The bank hash, if this node replayed the block before. Signatures, certificates and PoH then need no check.
    checked_before: Option<Hash>,
    /// Whether the footer's certificates go unverified, because the block is an ancestor of a finalized one.
    trusts_footer: bool,
    /// Whether a hard fork was added after the leader wrote the footer, so that the footer's bank hash cannot match.
    has_new_hash: bool,
    /// The shred version with which the certificates in the block's footer are verified.
    shred_version: u16,
    form: FormCheck,
    records: Vec<TransactionRecord>,
    capture: BlockCapture,
    vote_account: Option<Pubkey>,
    own_tower_votes: Vec<VersionedTransaction>,
    /// A replay failure that makes the block dead, unless a later UpdateParent marker discards the failed entries.
    deferred_failure: Option<DeadReason>,
}

enum Rules {
    Tower(TickVerifier),
    Alpenglow(BlockComponentProcessor),
}

impl ReplayingBlock {
    /// Starts replaying `slot` in a child bank of `parent`. Transactions that use `vote_account` are also listed apart.
    pub fn begin(parent: &Arc<Bank>, slot: Slot, checked_before: Option<Hash>, vote_account: Option<Pubkey>) -> Self {
        let mut replaying = Self::of(Bank::child(parent, slot), parent, checked_before, vote_account);
        if checked_before.is_some() {
            replaying.waive_form(Waiver::Replayed);
        }
        replaying
    }

    fn of(bank: Arc<Bank>, parent: &Bank, checked_before: Option<Hash>, vote_account: Option<Pubkey>) -> Self {
        let rules = match bank.is_alpenglow() {
            true => Rules::Alpenglow(BlockComponentProcessor::default()),
            false => {
                Rules::Tower(TickVerifier::new(bank.max_tick_height() - bank.tick_height(), bank.hashes_per_tick()))
            }
        };
        let (last_hash, parent_id) = (parent.last_blockhash(), parent.block_id());
        let (records, own_tower_votes) = (Vec::new(), Vec::new());
        Self {
            execution: BlockExecution::new(&bank),
            footer_time: Duration::ZERO,
            capture: BlockCapture::new(&bank),
            bank,
            rules,
            parent_id,
            last_hash,
            checked_before,
            trusts_footer: false,
            has_new_hash: false,
            shred_version: shred_version(&parent.genesis_hash(), &parent.hard_forks()),
            form: FormCheck::default(),
            records,
            vote_account,
            own_tower_votes,
            deferred_failure: None,
        }
    }

    fn replay_whole(
        mut self,
        components: &[Component],
        blockstore: &BlockstoreReader,
    ) -> Result<FinishedBlock, DeadReason> {
        if blockstore.bank_hash(self.bank.slot()).is_some() {
            self.waive_form(Waiver::Replayed);
        }
        self.check_parent(blockstore)?;
        self.execute(components, |_| {})?;
        self.finish(blockstore)
    }

    /// Lets replay accept the block even if it breaks format rules (`FormFault`). `FinishedBlock::waived` then has the
    /// first such fault. Call it before anything is executed.
    pub fn waive_form(&mut self, waiver: Waiver) {
        self.form.waiver = Some(waiver);
        self.execution.waive_cost_limits();
    }

    /// Waives the format rules for a finalized block, and skips verifying the signatures of its footer's certificates.
    pub fn trust_footer(&mut self, finalized_id: BlockId) {
        self.waive_form(Waiver::BlockId(finalized_id));
        self.trusts_footer = true;
    }

    /// Validates the block's UpdateParent marker and, under Tower BFT, that its shreds chain to the parent's block id
    /// (blockstore_processor.rs: check_chained_block_id, v4.4.0). The latter is skipped if that id is unknown.
    pub fn check_parent(&mut self, blockstore: &BlockstoreReader) -> Result<(), DeadReason> {
        let slot = self.bank.slot();
        blockstore.check_parent_update(slot).or_else(|error| self.form.report(FormFault::UpdateParent(error)))?;
        match (&self.rules, self.parent_id, blockstore.parent_block_id(slot)) {
            (Rules::Tower(_), Some(parent), Some(claimed)) if parent != claimed => {
                self.form.report(FormFault::ParentBlockId { claimed, parent })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the block's header names its parent's block id. As in agave, a child of slot 0 is not checked.
    fn check_parent_id(&mut self, claimed: BlockId) -> Result<(), DeadReason> {
        let slot = self.bank.parent_slot();
        match self.parent_id.filter(|parent| slot > 0 && *parent != claimed) {
            None => Ok(()),
            // A root has no other version. But its id may come from the tool that made a restart's snapshot.
            Some(parent) if slot <= self.bank.forks().root() => {
                self.form.report(FormFault::ParentBlockId { claimed, parent })
            }
            Some(parent) => Err(DeadReason::OtherParent { claimed, parent }),
        }
    }

    /// Executes the block's next components. `on_entries` gets their entries before they are checked. While an
    /// UpdateParent marker could still discard these entries, a failure does not make the block dead: execution stops,
    /// and `finish` returns the error later.
    pub fn execute(&mut self, components: &[Component], on_entries: impl Fn(&[Entry])) -> Result<(), DeadReason> {
        if self.deferred_failure.is_some() {
            return Ok(());
        }
        let Err(dead) = self.execute_components(components, on_entries) else { return Ok(()) };
        // A transaction that came earlier may still turn out to be invalid.
        let dead = self.execution.wait().map_or_else(DeadReason::from, |_| dead);
        let is_last = components.last().is_some_and(|component| component.last_in_slot);
        match &self.rules {
            Rules::Alpenglow(markers) if !is_last && markers.may_be_discarded(&self.bank) => {
                self.deferred_failure = Some(dead);
                Ok(())
            }
            Rules::Alpenglow(_) | Rules::Tower(_) => Err(dead),
        }
    }

    fn execute_components(
        &mut self,
        components: &[Component],
        on_entries: impl Fn(&[Entry]),
    ) -> Result<(), DeadReason> {
        // Submit all entries together, so that no transaction waits at a component boundary.
        let mut waiting = Vec::new();
        for component in components {
            let entries = match &mut self.rules {
                Rules::Tower(ticks) => {
                    let entries = component.entries().map_err(StateFault::Entries)?;
                    // Check the ticks first, because they bound how much hashing a leader can cause.
                    ticks
                        .check(&entries, component.last_in_slot)
                        .or_else(|error| self.form.report(FormFault::Ticks(error)))?;
                    entries
                }
                Rules::Alpenglow(markers) => match markers.read(component, &self.bank, &mut self.form)? {
                    None => continue,
                    Some(BlockComponent::Header(header)) => {
                        self.check_parent_id(header.parent_id)?;
                        continue;
                    }
                    Some(BlockComponent::Entries(entries)) => entries,
                    Some(BlockComponent::Footer(footer)) => {
                        self.run_to_footer(std::mem::take(&mut waiting), &footer)?;
                        continue;
                    }
                    Some(BlockComponent::Tick(tick)) => vec![tick],
                },
            };
            on_entries(&entries);
            waiting.extend(entries);
        }
        self.run(waiting)
    }

    /// Executes the last entries, verifies the footer's certificates while they run, and then applies the footer.
    fn run_to_footer(&mut self, entries: Vec<Entry>, footer: &Footer) -> Result<(), DeadReason> {
        let (bank, verify) = (self.bank.clone(), if self.trusts_footer { VerifyMode::Done } else { self.verify() });
        self.run(entries)?;
        bank.check_footer(footer, self.shred_version, verify)
            .or_else(|error| self.form.report(FormFault::Footer(error)))?;
        let votes = bank.votes_of(footer).map_err(StateFault::Footer)?;
        let replayed = self.execution.wait()?;
        self.record(replayed);
        let began = Instant::now();
        bank.apply_votes(footer.time_ns, votes).map_err(StateFault::Footer)?;
        self.footer_time = began.elapsed();
        self.capture.set_footer(footer);
        Ok(())
    }

    fn run(&mut self, mut entries: Vec<Entry>) -> Result<(), DeadReason> {
        let Some(last) = entries.last() else { return Ok(()) };
        // After a waived fault, nothing bounds the number of hashes any more.
        if self.verify() == VerifyMode::Signatures
            && self.form.waived.is_none()
            && !verify_chain(&self.last_hash, &entries)
        {
            self.form.report(FormFault::EntryChain)?;
        }
        self.last_hash = last.hash;
        entries.iter().for_each(|entry| self.capture.add_entry(entry.num_hashes, entry.hash, entry.transactions.len()));
        self.capture.release(entries.len());
        if self.form.waived.is_some() {
            // The block may have any number of ticks, anywhere. `complete_bank` supplies those that the bank needs.
            entries.retain(|entry| !entry.is_tick());
        }
        let replayed = self.execution.feed(entries, self.verify())?;
        self.record(replayed);
        Ok(())
    }

    fn record(&mut self, replayed: Vec<ReplayedTx>) {
        for (tx, info) in replayed {
            let record = TransactionRecord::new(tx, info);
            if self.vote_account.is_some_and(|account| record.names(&account)) {
                self.own_tower_votes.push(record.transaction());
            }
            self.records.push(record);
        }
    }

    /// Returns whether entries still have to be sent to the gRPC stream. It is false for a complete block, whose last
    /// entries wait for `finish` so that streaming does not delay the vote.
    pub fn has_unstreamed(&self) -> bool {
        self.capture.is_waiting() && self.deferred_failure.is_none() && !self.bank.is_complete()
    }

    /// Returns the next entries that have been executed and verified, for the gRPC stream.
    pub fn take_entries(&mut self) -> Option<Run<TransactionRecord>> {
        if !self.has_unstreamed() {
            return None;
        }
        match self.execution.finished() {
            Ok(replayed) => self.record(replayed),
            // The next call of `execute` or `finish` gets the same error.
            Err(_) => self.capture = BlockCapture::default(),
        }
        self.capture.take(&mut self.records)
    }

    /// Returns the bank that the block is being executed in.
    pub fn bank(&self) -> &Arc<Bank> {
        &self.bank
    }

    fn verify(&self) -> VerifyMode {
        if self.checked_before.is_some() { VerifyMode::Done } else { VerifyMode::Signatures }
    }

    /// Makes the final checks of a complete block and its shreds, and freezes the bank. Call it only once.
    pub fn finish(&mut self, blockstore: &BlockstoreReader) -> Result<FinishedBlock, DeadReason> {
        if let Some(dead) = self.deferred_failure.take() {
            return Err(dead);
        }
        let bank = self.bank.clone();
        let replayed = self.execution.wait()?;
        self.record(replayed);
        let (id, footer_hash) = match &self.rules {
            Rules::Tower(_) => (blockstore.block_id(bank.slot()), None),
            Rules::Alpenglow(markers) => (markers.block_id(blockstore, bank.slot()), Some(markers.bank_hash()?)),
        };
        self.complete_bank()?;
        let id = id.ok_or(DeadReason::Gone)?;
        let confirmed_hash = match self.form.waiver {
            Some(Waiver::BlockId(finalized)) if finalized != id => return Err(DeadReason::Gone),
            Some(Waiver::BankHash(hash)) => Some(hash),
            Some(Waiver::BlockId(_) | Waiver::Replayed) | None => None,
        };
        if let Some(excess) = self.execution.cost_excess() {
            self.form.report(FormFault::Cost(excess))?;
        }
        if self.checked_before.is_none() {
            self.form.check_or_waive(check_shreds(&bank, blockstore))?;
        }
        let began = Instant::now();
        bank.freeze();
        let timings = ReplayTimings { footer: self.footer_time, freeze: began.elapsed(), ..self.execution.timings() };
        let mut expected = footer_hash.filter(|_| !self.has_new_hash).into_iter().chain(confirmed_hash);
        if let Some(claimed) = expected.find(|claimed| *claimed != bank.hash()) {
            return Err(StateFault::BankHash { ours: bank.hash(), claimed }.into());
        }
        bank.set_block_id(id);
        let (records, own_tower_votes) = (std::mem::take(&mut self.records), std::mem::take(&mut self.own_tower_votes));
        let capture = std::mem::take(&mut self.capture);
        let (hash_before, waived) = (self.checked_before, self.form.waived.take());
        Ok(FinishedBlock { bank, records, capture, own_tower_votes, hash_before, waived, timings })
    }

    /// Completes the bank of a block with too few ticks, if that fault is waived. The last entry's hash is the
    /// blockhash.
    fn complete_bank(&mut self) -> Result<(), DeadReason> {
        while !self.bank.is_complete() {
            self.form.report(FormFault::Ticks(TickError::TooFewTicks))?;
            self.bank.register_tick(&self.last_hash);
        }
        Ok(())
    }
}

/// Returns the first signature of each transaction in the entries.
pub fn signatures_of(entries: &[Entry]) -> Vec<Signature> {
    let transactions = entries.iter().flat_map(|entry| &entry.transactions);
    transactions.filter_map(|transaction| transaction.signatures.first().copied()).collect()
}

pub struct FinishedBlock {
    pub bank: Arc<Bank>,
    pub records: Vec<TransactionRecord>,
    /// The block's entries that have not been sent to the gRPC stream yet.
    pub capture: BlockCapture,
    /// The block's transactions that name our vote account, including failed ones.
    pub own_tower_votes: Vec<VersionedTransaction>,
    /// The bank hash from an earlier replay of this block, if any.
    pub hash_before: Option<Hash>,
    /// The first format rule that the block broke, if replay was told to tolerate such faults.
    pub waived: Option<FormFault>,
    pub timings: ReplayTimings,
}

#[cfg(test)]
mod tests;
