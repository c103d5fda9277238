//! Sends a transaction again until its outcome is known or the write timeout has passed.

use {
    super::{Ended, PromiseStore, patience::Patience},
    crate::error::RecordError,
    std::time::Duration,
    tandem_fence::protocol::{self, Fault, InFlight, Operation, Step},
};

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(200);

impl PromiseStore {
    /// Performs a write of the owner. Any failure ends the owned term, because the store's content is then unknown.
    pub(super) fn write<O: Operation>(&mut self, operation: O) -> Result<O::Output, RecordError> {
        self.drive(operation).map_err(|ended| {
            let store = self.kv.describe();
            let error = match ended {
                Ended::Fault(Fault::Fenced { owner }) => {
                    let by = protocol::describe_owner(owner.as_deref());
                    RecordError::Fenced { by, successor: owner.filter(|owner| owner.handover.is_some()) }
                }
                Ended::Fault(Fault::Quarantined(quarantine)) => {
                    let reason = quarantine.to_string();
                    self.quarantine = Some(reason.clone());
                    RecordError::Quarantined { store, reason }
                }
                Ended::TimedOut { unresolved, source } => RecordError::StoreLost { store, unresolved, source },
            };
            let ended = std::mem::replace(&mut self.tenure, Err(error.to_string()));
            self.handed_over = ended.ok().filter(|_| matches!(error, RecordError::Fenced { successor: Some(_), .. }));
            error
        })
    }

    /// Sends an operation until its outcome is known or time is up.
    pub(super) fn drive<O: Operation>(&mut self, operation: O) -> Result<O::Output, Ended> {
        let mut flight = InFlight::new(operation);
        let gave_up_at = self.gave_up_at.take().filter(|_| self.tenure.is_ok());
        let mut patience = Patience::from(self.pace.now(), self.limits, gave_up_at);
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let (answer, shown) = self.ask(flight.txn(), &mut patience);
            let source = match flight.handle(&mut self.knowledge, answer) {
                Ok(Step::Done(output)) => return Ok(output),
                Ok(Step::Again(source)) => source,
                Err(fault) => return Err(Ended::Fault(self.refused(fault, shown))),
            };
            if flight.unresolved() {
                let (answer, shown) = self.ask(&flight.read_back(), &mut patience);
                match flight.handle_read_back(&mut self.knowledge, answer) {
                    Ok(Some(output)) => return Ok(output),
                    Ok(None) => {}
                    Err(fault) => return Err(Ended::Fault(self.refused(fault, shown))),
                }
            }
            let paused_at = self.pace.now();
            if !patience.outlasts(pause, paused_at) {
                self.gave_up_at = Some(paused_at);
                return Err(Ended::TimedOut { unresolved: flight.unresolved(), source });
            }
            if pause == RETRY_PAUSE_MIN {
                tracing::warn!(store = self.kv.describe(), error = %source, "the vote store did not answer, asking again");
            }
            self.pace.pause(pause);
            patience.ran(paused_at, pause, self.pace.now());
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }
}
