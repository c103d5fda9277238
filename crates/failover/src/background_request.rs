//! Defines the vote store calls by which machines monitor each other for automatic failover, such as heartbeats. They
//! never grant the right to sign, and run separately from vote writes, so that no vote waits for them.

use {
    crate::inputs::FailoverInput,
    std::time::Duration,
    tandem_coordination::{activity::ReadActivity, hints::PresenceRecord},
    tandem_fence::{Keys, kv::Kv},
    tandem_tower_storage::{HeartbeatError, HeartbeatStatus, HeartbeatWriter, announce, read_activity},
    tandem_types::{InstanceId, MonoTime, Term, UnixMillis},
};

/// A vote store call for automatic failover, made in the background. `asked` is when it was requested.
pub enum BackgroundRequest {
    /// Writes the heartbeat that shows the standbys that the identity's owner is alive.
    Heartbeat { asked: MonoTime, deadline: Duration, heartbeat_writer: HeartbeatWriter, sign: HeartbeatStatus },
    /// Writes this machine's presence record, which shows its status to the other machines.
    Announce { asked: MonoTime, presence: Box<PresenceRecord> },
    /// Reads the identity's owner, the state of `failover hold` and the other machines' presence records.
    Poll { asked: MonoTime },
    /// Does `Announce` and `Poll` in one transaction, and reads why the identity was released in `term`, if it was.
    Probe { asked: MonoTime, deadline: Duration, presence: Box<PresenceRecord>, term: Term },
}

/// The time limit for writing or reading the machines' status. It is long, so a slow vote store can still be timed.
const PRESENCE_DEADLINE: Duration = Duration::from_secs(2);

impl BackgroundRequest {
    /// Returns the result of the vote store call. It blocks up to the deadline, or twice that for a resent heartbeat.
    pub fn run(self, kv: &mut dyn Kv, keys: &Keys, instance: InstanceId, wall: UnixMillis) -> Option<FailoverInput> {
        match self {
            BackgroundRequest::Heartbeat { asked, deadline, heartbeat_writer, sign } => {
                let first = heartbeat_writer.beat(kv, deadline, sign, wall);
                let is_timed = first.is_ok();
                // After a failure the client prefers another etcd member, so a second attempt is worth making at once.
                let outcome = match first {
                    Err(HeartbeatError::NoAnswer { .. }) => heartbeat_writer.beat(kv, deadline, sign, wall),
                    answered => answered,
                };
                match outcome {
                    Err(HeartbeatError::Fenced { by, successor }) => {
                        Some(FailoverInput::HeartbeatFenced { term: heartbeat_writer.term(), by, successor })
                    }
                    Ok(()) | Err(HeartbeatError::NoAnswer { .. }) => {
                        is_timed.then_some(FailoverInput::Written { asked })
                    }
                }
            }
            BackgroundRequest::Announce { asked, presence } => {
                announce(kv, keys, instance, &presence, PRESENCE_DEADLINE).then_some(FailoverInput::Written { asked })
            }
            BackgroundRequest::Poll { asked } => read_activity(kv, keys, PRESENCE_DEADLINE)
                .map(|pulse| FailoverInput::Polled { asked, pulse: Box::new(pulse) }),
            BackgroundRequest::Probe { asked, deadline, presence, term } => {
                let probe = ReadActivity::probe(keys, instance, &presence, term);
                let pulse = kv.txn(probe.txn(), deadline).ok().and_then(|reply| probe.interpret(&reply).ok());
                Some(FailoverInput::Probed { asked, pulse: pulse.map(Box::new) })
            }
        }
    }
}
