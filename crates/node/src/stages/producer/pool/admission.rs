//! Decides which transactions and bundles get into the pool.

use {
    super::{TransactionPool, Work},
    crate::{
        stages::tpu::is_simple_vote,
        topology::{VerifiedBundle, VerifiedTransaction},
    },
    solana_svm_transaction::svm_message::{SVMMessage, SVMStaticMessage},
    solana_transaction_error::TransactionError,
    tandem_bank::{Bank, PackingFigures},
    tandem_producer::scheduler::{Conflict, DropReason, Queue, Unit},
    tandem_types::{Pubkey, VersionedTransaction},
    tandem_wire::vote_tx::ParsedVote,
};

/// Names the reason of a refusal, as the label of its metric.
type Refusal = &'static str;

impl TransactionPool {
    /// Queues a transaction that a child of `bank` could process, and counts any other.
    pub fn insert(&mut self, transaction: VerifiedTransaction, bank: &Bank) {
        if let Err(refusal) = self.admit_transaction(transaction, bank) {
            self.views.figures.scheduler.dropped.add(refusal);
        }
    }

    /// Queues a transaction again whose block was given up. Its signatures were verified when it first came.
    pub fn insert_again(&mut self, transaction: VersionedTransaction, bank: &Bank) {
        if let Some(verified) = already_verified(transaction) {
            self.insert(verified, bank);
        }
    }

    /// Queues a bundle, or counts its refusal. Its payers are not checked, because the bundle itself may fund them.
    pub fn insert_bundle(&mut self, VerifiedBundle(transactions): VerifiedBundle, bank: &Bank) {
        match self.describe(Queue::Bundles, transactions, bank) {
            Ok((unit, work)) => self.enqueue(unit, work),
            Err(refusal) => self.views.figures.scheduler.bundles.add(refusal),
        }
    }

    /// Queues the leader's own tip crank for the block of `bank`. Returns false if that bank cannot take it.
    pub fn insert_crank(&mut self, crank: VersionedTransaction, bank: &Bank) -> bool {
        let described = already_verified(crank).and_then(|crank| self.describe(Queue::TipCrank, [crank], bank).ok());
        described.map(|(unit, work)| self.enqueue(unit, work)).is_some()
    }

    fn admit_transaction(&mut self, verified: VerifiedTransaction, bank: &Bank) -> Result<(), Refusal> {
        // Under Alpenglow a vote transaction decides nothing, so it competes and pays like any other.
        let vote = (verified.is_vote && !bank.is_alpenglow()).then(|| vote_conflict(&verified.transaction)).flatten();
        let queue = if vote.is_some() { Queue::Votes } else { Queue::Transactions };
        let (mut unit, work) = self.describe(queue, [verified], bank)?;
        let tx = &work.transactions[0];
        (unit.message_hash, unit.conflict) = (Some(*tx.message_hash()), vote);
        let Some((payer, fee)) = work.fee else {
            // A vote is not checked, because it may be for a block that is not replayed here yet.
            self.enqueue(unit, work);
            return Ok(());
        };
        let arrival = bank.check_arrival(tx, fee).map_err(|error| refusal_of(&error))?;
        unit.conflict = arrival.nonce.map(|account| Conflict::Nonce { account, value: *tx.recent_blockhash() });
        self.enqueue(unit, work);
        self.fit_offers(&payer, arrival.spendable, bank);
        Ok(())
    }

    /// Drops offers of a payer until it can pay for all: first leading ones that cannot land any more, then the worst.
    fn fit_offers(&mut self, payer: &Pubkey, spendable: u64, bank: &Bank) {
        for id in Vec::from_iter(self.payers.overdrawn(payer, spendable).take(OFFERS_CHECKED_MAX)) {
            let Work { transactions, fee, .. } = &self.waiting[&id];
            match bank.check_arrival(&transactions[0], fee.map_or(0, |(_, fee)| fee)) {
                Ok(_) => {}
                Err(TransactionError::AlreadyProcessed) => self.remove(id, DropReason::Processed),
                Err(TransactionError::BlockhashNotFound) => self.remove(id, DropReason::Expired),
                Err(_) => self.remove(id, DropReason::Unpaid),
            }
        }
        loop {
            let Some(worst) = self.payers.overdrawn(payer, spendable).next_back() else { return };
            self.remove(worst, DropReason::Unpaid);
        }
    }

    /// Prepares the transactions of one unit, and sums what they pay, cost and lock.
    fn describe(
        &self,
        queue: Queue,
        transactions: impl IntoIterator<Item = VerifiedTransaction>,
        bank: &Bank,
    ) -> Result<(Unit, Work), Refusal> {
        let (id, prepared_by) = (self.next_id, bank.prepared_by());
        let lifetime = if queue.is_atomic() { BUNDLE_BLOCKS_MAX } else { BLOCKHASH_BLOCKS_MAX };
        let mut unit = Unit::empty(id, queue, bank.block_height() + lifetime);
        // An ordinary transaction is alone in its unit, and a vector would otherwise make room for four.
        let (prepared, costs) = (Vec::with_capacity(1), Vec::with_capacity(1));
        let mut work = Work {
            id,
            queue,
            transactions: prepared,
            costs,
            prepared_by,
            fee: None,
            priority: 0,
            copied_bytes: 0,
            is_prefetched: false,
        };
        for VerifiedTransaction { transaction, bytes, message_hash, .. } in transactions {
            let tx = bank.prepare_hashed(transaction, message_hash).map_err(|_| "invalid")?;
            let PackingFigures { reward, fee, cost, alloc_bytes, asked } =
                bank.packing_figures(&tx).ok_or("invalid")?;
            unit.transactions += 1;
            unit.reward = unit.reward.saturating_add(reward);
            unit.cost = unit.cost.saturating_add(cost);
            unit.alloc_bytes = unit.alloc_bytes.saturating_add(alloc_bytes);
            unit.entry_bytes += bytes;
            for (index, key) in tx.account_keys().iter().enumerate() {
                if tx.is_writable(index) { unit.writes.push(*key) } else { unit.reads.push(*key) }
            }
            let last_valid = bank.blockhash_last_valid_block_height(tx.recent_blockhash());
            if let Some(height) = last_valid.filter(|height| *height >= bank.block_height()) {
                unit.last_block_height = unit.last_block_height.min(height);
            }
            work.fee = (queue == Queue::Transactions).then(|| (*tx.fee_payer(), fee));
            work.transactions.push(tx);
            work.costs.push(asked);
        }
        if unit.transactions > 1 {
            unit.merge_accounts();
        }
        work.priority = unit.priority();
        Ok((unit, work))
    }
}

fn already_verified(transaction: VersionedTransaction) -> Option<VerifiedTransaction> {
    let (bytes, message_hash) = (wincode::serialized_size(&transaction).ok()?, transaction.message.hash());
    Some(VerifiedTransaction { is_vote: is_simple_vote(&transaction), transaction, bytes, message_hash })
}

fn vote_conflict(transaction: &VersionedTransaction) -> Option<Conflict> {
    let vote = ParsedVote::of(transaction).ok()?;
    Some(Conflict::Vote { account: vote.vote_account, slot: vote.last_slot()? })
}

fn refusal_of(error: &TransactionError) -> Refusal {
    use TransactionError::{
        AccountNotFound, AlreadyProcessed, BlockhashNotFound, InsufficientFundsForFee, InsufficientFundsForRent,
        InvalidAccountForFee,
    };
    match error {
        AlreadyProcessed => "duplicate",
        BlockhashNotFound => "expired",
        AccountNotFound | InvalidAccountForFee | InsufficientFundsForFee | InsufficientFundsForRent { .. } => {
            "fee_payer"
        }
        _ => "invalid",
    }
}

/// This bounds the work that one arrival causes, however many offers its payer has.
const OFFERS_CHECKED_MAX: usize = 4;
/// A blockhash is good for this many blocks. A transaction with a durable nonce waits no longer than that either.
const BLOCKHASH_BLOCKS_MAX: u64 = 150;
/// A bundle is dropped at the end of the leader window, or after this many blocks if the window is missed.
const BUNDLE_BLOCKS_MAX: u64 = 16;
