//! Detects that etcd was restored from a backup, and may therefore have lost recorded votes.
//!
//! A restore can keep etcd's cluster id, so this module tracks the Raft log index minus the revision. Every log entry
//! raises the index, but only those that change keys raise the revision, so the difference normally never shrinks. A
//! restore shrinks it, because it keeps the revision and starts a new log.

use {
    crate::classify::{Failure, classify},
    etcd_client::{Client, Error, GetOptions},
    std::{
        collections::BTreeMap,
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tonic::Code,
};

/// A detector of etcd restores, which compares each etcd cluster's Raft log position with those seen before.
#[derive(Default)]
pub(crate) struct RestoreDetector(Mutex<LogPositions>);

#[derive(Default)]
struct LogPositions {
    round: u32,
    /// For each etcd cluster id, the highest known Raft index minus revision. A later, lower value reveals a restore.
    leads: BTreeMap<u64, i128>,
}

/// The etcd cluster behind a connection, and whether it was restored from a backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// etcd's cluster id.
    pub store_id: u64,
    /// Set if etcd was restored from a backup. It counts the detector's resets so far, so a later reset cancels it.
    restored: Option<u32>,
}

impl RestoreDetector {
    pub(crate) async fn ask(&self, client: &Client) -> Result<Origin, Error> {
        let mut client = client.clone();
        let mut caught_up = false;
        loop {
            let status = match client.status().await {
                Ok(status) => status,
                Err(error) if is_access_denied(&error) => return origin_from_id(&mut client).await,
                Err(error) => return Err(error),
            };
            let header = status.header().ok_or_else(missing_header)?;
            let store_id = header.cluster_id();
            // Writes between these readings can only make `at_most` too large and `at_least` too small.
            let at_most = i128::from(status.raft_index()) - i128::from(header.revision());
            let at_least = i128::from(status.raft_applied_index()) - i128::from(revision(&mut client).await?);
            let restored = {
                let mut seen = self.seen();
                let known = seen.leads.entry(store_id).or_insert(at_least);
                if at_most >= *known {
                    *known = at_least.max(*known);
                    None
                } else {
                    Some(seen.round)
                }
            };
            if restored.is_none() || caught_up {
                return Ok(Origin { store_id, restored });
            }
            // The member may just be lagging. After a linearizable read it has every acknowledged write.
            client.get(PROBE_KEY, None).await?;
            caught_up = true;
        }
    }

    pub(crate) fn was_restored(&self, origin: Origin) -> bool {
        origin.restored == Some(self.seen().round)
    }

    /// Forgets all Raft log positions seen so far, so that an etcd that was restored from a backup is accepted again.
    pub(crate) fn reset(&self) {
        let mut seen = self.seen();
        *seen = LogPositions { round: seen.round.wrapping_add(1), leads: BTreeMap::new() };
    }

    fn seen(&self) -> MutexGuard<'_, LogPositions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether a proxy or etcd's authentication refused an administrative request, such as one for the status. Such
/// an endpoint may still allow reading and writing keys.
pub(crate) fn is_access_denied(error: &Error) -> bool {
    let Error::GRpcStatus(status) = error else { return false };
    matches!(status.code(), Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated)
        || status.message().ends_with("permission denied")
}

async fn origin_from_id(client: &mut Client) -> Result<Origin, Error> {
    let answer = client.get(PROBE_KEY, Some(probe())).await?;
    let store_id = answer.header().ok_or_else(missing_header)?.cluster_id();
    Ok(Origin { store_id, restored: None })
}

fn missing_header() -> Error {
    Error::EndpointError("its answer has no header".into())
}

/// Returns the member's current revision, or `i64::MAX` if it refuses to tell.
async fn revision(client: &mut Client) -> Result<i64, Error> {
    match client.get(PROBE_KEY, Some(probe())).await {
        Ok(answer) => Ok(answer.header().map_or(i64::MAX, |header| header.revision())),
        Err(error) if matches!(classify(&error, None), Failure::Refused(_)) => Ok(i64::MAX),
        Err(error) => Err(error),
    }
}

fn probe() -> GetOptions {
    GetOptions::new().with_serializable().with_count_only()
}

/// A key that is never written. Reading it tests whether a member answers and has a leader.
pub(crate) const PROBE_KEY: &str = "/tandem/probe";
