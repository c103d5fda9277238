//! The transaction batches that a BAM node sends, each of which gets exactly one result in reply.

use {
    super::messages::{self, BatchResult, Committed, Executed, IndexedError, NotCommitted, Outcome, Reason},
    tandem_types::Slot,
    tokio::sync::mpsc,
};

/// Transactions that BAM has ordered next for the block. Their signatures are not verified.
pub struct Batch {
    /// The last slot in which the batch may be executed.
    pub last_slot: Slot,
    /// Whether one failed transaction reverts the batch. A non-atomic batch has one, which commits even if it fails.
    pub is_atomic: bool,
    /// The batch's one to five serialized transactions, or the reason why it is malformed.
    pub packets: Result<Vec<Vec<u8>>, Refusal>,
    pub reply: Reply,
}

/// The reason why a BAM batch was not committed. An index identifies a transaction within the batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The leader's block ended while a worker thread was processing the batch.
    BlockClosed,
    OutsideLeaderSlot,
    QueueFull,
    Empty,
    InconsistentFlags,
    /// The transaction has a bad size, form, signature or lookup table.
    Malformed(usize),
    Vote(usize),
    /// The index of the failed transaction in the batch, and the variant number of its `TransactionError`.
    Transaction(usize, u32),
}

/// The handle that sends one batch's result to the BAM node. Dropping it unused sends `Refusal::OutsideLeaderSlot`.
pub struct Reply {
    seq_id: u32,
    results: Option<mpsc::Sender<BatchResult>>,
}

impl Batch {
    /// Validates a batch message from the BAM node. The batch's execution result will be sent to `results`.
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
    /// Reports to the BAM node that the batch's transactions were committed to the block.
    pub fn committed(mut self, transactions: Vec<Executed>) {
        self.send(Outcome::Committed(Committed { transactions }));
    }

    /// Reports to the BAM node that none of the batch's transactions was committed, and why.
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
