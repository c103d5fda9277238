//! Sends the waiting transactions to the next owner when this machine stops leading.

use {
    super::BlockBuilder,
    crate::stages::forwarding::send_to_owner,
    std::{collections::VecDeque, time::Duration},
    tandem_types::MonoTime,
};

/// Goes through the queue twice, because the TPU stage may still be verifying what it has taken as the owner.
#[derive(Default)]
pub(super) struct QueueHandover {
    passes_left: u8,
    next_pass: MonoTime,
    /// The transactions with lower ids were there in the last pass.
    first_new_id: u64,
    unsent: VecDeque<u64>,
}

impl QueueHandover {
    pub(super) fn begin(&mut self) {
        *self = Self { passes_left: 2, ..Self::default() };
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.passes_left > 0 || !self.unsent.is_empty()
    }
}

impl BlockBuilder {
    /// Sends some of the transactions, once those of an abandoned block are back in the queue.
    pub(super) fn pass_queue_on(&mut self, now: MonoTime) {
        let QueueHandover { passes_left, next_pass, first_new_id, unsent } = &mut self.handover;
        if *passes_left > 0 && now >= *next_pass && self.discarded.is_empty() {
            unsent.extend(self.pool.best().filter(|id| *id >= *first_new_id).take(PASSED_ON_MAX));
            (*passes_left, *next_pass, *first_new_id) =
                (*passes_left - 1, now + SECOND_PASS_AFTER, self.pool.next_id());
        }
        for bytes in unsent.drain(..unsent.len().min(PASSED_ON_PER_STEP)).filter_map(|id| self.pool.wire_bytes(id)) {
            send_to_owner(&self.shared.relay, &self.out.forwards, bytes.into(), false);
        }
    }
}

/// The relay's queue and the other machine's link hold this many, beside what arrives meanwhile.
const PASSED_ON_MAX: usize = 10_000;
const PASSED_ON_PER_STEP: usize = 128;
const SECOND_PASS_AFTER: Duration = Duration::from_millis(100);
