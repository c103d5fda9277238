//! Manages this process's only etcd lease, which is granted at the first `PutLeased` and renewed until the process
//! ends. Leased keys, such as the heartbeat, only show that it is alive. Double-vote protection does not use them.

use {
    crate::{classify::Failure, kv::Core},
    std::{
        sync::{Arc, Weak},
        time::Duration,
    },
    tandem_fence::kv::KvError,
    tokio::{
        sync::Mutex,
        time::{self, Instant},
    },
};

pub(crate) struct Lease {
    ttl: Duration,
    id: Mutex<Option<i64>>,
}

impl Lease {
    pub(crate) fn new(ttl: Duration) -> Self {
        Self { ttl, id: Mutex::new(None) }
    }

    /// Forgets the lease `lost`, which etcd no longer has. Does nothing if a newer lease has replaced it meanwhile.
    pub(crate) async fn forget(&self, lost: Option<i64>) {
        let mut id = self.id.lock().await;
        if *id == lost {
            *id = None;
        }
    }
}

impl Core {
    pub(crate) async fn lease_id(self: &Arc<Self>, end: Instant) -> Result<i64, KvError> {
        let late =
            || KvError::Unavailable { endpoint: "etcd".into(), reason: "no time was left to ask for a lease".into() };
        // Another call with a later deadline may hold the lock while it requests a lease.
        let mut held = time::timeout_at(end, self.lease.id.lock()).await.map_err(|_elapsed| late())?;
        if let Some(id) = *held {
            return Ok(id);
        }
        let seconds = i64::try_from(self.lease.ttl.as_secs()).unwrap_or(i64::MAX).max(1);
        let mut failed =
            KvError::Unavailable { endpoint: "etcd".into(), reason: "no member granted a lease in time".into() };
        for member in self.order() {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                // This member was not asked, so it is not marked as failed.
                return Err(late());
            }
            // Half of the time is kept for the next member, unless the store is too distant to answer in half.
            let share = if self.members().len() > 1 { (left / 2).max(self.expected_latency()).min(left) } else { left };
            let endpoint = || member.name.clone();
            let reason = match time::timeout(share, member.client().await.lease_client().grant(seconds, None)).await {
                Ok(Ok(granted)) => {
                    self.answered(&member);
                    *held = Some(granted.id());
                    tokio::spawn(renew(Arc::downgrade(self), granted.id(), self.lease.ttl / 3));
                    return Ok(granted.id());
                }
                Ok(Err(error)) => match self.classify(&error) {
                    Failure::Refused(reason) => return Err(KvError::Refused { endpoint: endpoint(), reason }),
                    // A lease whose reply was lost holds no keys and expires by itself.
                    Failure::NotDone(reason) | Failure::Unknown(reason) => reason,
                    Failure::LeaseGone => "it does not know the lease it grants".to_owned(),
                },
                Err(_elapsed) => format!("no answer within {} ms", share.as_millis()),
            };
            member.failed();
            failed = KvError::Unavailable { endpoint: endpoint(), reason };
        }
        Err(failed)
    }
}

/// Renews the lease until it is replaced or gone, or the client is dropped.
async fn renew(core: Weak<Core>, id: i64, every: Duration) {
    loop {
        time::sleep(every).await;
        let Some(core) = core.upgrade() else { return };
        if *core.lease.id.lock().await != Some(id) {
            return;
        }
        for member in core.order() {
            match time::timeout(every, member.client().await.lease_client().keep_alive(id)).await {
                Ok(Ok(_renewed)) => {
                    core.answered(&member);
                    break;
                }
                Ok(Err(etcd_client::Error::LeaseKeepAliveError(_gone))) => {
                    core.lease.forget(Some(id)).await;
                    return;
                }
                Ok(Err(_)) | Err(_) => member.failed(),
            }
        }
    }
}
