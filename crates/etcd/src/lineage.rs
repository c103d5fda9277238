//! Whether what a member has is still what was there, or was restored from a backup since.
//!
//! A restored cluster has another id only where the operator has given it another token. But etcd numbers two things: the
//! entries of the log that its members agree on, and, as revisions, those entries that change keys. So the log's lead over the
//! revisions never shrinks; and a restore keeps the revisions, and begins a new log.

use {
    crate::classify::{Failure, classify},
    etcd_client::{Client, Error, GetOptions},
    std::{
        collections::BTreeMap,
        sync::{Mutex, MutexGuard, PoisonError},
    },
    tonic::Code,
};

/// What was seen of each cluster since a person last said that what is there is right.
#[derive(Default)]
pub(crate) struct Lineage(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    round: u32,
    /// By cluster id. Never more than the lead was.
    leads: BTreeMap<u64, i128>,
}

/// Whose data is behind a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// etcd's cluster id.
    pub store_id: u64,
    /// Its log is not the one that was known in this round.
    restored: Option<u32>,
}

impl Lineage {
    pub(crate) async fn ask(&self, client: &Client) -> Result<Origin, Error> {
        let mut client = client.clone();
        let mut caught_up = false;
        loop {
            let status = match client.status().await {
                Ok(status) => status,
                Err(error) if is_kept_from_us(&error) => return by_its_id(&mut client).await,
                Err(error) => return Err(error),
            };
            let header = status.header().ok_or_else(nameless)?;
            let store_id = header.cluster_id();
            // What is read in between can only make the first too large, and the second too small.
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
            // A member that lags is at an earlier place of the log. After this read it has all that was ever answered.
            client.get(PROBE_KEY, None).await?;
            caught_up = true;
        }
    }

    pub(crate) fn was_restored(&self, origin: Origin) -> bool {
        origin.restored == Some(self.seen().round)
    }

    /// What is there from now on is right.
    pub(crate) fn begin_anew(&self) {
        let mut seen = self.seen();
        *seen = Seen { round: seen.round.wrapping_add(1), leads: BTreeMap::new() };
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true if a request about the cluster itself was refused by a proxy or by etcd's authentication. Keys can be
/// written there all the same.
pub(crate) fn is_kept_from_us(error: &Error) -> bool {
    let Error::GRpcStatus(status) = error else { return false };
    matches!(status.code(), Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated)
        || status.message().ends_with("permission denied")
}

async fn by_its_id(client: &mut Client) -> Result<Origin, Error> {
    let answer = client.get(PROBE_KEY, Some(probe())).await?;
    let store_id = answer.header().ok_or_else(nameless)?.cluster_id();
    Ok(Origin { store_id, restored: None })
}

fn nameless() -> Error {
    Error::EndpointError("its answer has no header".into())
}

/// What the member is at now; more than that where it may not be asked.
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

/// Never written: reading it asks only whether the member answers and has a leader.
pub(crate) const PROBE_KEY: &str = "/tandem/probe";
