//! Watches etcd keys and delivers their changes on a channel. After an interruption, a `Gap` event tells the receiver
//! to read the keys again. It is sent once the new watch is active, so that no change after that read is missed.
//! Watches only speed up failover. Double-vote protection never depends on them.

use {
    crate::kv::{Core, EtcdKv, key_value},
    crossbeam_channel::{Receiver, Sender, TrySendError, bounded},
    etcd_client::{EventType, WatchOptions, WatchResponse},
    std::{
        sync::{Arc, Weak, mpsc},
        time::Duration,
    },
    tandem_fence::kv::WatchEvent,
    tokio::time,
};

impl EtcdKv {
    /// Watches all keys that start with `prefix`, until the receiver or the store is dropped. Returns once the watch is
    /// in place, so no change after a later read is missed. If no member answers in time, the first event is a `Gap`.
    pub fn watch(&self, prefix: &str) -> Receiver<WatchEvent> {
        let (events, receiver) = bounded(EVENTS_MAX);
        let (placed, in_place) = mpsc::sync_channel(1);
        let watch =
            Watch { prefix: prefix.to_owned(), out: EventSender { events, missed: false }, placed: Some(placed) };
        self.threads.spawn(watch.run(Arc::downgrade(&self.core)));
        let _late_is_a_gap = in_place.recv_timeout(self.core.options.connect_timeout * 2);
        receiver
    }
}

struct Watch {
    prefix: String,
    out: EventSender,
    /// The channel that wakes the caller once the first watch is in place.
    placed: Option<mpsc::SyncSender<()>>,
}

struct EventSender {
    events: Sender<WatchEvent>,
    /// Whether events may have been lost, so that a `Gap` must be sent next.
    missed: bool,
}

/// The error that the receiver of the watch events was dropped.
struct ReceiverGone;

impl Watch {
    async fn run(mut self, core: Weak<Core>) {
        let mut pause = PAUSE_MIN;
        while let Some(core) = core.upgrade() {
            let member = core.order().remove(0);
            let stream = time::timeout(core.options.connect_timeout, self.open(&member)).await;
            // A watch must not keep the store alive.
            drop(core);
            let Ok(Some(mut stream)) = stream else {
                member.failed();
                time::sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
                self.out.missed = true;
                continue;
            };
            member.answered();
            pause = PAUSE_MIN;
            let in_time = self.placed.take().is_some_and(|placed| placed.send(()).is_ok());
            self.out.missed |= !in_time;
            if self.follow(&mut stream).await.is_err() {
                return;
            }
            member.failed();
            self.out.missed = true;
        }
    }

    async fn open(&self, member: &crate::member::Member) -> Option<etcd_client::WatchStream> {
        let options = WatchOptions::new().with_prefix().with_progress_notify();
        let mut stream = member.client().await.watch_client().watch(self.prefix.as_str(), Some(options)).await.ok()?;
        let first = stream.message().await.ok()??;
        (first.created() && !first.canceled()).then_some(stream)
    }

    /// Delivers the stream's events, and returns `Ok` when the stream is lost.
    async fn follow(&mut self, stream: &mut etcd_client::WatchStream) -> Result<(), ReceiverGone> {
        let mut silent = 0;
        loop {
            self.out.settle()?;
            match time::timeout(PROBE_EVERY, stream.message()).await {
                Ok(Ok(Some(response))) => {
                    silent = 0;
                    if response.canceled() {
                        return Ok(());
                    }
                    self.deliver(&response)?;
                }
                Ok(Ok(None) | Err(_)) => return Ok(()),
                Err(_elapsed) => {
                    // A member that is paused or cut off looks like one without changes, so request a progress report.
                    silent += 1;
                    if silent > SILENT_MAX || stream.request_progress().await.is_err() {
                        return Ok(());
                    }
                }
            }
        }
    }

    fn deliver(&mut self, response: &WatchResponse) -> Result<(), ReceiverGone> {
        for event in response.events() {
            let Some(kv) = event.kv().map(key_value) else { continue };
            self.out.put(match event.event_type() {
                EventType::Put => WatchEvent::Put(kv),
                EventType::Delete => WatchEvent::Deleted { key: kv.key, mod_revision: kv.mod_revision },
            })?;
        }
        Ok(())
    }
}

impl EventSender {
    fn put(&mut self, event: WatchEvent) -> Result<(), ReceiverGone> {
        self.settle()?;
        if self.missed {
            return Ok(());
        }
        match self.events.try_send(event) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => {
                self.missed = true;
                Ok(())
            }
            Err(TrySendError::Disconnected(_)) => Err(ReceiverGone),
        }
    }

    /// Sends a `Gap` event to tell the receiver that key changes were missed, if any were and the channel has room.
    fn settle(&mut self) -> Result<(), ReceiverGone> {
        if self.missed {
            match self.events.try_send(WatchEvent::Gap) {
                Ok(()) => self.missed = false,
                Err(TrySendError::Full(_)) => {}
                Err(TrySendError::Disconnected(_)) => return Err(ReceiverGone),
            }
        }
        Ok(())
    }
}

const EVENTS_MAX: usize = 1024;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const PROBE_EVERY: Duration = Duration::from_millis(500);
/// An etcd watch is reopened after this many unanswered progress requests in a row, which is two seconds of silence.
const SILENT_MAX: u32 = 3;

#[cfg(test)]
mod tests {
    use {super::*, tandem_fence::kv::KeyValue};

    fn put(n: u64) -> WatchEvent {
        WatchEvent::Put(KeyValue { key: "k".into(), value: vec![], mod_revision: n })
    }

    #[test]
    fn a_slow_reader_is_told_that_it_missed_something() {
        let (events, receiver) = bounded(2);
        let mut out = EventSender { events, missed: false };
        for n in 1..=3 {
            assert!(out.put(put(n)).is_ok());
        }
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [put(1), put(2)]);
        assert!(out.put(put(4)).is_ok());
        assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [WatchEvent::Gap, put(4)]);
        drop(receiver);
        assert!(out.put(put(5)).is_err());
    }
}
