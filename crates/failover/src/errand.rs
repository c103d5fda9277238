//! Defines the background store calls that inform automatic failover and never decide who may sign. They bypass the
//! vote store's queue, so that no vote waits for them.

use {
    crate::orders::FailoverInput,
    std::time::Duration,
    tandem_fence::{
        Keys,
        hints::PresenceRecord,
        kv::Kv,
        protocol::{Operation, ReadPulse},
    },
    tandem_tower_storage::{Beater, SignOfLife, Skipped, announce, look},
    tandem_types::{InstanceId, Term, Tick, UnixMillis},
};

/// One call to the store. `asked` is when the role driver asked for it.
pub enum Errand {
    /// Writes the owner's heartbeat.
    Beat { asked: Tick, deadline: Duration, beater: Beater, sign: SignOfLife },
    /// Writes this machine's presence record.
    Announce { asked: Tick, presence: Box<PresenceRecord> },
    /// Reads the owner, the hold and the other machines' presence records.
    Look { asked: Tick },
    /// Does both in one transaction, and also reads why the owner of `term` released the identity, if it has.
    Probe { asked: Tick, deadline: Duration, presence: Box<PresenceRecord>, term: Term },
}

/// Is long, so that these calls succeed and measure the latency even when it has suddenly grown.
const PRESENCE_DEADLINE: Duration = Duration::from_secs(2);

impl Errand {
    /// Blocks until the store has answered or the deadline has passed. Returns what the role driver is to be told.
    pub fn run(self, kv: &mut dyn Kv, keys: &Keys, instance: InstanceId, wall: UnixMillis) -> Option<FailoverInput> {
        match self {
            Errand::Beat { asked, deadline, beater, sign } => {
                let first = beater.beat(kv, deadline, sign, wall);
                let is_timed = first.is_ok();
                // After a failure the client prefers another etcd member, so a second attempt is worth making at once.
                let outcome = match first {
                    Err(Skipped::NoAnswer { .. }) => beater.beat(kv, deadline, sign, wall),
                    answered => answered,
                };
                match outcome {
                    Err(Skipped::Fenced { by, successor }) => {
                        Some(FailoverInput::BeatFenced { term: beater.term(), by, successor })
                    }
                    Ok(()) | Err(Skipped::NoAnswer { .. }) => is_timed.then_some(FailoverInput::Written { asked }),
                }
            }
            Errand::Announce { asked, presence } => {
                announce(kv, keys, instance, &presence, PRESENCE_DEADLINE).then_some(FailoverInput::Written { asked })
            }
            Errand::Look { asked } => {
                look(kv, keys, PRESENCE_DEADLINE).map(|pulse| FailoverInput::Looked { asked, pulse: Box::new(pulse) })
            }
            Errand::Probe { asked, deadline, presence, term } => {
                let probe = ReadPulse::probe(keys, instance, &presence, term);
                let pulse = kv.txn(probe.txn(), deadline).ok().and_then(|reply| probe.interpret(&reply).ok());
                Some(FailoverInput::Probed { asked, pulse: pulse.map(Box::new) })
            }
        }
    }
}
