//! Describes a batch of BAM, and makes sure that each gets exactly one result.

use {
    super::messages::{self, BatchResult, Committed, Executed, IndexedError, NotCommitted, Outcome, Reason},
    tandem_types::Slot,
    tokio::sync::mpsc,
};

/// Transactions that BAM has ordered next for the block. Their signatures are not verified.
pub struct Batch {
    /// The batch may not run in a later slot.
    pub last_slot: Slot,
    /// The transactions are committed only if all succeed. Otherwise there is one, which is committed even if it fails.
    pub is_atomic: bool,
    /// Holds one to five transactions, or why the batch has no valid form.
    pub packets: Result<Vec<Vec<u8>>, Refusal>,
    pub reply: Reply,
}

/// Says why a batch is not committed. The indexes are those of its transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The block was closed while a worker had the batch.
    BlockClosed,
    OutsideLeaderSlot,
    QueueFull,
    Empty,
    InconsistentFlags,
    /// The transaction has a bad size, form, signature or lookup table.
    Malformed(usize),
    Vote(usize),
    /// Holds the index, and the place of the error among the variants of `TransactionError`.
    Transaction(usize, u32),
}

/// Sends the result of one batch. If it is dropped before, the result is `Refusal::OutsideLeaderSlot`.
pub struct Reply {
    seq_id: u32,
    results: Option<mpsc::Sender<BatchResult>>,
}

impl Batch {
    /// Checks the form of a batch. Its result will go to `results`.
    pub fn new(batch: messages::Batch, results: mpsc::Sender<BatchResult>) -> Self {
        let messages::Batch { seq_id, max_schedule_slot: last_slot, packets } = batch;
        let reverts =
            |packet: &messages::Packet| packet.meta.iter().flat_map(|meta| &meta.flags).any(|it| it.revert_on_error);
        let is_atomic = packets.iter().all(reverts);
        let refusal = match packets.len() {
            0 => Some(Refusal::Empty),
            6.. => Some(Refusal::Malformed(0)),
            2.. if !is_atomic => Some(Refusal::InconsistentFlags),
            _ => packets.iter().position(|packet| packet.data.len() > TRANSACTION_BYTES_MAX).map(Refusal::Malformed),
        };
        let packets = refusal.map_or_else(|| Ok(packets.into_iter().map(|packet| packet.data).collect()), Err);
        Self { last_slot, is_atomic, packets, reply: Reply { seq_id, results: Some(results) } }
    }
}

impl Reply {
    /// Reports that the transactions are in an entry of the block.
    pub fn committed(mut self, transactions: Vec<Executed>) {
        self.send(Outcome::Committed(Committed { transactions }));
    }

    /// Reports that the batch has left no trace.
    pub fn refuse(mut self, refusal: Refusal) {
        self.send(refusal.outcome());
    }

    fn send(&mut self, outcome: Outcome) {
        if let Some(results) = self.results.take() {
            let _the_session_has_ended = results.try_send(BatchResult { seq_id: self.seq_id, outcome: Some(outcome) });
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.send(Refusal::OutsideLeaderSlot.outcome());
    }
}

impl Refusal {
    fn outcome(self) -> Outcome {
        let at = |index: usize, reason: u32| IndexedError { index: index as u32, reason: reason as i32 };
        let reason = match self {
            Self::BlockClosed => Reason::Scheduling(0),
            Self::OutsideLeaderSlot => Reason::Scheduling(1),
            Self::QueueFull => Reason::Scheduling(2),
            Self::Empty => Reason::Deserialization(at(0, 0)),
            Self::InconsistentFlags => Reason::Deserialization(at(0, 1)),
            Self::Malformed(index) => Reason::Deserialization(at(index, 4)),
            Self::Vote(index) => Reason::Deserialization(at(index, 6)),
            Self::Transaction(index, error @ ..=38) => Reason::Transaction(at(index, error)),
            // BAM knows no later variant, and takes `InstructionError` for them.
            Self::Transaction(index, _) => Reason::Transaction(at(index, 8)),
        };
        Outcome::NotCommitted(NotCommitted { reason: Some(reason) })
    }
}

const TRANSACTION_BYTES_MAX: usize = 4_096;
