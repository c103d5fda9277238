//! Sends a transaction again until its outcome is known or the write timeout has passed.

use {
    super::{OperationError, VoteStore, retry_budget::RetryBudget},
    crate::error::RecordError,
    std::time::Duration,
    tandem_fence::protocol::{self, Fault, Operation, PendingOperation, Step},
};

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

impl VoteStore {
    /// Writes as the identity's owner. Any failure ends our ownership, because the stored state is then unknown.
    pub(super) fn write<O: Operation>(&mut self, operation: O) -> Result<O::Output, RecordError> {
        self.drive(operation).map_err(|ended| {
            let store = self.kv.describe();
            let error = match ended {
                OperationError::Fault(Fault::Fenced { owner }) => {
                    let by = protocol::describe_owner(owner.as_deref());
                    RecordError::Fenced { by, successor: owner.filter(|owner| owner.handover.is_some()) }
                }
                OperationError::Fault(Fault::Quarantined(quarantine)) => {
                    let reason = quarantine.to_string();
                    self.quarantine = Some(reason.clone());
                    RecordError::Quarantined { store, reason }
                }
                OperationError::TimedOut { unresolved, source } => RecordError::StoreLost { store, unresolved, source },
            };
            let ended = std::mem::replace(&mut self.owned_term, Err(error.to_string()));
            self.handed_over = ended.ok().filter(|_| matches!(error, RecordError::Fenced { successor: Some(_), .. }));
            error
        })
    }

    /// Sends an operation until its outcome is known or time is up.
    pub(super) fn drive<O: Operation>(&mut self, operation: O) -> Result<O::Output, OperationError> {
        let mut flight = PendingOperation::new(operation);
        let gave_up_at = self.gave_up_at.take().filter(|_| self.owned_term.is_ok());
        let mut retry_budget = RetryBudget::from(self.retry_clock.now(), self.limits, gave_up_at);
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let (answer, shown) = self.ask(flight.txn(), &mut retry_budget);
            let source = match flight.handle(&mut self.seen_revision, answer) {
                Ok(Step::Done(output)) => return Ok(output),
                Ok(Step::Again(source)) => source,
                Err(fault) => return Err(OperationError::Fault(self.refused(fault, shown))),
            };
            if flight.unresolved() {
                let (answer, shown) = self.ask(&flight.read_back(), &mut retry_budget);
                match flight.handle_read_back(&mut self.seen_revision, answer) {
                    Ok(Some(output)) => return Ok(output),
                    Ok(None) => {}
                    Err(fault) => return Err(OperationError::Fault(self.refused(fault, shown))),
                }
            }
            let paused_at = self.retry_clock.now();
            if !retry_budget.allows_retry(pause, paused_at) {
                self.gave_up_at = Some(paused_at);
                return Err(OperationError::TimedOut { unresolved: flight.unresolved(), source });
            }
            if pause == RETRY_PAUSE_MIN {
                tracing::warn!(store = self.kv.describe(), error = %source, "the vote store did not answer, asking again");
            }
            self.retry_clock.pause(pause);
            retry_budget.extend_if_paused(paused_at, pause, self.retry_clock.now());
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }
}
