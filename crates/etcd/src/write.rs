//! Sends a write to one etcd member at a time. If the write names an etcd cluster id, it is sent only on a connection
//! on which etcd has reported that id and shown no sign of a restore from a backup (`restore_detector.rs`).

use {
    crate::{
        classify::Failure,
        kv::{Core, to_etcd, to_reply},
        member::{Member, Session},
        restore_detector::PROBE_KEY,
    },
    etcd_client::GetOptions,
    std::sync::Arc,
    tandem_fence::kv::{KvError, Op, Txn, TxnReply},
    tokio::time::{self, Instant},
};

impl Core {
    pub(crate) async fn write(
        self: Arc<Self>,
        store: Option<u64>,
        txn: &Txn,
        end: Instant,
    ) -> Result<TxnReply, KvError> {
        let mut leases_lost = 0;
        loop {
            let lease = if needs_lease(txn) { Some(self.lease_id(end).await?) } else { None };
            match self.write_once(store, txn, lease, end).await {
                Ok(reply) => return Ok(reply),
                Err(WriteError::Kv(error)) => return Err(error),
                Err(WriteError::LeaseGone(endpoint)) => {
                    // Another call may hold the lease's lock while it requests a new lease.
                    let _the_next_round_sees = time::timeout_at(end, self.lease.forget(lease)).await;
                    leases_lost += 1;
                    if leases_lost > 2 {
                        return Err(KvError::Refused { endpoint, reason: "the lease was lost three times".into() });
                    }
                }
            }
        }
    }

    async fn write_once(
        self: &Arc<Self>,
        store: Option<u64>,
        txn: &Txn,
        lease: Option<i64>,
        end: Instant,
    ) -> Result<TxnReply, WriteError> {
        let request = to_etcd(txn, lease);
        let mut not_done =
            KvError::Unavailable { endpoint: "etcd".into(), reason: "the deadline was too short".into() };
        for member in self.order() {
            if Instant::now() >= end {
                // Nothing was sent, and no member is to blame.
                break;
            }
            let session = match self.probe(&member, end).await {
                Ok(session) => session,
                Err(reason) => {
                    not_done = KvError::Unavailable { endpoint: member.name.clone(), reason };
                    continue;
                }
            };
            match (store, session.origin()) {
                (Some(meant), Some(found)) if meant != found.store_id => {
                    return Ok(TxnReply::of_another_store(found.store_id));
                }
                (Some(meant), Some(found)) if self.restore_detector.was_restored(found) => {
                    return Ok(TxnReply::of_a_restored_store(meant));
                }
                (Some(_), None) => {
                    let reason = "it does not report its cluster id".to_owned();
                    not_done = KvError::Unavailable { endpoint: member.name.clone(), reason };
                    continue;
                }
                (Some(_) | None, _) => {}
            }
            let endpoint = || member.name.clone();
            let asked = Instant::now();
            let error = match time::timeout_at(end, member.txn(&session, request.clone())).await {
                Ok(Ok(response)) => {
                    self.answered(&member);
                    // A write cannot be hedged like a read, but the next write can avoid a slow member.
                    member.wrote(self.was_slow(&member, asked.elapsed()));
                    return to_reply(&response, txn).map_err(|reason| {
                        // The reply is malformed, so the write's outcome is unknown.
                        WriteError::Kv(KvError::Unknown { endpoint: endpoint(), reason: reason.into() })
                    });
                }
                Ok(Err(error)) => self.classify(&error),
                // No member could have answered in so short a time, so this one keeps its place.
                Err(_elapsed) if asked.elapsed() < self.expected_latency() => {
                    let reason = "the deadline passed".to_owned();
                    return Err(WriteError::Kv(KvError::Unknown { endpoint: endpoint(), reason }));
                }
                Err(_elapsed) => Failure::Unknown("the deadline passed".to_owned()),
            };
            match error {
                Failure::NotDone(reason) => {
                    member.failed();
                    not_done = KvError::Unavailable { endpoint: endpoint(), reason };
                }
                Failure::Unknown(reason) => {
                    member.failed();
                    return Err(WriteError::Kv(KvError::Unknown { endpoint: endpoint(), reason }));
                }
                Failure::Refused(reason) => {
                    return Err(WriteError::Kv(KvError::Refused { endpoint: endpoint(), reason }));
                }
                Failure::LeaseGone => return Err(WriteError::LeaseGone(endpoint())),
            }
        }
        Err(WriteError::Kv(not_done))
    }

    /// Probes a member with a read, unless it has just answered on this connection. The probe gets only a part of the
    /// remaining time, so that a hanging member leaves enough for the next.
    async fn probe(&self, member: &Arc<Member>, end: Instant) -> Result<Arc<Session>, String> {
        let session = member.session().await;
        if member.is_fresh() && session.origin().is_some() {
            return Ok(session);
        }
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err("no time was left to ask it".to_owned());
        }
        let share = if self.members().len() > 1 { (left / 2).min(self.options.connect_timeout) } else { left };
        let answer = async {
            if session.origin().is_none() {
                return session.ask_origin(&self.restore_detector).await.map(drop);
            }
            let options = GetOptions::new().with_serializable().with_count_only();
            session.client.clone().get(PROBE_KEY, Some(options)).await.map(drop)
        };
        let reason = match time::timeout(share, answer).await {
            Ok(Ok(())) => {
                member.answered();
                return Ok(session);
            }
            Ok(Err(error)) => match self.classify(&error) {
                // A refusal proves that the member is up. The write itself will show whether it is allowed.
                Failure::Refused(_) => return Ok(session),
                Failure::NotDone(reason) | Failure::Unknown(reason) => reason,
                Failure::LeaseGone => "it answered a read with a lease error".to_owned(),
            },
            Err(_elapsed) => format!("no answer within {} ms", share.as_millis()),
        };
        member.failed();
        Err(reason)
    }
}

enum WriteError {
    Kv(KvError),
    LeaseGone(String),
}

pub(crate) fn needs_lease(txn: &Txn) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|op| matches!(op, Op::PutLeased { .. }))
}
