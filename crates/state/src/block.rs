//! One block being replayed: its entries are checked, executed and frozen. The running node does it as shreds come, the others with whole blocks.

use {
    crate::{BlockCapture, marked::Marked, strict_shreds::check_fec_sets},
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    tandem_bank::{Bank, BlockExecution, DeadBlock, FooterError, ReplayTimings, ReplayedTx, Verify},
    tandem_chain::TransactionRecord,
    tandem_entry::{DecodeError, Entry, Footer, MarkedError, MarkedPart, TickError, TickVerifier, verify_chain},
    tandem_ledger::{LedgerReader, UpdateParentError},
    tandem_shred::{Component, shred_version},
    tandem_stream::Run,
    tandem_types::{BlockId, BlockKey, Hash, Pubkey, Signature, Slot, VersionedTransaction},
};

/// A complete block of the ledger on its parent, from its first entry to its hash.
pub fn replay_block(parent: &Arc<Bank>, slot: Slot, ledger: &LedgerReader) -> Result<Finished, Dead> {
    replay_read(parent, slot, &ledger.components(slot, 0), ledger)
}

/// The same, if its components were read ahead.
pub(crate) fn replay_read(
    parent: &Arc<Bank>,
    slot: Slot,
    components: &[Component],
    ledger: &LedgerReader,
) -> Result<Finished, Dead> {
    ledger.parent_update(slot)?;
    let checked_before = ledger.bank_hash(slot).filter(|_| slot <= ledger.root());
    let mut building = Building::begin(parent, slot, checked_before, None);
    building.check_parent(ledger.parent_block_id(slot))?;
    building.execute(components, |_| {})?;
    building.finish(ledger)
}

/// The same for the block that the cluster is to be restarted on, with a hard fork.
pub fn replay_block_at_fork(parent: &Arc<Bank>, slot: Slot, ledger: &LedgerReader) -> Result<Finished, Dead> {
    ledger.parent_update(slot)?;
    let mut building = Building::of(Bank::child_at_fork(parent, slot), parent, None, None);
    building.check_parent(ledger.parent_block_id(slot))?;
    building.execute(&ledger.components(slot, 0), |_| {})?;
    building.finish(ledger)
}

/// Holds a block that is being replayed. Its transactions run in the background until it ends or is dropped.
pub struct Building {
    bank: Arc<Bank>,
    execution: BlockExecution,
    footer_time: Duration,
    rules: Rules,
    parent_id: Option<BlockId>,
    last_hash: Hash,
    /// This node froze the block before and kept its hash: its signatures, certificates and hash chain held then.
    checked_before: Option<Hash>,
    /// The block with this id is an ancestor of a finalized one, so the certificates in its footer are valid.
    finalized_id: Option<BlockId>,
    records: Vec<TransactionRecord>,
    capture: BlockCapture,
    vote_account: Option<Pubkey>,
    own_tower_votes: Vec<VersionedTransaction>,
    /// A failure that an UpdateParent marker may still discard. It counts if the block ends without a marker.
    deferred_failure: Option<Dead>,
}

/// What a block's components must be.
enum Rules {
    Tower(TickVerifier),
    Alpenglow(Marked),
}

/// Why a block is not valid.
#[derive(Debug, thiserror::Error)]
pub enum Dead {
    #[error("it is chained to block id {chained}, but its parent's is {parent}")]
    OtherParent { chained: BlockId, parent: BlockId },
    #[error("its entries cannot be read: {0}")]
    Entries(#[from] DecodeError),
    #[error("{0}")]
    Ticks(#[from] TickError),
    #[error("its entries do not follow from each other")]
    Chain,
    #[error("{0}")]
    Marked(#[from] MarkedError),
    #[error("its footer is not true: {0}")]
    Footer(#[from] FooterError),
    #[error("its header or UpdateParent marker names block {said} of slot {slot}, but it stands on {parent}")]
    Header { said: BlockId, slot: Slot, parent: BlockKey },
    #[error("{0}")]
    UpdateParent(#[from] UpdateParentError),
    #[error("it has an UpdateParent marker, and the feature alpenglow_fast_leader_handover is not active")]
    UpdateParentInactive,
    #[error("its UpdateParent marker names slot {parent}, which is below the root, slot {root}")]
    UpdateParentBelowRoot { parent: Slot, root: Slot },
    #[error("its bank hash is {ours} here, and {said} to its leader")]
    BankHash { ours: Hash, said: Hash },
    #[error("{0}")]
    Transactions(#[from] DeadBlock),
    #[error("{0}")]
    FecSet(tandem_ledger::InvalidFecSet),
    #[error("its shreds are not in the ledger any more")]
    Gone,
}

impl Building {
    /// `vote_account`: ours, whose votes are looked at one by one.
    pub fn begin(parent: &Arc<Bank>, slot: Slot, checked_before: Option<Hash>, vote_account: Option<Pubkey>) -> Self {
        Self::of(Bank::child(parent, slot), parent, checked_before, vote_account)
    }

    /// `bank`: a new one on `parent`.
    fn of(bank: Arc<Bank>, parent: &Bank, checked_before: Option<Hash>, vote_account: Option<Pubkey>) -> Self {
        let rules = match bank.is_alpenglow() {
            true => Rules::Alpenglow(Marked::default()),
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
            finalized_id: None,
            records,
            vote_account,
            own_tower_votes,
            deferred_failure: None,
        }
    }

    /// Skips the signatures of the footer's certificates, because the cluster has finalized the block with this id.
    /// `finish` fails if another block was executed.
    pub fn trust_footer(&mut self, finalized_id: BlockId) {
        self.finalized_id = Some(finalized_id);
    }

    /// blockstore_processor.rs:check_chained_block_id (v4.4.0). A root without block id passes. Under Alpenglow the header says it.
    pub fn check_parent(&self, chained: Option<BlockId>) -> Result<(), Dead> {
        match (&self.rules, self.parent_id, chained) {
            (Rules::Tower(_), Some(parent), Some(chained)) if parent != chained => {
                Err(Dead::OtherParent { chained, parent })
            }
            _ => Ok(()),
        }
    }

    /// Executes the block's next components. `hears` gets their entries before they are checked.
    ///
    /// Before a possible UpdateParent marker a failure is not returned: the rest is skipped, and `finish` returns it.
    pub fn execute(&mut self, components: &[Component], hears: impl Fn(&[Entry])) -> Result<(), Dead> {
        if self.deferred_failure.is_some() {
            return Ok(());
        }
        let Err(dead) = self.execute_components(components, hears) else { return Ok(()) };
        // A transaction that came earlier may still turn out to be invalid.
        let dead = self.execution.wait().map_or_else(Dead::from, |_| dead);
        let is_last = components.last().is_some_and(|component| component.last_in_slot);
        match &self.rules {
            Rules::Alpenglow(marked) if !is_last && marked.may_be_discarded(&self.bank) => {
                self.deferred_failure = Some(dead);
                Ok(())
            }
            Rules::Alpenglow(_) | Rules::Tower(_) => Err(dead),
        }
    }

    fn execute_components(&mut self, components: &[Component], hears: impl Fn(&[Entry])) -> Result<(), Dead> {
        // All at once: the end of a component is no reason for a transaction to wait.
        let mut waiting = Vec::new();
        for component in components {
            let entries = match &mut self.rules {
                Rules::Tower(ticks) => {
                    let entries = component.entries()?;
                    // The ticks first: they bound how much hashing a leader can make us do.
                    ticks.check(&entries, component.last_in_slot)?;
                    entries
                }
                Rules::Alpenglow(marked) => match marked.read(component, &self.bank, self.parent_id)? {
                    MarkedPart::Header(_) => continue,
                    MarkedPart::Entries(entries) => entries,
                    MarkedPart::Footer(footer) => {
                        self.run_to_footer(std::mem::take(&mut waiting), &footer)?;
                        continue;
                    }
                    MarkedPart::Tick(tick) => vec![tick],
                },
            };
            hears(&entries);
            waiting.extend(entries);
        }
        self.run(waiting)
    }

    /// The footer's certificates are checked while the last transactions run.
    fn run_to_footer(&mut self, entries: Vec<Entry>, footer: &Footer) -> Result<(), Dead> {
        let (bank, verify) = (self.bank.clone(), self.finalized_id.map_or(self.verify(), |_| Verify::Done));
        self.run(entries)?;
        let votes = bank.votes_of(footer, shred_version(&bank.genesis_hash(), &bank.hard_forks_before()), verify);
        let replayed = self.execution.wait()?;
        self.record(replayed);
        let began = Instant::now();
        bank.apply_votes(footer.time_ns, votes?)?;
        self.footer_time = began.elapsed();
        self.capture.set_footer(footer);
        Ok(())
    }

    fn run(&mut self, entries: Vec<Entry>) -> Result<(), Dead> {
        let Some(last) = entries.last() else { return Ok(()) };
        if self.verify() == Verify::Signatures && !verify_chain(&self.last_hash, &entries) {
            return Err(Dead::Chain);
        }
        self.last_hash = last.hash;
        entries.iter().for_each(|entry| self.capture.add_entry(entry.num_hashes, entry.hash, entry.transactions.len()));
        self.capture.release(entries.len());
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

    /// Returns whether the stream waits for transactions that are still running. The end of a complete block is left
    /// for `finish`, so that the vote comes first.
    pub fn has_unstreamed(&self) -> bool {
        self.capture.is_waiting() && self.deferred_failure.is_none() && !self.bank.is_complete()
    }

    /// Returns the next entries that have been executed and verified, for the stream.
    pub fn take_run(&mut self) -> Option<Run<TransactionRecord>> {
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

    fn verify(&self) -> Verify {
        if self.checked_before.is_some() { Verify::Done } else { Verify::Signatures }
    }

    /// Freezes the bank, if the block is whole. `ledger` has the shreds it came in. Not to be called again.
    pub fn finish(&mut self, ledger: &LedgerReader) -> Result<Finished, Dead> {
        if let Some(dead) = self.deferred_failure.take() {
            return Err(dead);
        }
        let bank = self.bank.clone();
        if !bank.is_complete() {
            self.execution.wait()?;
            return Err(Dead::Ticks(TickError::TooFewTicks));
        }
        let id = match &self.rules {
            Rules::Tower(_) => ledger.block_id(bank.slot()),
            Rules::Alpenglow(marked) => marked.block_id(ledger, bank.slot()),
        };
        let id = id.filter(|id| self.finalized_id.is_none_or(|finalized| finalized == *id)).ok_or(Dead::Gone)?;
        if self.checked_before.is_none() {
            check_fec_sets(&bank, ledger)?;
        }
        let began = Instant::now();
        bank.freeze();
        let timings = ReplayTimings { footer: self.footer_time, freeze: began.elapsed(), ..self.execution.timings() };
        if let Rules::Alpenglow(marked) = &self.rules {
            marked.check_hash(bank.hash())?;
        }
        bank.set_block_id(id);
        let (records, own_tower_votes) = (std::mem::take(&mut self.records), std::mem::take(&mut self.own_tower_votes));
        let capture = std::mem::take(&mut self.capture);
        Ok(Finished { bank, records, capture, own_tower_votes, hash_before: self.checked_before, timings })
    }
}

/// Of all transactions.
pub fn signatures_of(entries: &[Entry]) -> Vec<Signature> {
    let transactions = entries.iter().flat_map(|entry| &entry.transactions);
    transactions.filter_map(|transaction| transaction.signatures.first().copied()).collect()
}

pub struct Finished {
    pub bank: Arc<Bank>,
    pub records: Vec<TransactionRecord>,
    /// Holds the entries that the stream has not had yet.
    pub capture: BlockCapture,
    /// What names our vote account, refused transactions too.
    pub own_tower_votes: Vec<VersionedTransaction>,
    /// What freezing it gave the last time.
    pub hash_before: Option<Hash>,
    pub timings: ReplayTimings,
}

#[cfg(test)]
mod tests;
