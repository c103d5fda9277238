//! Decides when a notification is due for one destination, such as Slack, and which failover machine sends it.
//!
//! There is no I/O and no event queue. The outbox compares the current health and voting machine with those last
//! reported to the destination, which both machines share. So if one machine dies before sending, the other sees the
//! same difference and sends it. A crash in the second after a delivery can repeat a message, but never lose one.

#[cfg(test)]
mod tests;

use {
    crate::{Message, SendError},
    std::time::Duration,
    tandem_status::{
        check::Check,
        health::{Delivery, OtherDeliveries, OwnerReport, SentState},
    },
};

/// The inputs for deciding on a notification: health checks, the voting machine, and what other machines have sent.
pub(crate) struct View<'a> {
    /// The template for notifications, which names the identity, this machine and the time, but no changes.
    pub header: Message,
    pub checks: Vec<&'a Check>,
    pub owner: Option<&'a OwnerReport>,
    /// The notifications that other machines have sent, or `None` until it is known whether another machine runs.
    pub others: Option<&'a OtherDeliveries>,
}

/// The tracker of sent and due notifications for one destination. Its times are offsets from an arbitrary moment.
pub(crate) struct Outbox {
    pub delivery: Delivery,
    differs_since: Option<Duration>,
    /// The notification that is being sent, and the `SentState` to save once it is delivered.
    pending: Option<(Message, SentState)>,
    retry_at: Duration,
}

impl Outbox {
    /// Creates an outbox for one destination. `delivery` says which notifications that destination already has.
    pub fn new(delivery: Delivery) -> Self {
        Self { delivery, differs_since: None, pending: None, retry_at: Duration::ZERO }
    }

    /// Returns the notification that this machine should send now, if any. Report the outcome to [`Self::note_result`].
    pub fn poll(&mut self, now: Duration, view: View<'_>) -> Option<Message> {
        let receiver = self.delivery.receiver.clone();
        let others = view.others.iter().flat_map(|others| &others.deliveries).filter(|it| it.receiver == receiver);
        if let Some(newer) =
            others.clone().filter(|it| it.sent.serial > self.delivery.sent.serial).max_by_key(|it| it.sent.serial)
        {
            self.settle(newer.sent.clone());
        }
        // The first owner that a receiver could hear of is no change.
        self.delivery.sent.owner = self.delivery.sent.owner.take().or_else(|| view.owner.cloned());
        let is_outdated = view.others.is_some_and(|others| others.is_outdated);
        let rank = |it: &Delivery| (if is_outdated { 0 } else { it.failed_rounds() }, it.started_unix_ms);
        let is_sender = view.others.is_some() && others.clone().all(|other| rank(&self.delivery) <= rank(other));
        if self.pending.is_none() || !is_sender {
            self.pending = self.due_message(now, view).filter(|_| is_sender);
        }
        self.pending.as_ref().filter(|_| now >= self.retry_at).map(|(message, _)| message.clone())
    }

    /// Records whether the message that `poll` last returned was delivered.
    pub fn note_result(&mut self, now: Duration, result: Result<(), SendError>) {
        let Some((message, state)) = self.pending.take() else { return };
        let Err(error) = result else {
            return self.settle(SentState { serial: state.serial.saturating_add(1), ..state });
        };
        let backoff = Duration::from_secs(1 << self.delivery.failures.min(6));
        self.retry_at = now + backoff.max(error.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
        self.delivery.failures = self.delivery.failures.saturating_add(1);
        self.delivery.error = Some(error.reason);
        // A fault is told even if it ends before the receiver is back. A message that was refused is made anew.
        self.pending = (!error.is_refused).then_some((message, state));
    }

    fn due_message(&mut self, now: Duration, view: View<'_>) -> Option<(Message, SentState)> {
        let mut message = view.header;
        let state = message.compare(&self.delivery.sent, &view.checks, view.owner);
        if message.is_empty() {
            self.settle(state);
            return None;
        }
        let is_changed = message.has_worse_check() || message.owner_change.is_some();
        let lasted = now.saturating_sub(*self.differs_since.get_or_insert(now));
        (lasted >= if is_changed { GATHER_FOR } else { RECOVERED_AFTER }).then_some((message, state))
    }

    fn settle(&mut self, sent: SentState) {
        (self.delivery.sent, self.delivery.failures, self.delivery.error) = (sent, 0, None);
        (self.differs_since, self.pending) = (None, None);
    }
}

/// How long a notification is delayed, so that all health checks that one fault breaks are reported in one message. A
/// fault that ends sooner is not reported at all.
const GATHER_FOR: Duration = Duration::from_secs(6);
/// The delay before a recovery is notified, so that a flapping health check causes few messages.
const RECOVERED_AFTER: Duration = Duration::from_secs(15);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
