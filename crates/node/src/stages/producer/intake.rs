//! Transactions that wait for a block: handed to the packer by what they pay and lock.

use {
    crate::topology::VerifiedTransaction,
    ahash::AHashMap,
    solana_svm_transaction::svm_message::{SVMMessage, SVMStaticMessage},
    tandem_bank::{Asked, Bank, PreparedBy, PreparedTx, Verify},
    tandem_producer::pack::{BatchId, BlockLimits, Candidate, Drop, Outcome, Pack, PackConfig, VoteKey},
    tandem_types::VersionedTransaction,
    tandem_wire::vote_tx::ParsedVote,
};

pub struct Intake {
    pack: Pack,
    waiting: AHashMap<u64, Packed>,
    next_id: u64,
}

/// A transaction is prepared and costed when it comes, and handed on from then on, not copied.
pub struct Packed {
    pub id: u64,
    pub tx: PreparedTx,
    pub by: PreparedBy,
    pub asked: Asked,
}

pub struct PackedBatch {
    pub id: BatchId,
    pub transactions: Vec<Packed>,
}

/// What became of a batch.
pub struct Ended {
    pub id: BatchId,
    /// Of each that was packed.
    pub outcomes: Vec<Outcome>,
    /// Those that are to be tried once more.
    pub again: Vec<Packed>,
}

/// A few milliseconds of work: at a block's end what has begun is waited for.
const BATCH_COST_MAX: u64 = 2_000_000;

impl Intake {
    /// So many batches may be out at a time.
    pub fn new(batches_in_flight_max: usize) -> Self {
        let config = PackConfig {
            others_max: 20_000,
            votes_max: 4_000,
            batches_in_flight_max,
            batch_transactions_max: 64,
            batch_cost_max: BATCH_COST_MAX,
            scan_max: 1_000,
            conflicts_within_batch: true,
        };
        Self { pack: Pack::new(config), waiting: AHashMap::new(), next_id: 0 }
    }

    /// Takes a transaction in, if it could be processed on top of `bank`.
    pub fn insert(&mut self, verified: VerifiedTransaction, bank: &Bank) {
        let VerifiedTransaction { transaction, bytes: entry_bytes, message_hash, is_vote } = verified;
        let vote = if is_vote { vote_key(&transaction) } else { None };
        let Ok(prepared) = bank.prepare_hashed(transaction, message_hash) else { return };
        self.enqueue(prepared, entry_bytes, vote, bank);
    }

    /// Takes a transaction in again whose execution was discarded. Its signatures were checked when it first came.
    pub fn insert_again(&mut self, transaction: VersionedTransaction, bank: &Bank) {
        let Ok(entry_bytes) = wincode::serialized_size(&transaction) else { return };
        let Ok(prepared) = bank.prepare(transaction, Verify::Done) else { return };
        self.enqueue(prepared, entry_bytes, None, bank);
    }

    fn enqueue(&mut self, prepared: PreparedTx, entry_bytes: u64, vote: Option<VoteKey>, bank: &Bank) {
        let Some(figures) = bank.packing_figures(&prepared) else { return };
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        for (index, key) in prepared.account_keys().iter().enumerate() {
            if prepared.is_writable(index) { writes.push(*key) } else { reads.push(*key) }
        }
        let lifetime = bank.blockhash_last_valid_block_height(prepared.recent_blockhash());
        let candidate = Candidate {
            id: self.next_id,
            message_hash: *prepared.message_hash(),
            reward: figures.reward,
            cost: figures.cost,
            alloc_bytes: figures.alloc_bytes,
            entry_bytes,
            writes,
            reads,
            expires_after_height: lifetime.unwrap_or(bank.block_height() + 150),
            vote,
        };
        self.waiting.insert(
            self.next_id,
            Packed { id: self.next_id, tx: prepared, by: bank.prepared_by(), asked: figures.asked },
        );
        self.next_id += 1;
        let mut drops = Vec::new();
        self.pack.insert(candidate, &mut drops);
        self.drop_all(&drops);
    }

    /// Opens the budget of a block. `shreds_used` counts the slot's data shreds up to an UpdateParent marker: they
    /// still count towards the slot's shred limit, so the room for entries shrinks in proportion.
    pub fn begin_block(&mut self, bank: &Bank, shreds_used: u32) {
        let params = bank.slot_params();
        let shreds_left = u64::from(params.data_shreds_max.saturating_sub(shreds_used));
        let limits = bank.block_limits();
        let limits = BlockLimits {
            cost: limits.block_cost,
            account_cost: limits.account_cost,
            alloc_bytes: limits.allocated_bytes,
            entry_bytes: params.entry_bytes_max * shreds_left / u64::from(params.data_shreds_max),
        };
        let mut drops = Vec::new();
        self.pack.begin_block(bank.block_height(), limits, &mut drops);
        self.drop_all(&drops);
    }

    pub fn end_block(&mut self) {
        self.pack.end_block();
    }

    /// The best that can run beside those that are out, if one more may be.
    pub fn next_batch(&mut self) -> Option<PackedBatch> {
        let mut drops = Vec::new();
        let batch = self.pack.next_batch(&mut drops);
        self.drop_all(&drops);
        batch.map(|batch| PackedBatch {
            id: batch.id,
            transactions: batch.ids.iter().filter_map(|id| self.waiting.remove(id)).collect(),
        })
    }

    /// Its accounts are free for others.
    pub fn complete(&mut self, Ended { id, outcomes, again }: Ended) {
        let mut drops = Vec::new();
        self.pack.complete(id, &outcomes, &mut drops);
        self.waiting.extend(again.into_iter().map(|packed| (packed.id, packed)));
        self.drop_all(&drops);
    }

    fn drop_all(&mut self, drops: &[Drop]) {
        for drop in drops {
            self.waiting.remove(&drop.id);
        }
    }
}

fn vote_key(transaction: &VersionedTransaction) -> Option<VoteKey> {
    let vote = ParsedVote::of(transaction).ok()?;
    Some(VoteKey { account: vote.vote_account, slot: vote.last_slot()? })
}
