//! Turns watched changes of vote store keys into failover events. These only speed up a handover, so they may be lost.

use {
    crate::inputs::FailoverInput,
    tandem_coordination::{
        audit_log::LogRecord,
        hints::{HeartbeatRecord, HoldRecord},
        intent::IntentRecord,
        legacy,
    },
    tandem_fence::{
        Keys,
        kv::{KeyValue, WatchEvent},
        records::{OwnerRecord, Record},
    },
    tandem_role::event::Event,
};

/// An input for the role driver that results from a change in the vote store.
pub enum Hint {
    Failover(FailoverInput),
    Event(Box<Event>),
}

/// The vote store keys of one identity whose changes matter to the role driver.
pub struct WatchedKeys {
    owner: String,
    intent: String,
    hold: String,
    alive: String,
    /// The key prefix of the vote store's audit log.
    logs: String,
    /// The keys whose changes show that the voting machine is alive: its heartbeat, tower and highest leader slot.
    signs: [String; 3],
    /// agave's `<identity>/instance` key in etcd, which is all that an agave node writes when it takes the identity.
    agave: Option<String>,
}

impl WatchedKeys {
    /// Selects the vote store keys to watch for one identity.
    pub fn new(keys: &Keys) -> Self {
        Self {
            owner: keys.owner(),
            intent: keys.intent(),
            hold: keys.hold(),
            alive: keys.alive(),
            logs: keys.logs(),
            signs: [keys.alive(), keys.tower(), keys.window()],
            agave: keys.agave().map(|agave| agave.instance.clone()),
        }
    }

    /// Converts a watch event into inputs for the role driver.
    pub fn hints(&self, event: WatchEvent) -> Vec<Hint> {
        let mut hints = Vec::new();
        if let WatchEvent::Put(entry) = &event {
            hints.extend(self.heartbeat(entry).map(FailoverInput::Heartbeat).map(Hint::Failover));
            hints.extend(self.sign(entry).map(Hint::Failover));
        }
        hints.extend(self.event(event).map(Box::new).map(Hint::Event));
        hints
    }

    /// Decodes the voting machine's heartbeat. Returns `None` if that machine reports being unable to vote, because
    /// such a heartbeat must not keep a standby from taking over.
    fn heartbeat(&self, entry: &KeyValue) -> Option<HeartbeatRecord> {
        (entry.key == self.alive)
            .then(|| HeartbeatRecord::decode(&entry.value).ok())?
            .filter(|heartbeat| heartbeat.may_vote)
    }

    fn sign(&self, entry: &KeyValue) -> Option<FailoverInput> {
        let revision = entry.mod_revision;
        let is_mute = || HeartbeatRecord::decode(&entry.value).is_ok_and(|heartbeat| !heartbeat.may_vote);
        if entry.key == self.alive && is_mute() {
            None
        } else if self.signs.contains(&entry.key) {
            Some(FailoverInput::OwnerWrite(revision))
        } else if entry.key == self.hold {
            let hold = HoldRecord::decode(&entry.value).unwrap_or_else(|_| HoldRecord::unreadable());
            Some(FailoverInput::Hold(Box::new(hold)))
        } else if entry.key == self.owner {
            Some(FailoverInput::Owner { record: Box::new(OwnerRecord::decode(&entry.value).ok()?), revision })
        } else if entry.key.starts_with(&self.logs) {
            let log = LogRecord::decode(&entry.value).ok()?;
            Some(FailoverInput::Released { term: log.term, cause: legacy::logged_cause(&log)? })
        } else {
            None
        }
    }

    fn event(&self, event: WatchEvent) -> Option<Event> {
        match event {
            WatchEvent::Put(entry) if entry.key == self.owner => {
                Some(Event::OwnerChanged(OwnerRecord::decode(&entry.value).ok().map(Box::new)))
            }
            WatchEvent::Put(entry) if entry.key == self.intent => {
                IntentRecord::decode(&entry.value).ok().map(|intent| Event::IntentSeen(Box::new(intent)))
            }
            WatchEvent::Put(entry) if entry.key == self.hold || self.agave.as_ref() == Some(&entry.key) => {
                Some(Event::OwnerChanged(None))
            }
            WatchEvent::Gap => Some(Event::OwnerChanged(None)),
            WatchEvent::Put(_) | WatchEvent::Deleted { .. } => None,
        }
    }
}
