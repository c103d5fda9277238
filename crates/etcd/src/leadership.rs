//! Makes the etcd member on this machine etcd's leader, so that a write takes one network round trip instead of two.
//!
//! Only the current leader accepts the request. With authentication on, etcd 3.4.23 accepts it from any client, but
//! current releases require the root role. Without that role, the caller gets etcd's error.

use {
    crate::{
        kv::{Core, EtcdKv},
        member::Member,
        restore_detector::PROBE_KEY,
    },
    std::{sync::Arc, time::Duration},
    tokio::task::JoinSet,
};

/// The outcome of [`EtcdKv::move_leadership_here`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeadershipMove {
    AlreadyHere,
    /// etcd's leadership was not moved, because the caller's `is_good_moment` returned false.
    Postponed,
    Moved,
}

impl EtcdKv {
    /// Returns whether the voting machine is configured to move etcd's leadership to its local member.
    pub fn leader_follows_owner(&self) -> bool {
        self.core.options.leader_follows_owner
    }

    /// Makes the member behind the first endpoint etcd's leader, and blocks for at most five seconds.
    ///
    /// etcd takes no writes during the transfer, so `is_good_moment` is asked immediately before it begins.
    pub fn move_leadership_here(
        &self,
        is_good_moment: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<LeadershipMove, String> {
        let core = self.core.clone();
        let attempt = async move { tokio::time::timeout(TIMEOUT, transfer(&core, is_good_moment)).await.ok() };
        let outcome = self.threads.run(TIMEOUT, attempt).flatten();
        outcome.unwrap_or_else(|| Err(format!("etcd did not answer within {} s", TIMEOUT.as_secs())))
    }
}

async fn transfer(core: &Core, is_good_moment: impl FnOnce() -> bool) -> Result<LeadershipMove, String> {
    let local = core.members()[0].clone();
    let local_error = |error: etcd_client::Error| format!("{}: {error}", local.name);
    let mut client = local.client().await;
    let status = client.status().await.map_err(local_error)?;
    let header = status.header().ok_or("etcd's answer has no header")?;
    let (cluster_id, local_id) = (header.cluster_id(), header.member_id());
    if status.leader() == local_id {
        return Ok(LeadershipMove::AlreadyHere);
    }
    // A transfer to a member that lags would stop all writes until it has caught up. This read proves that it has.
    client.get(PROBE_KEY, None).await.map_err(local_error)?;
    let leader = find_leader(core, cluster_id).await.ok_or("none of the endpoints is etcd's leader")?;
    let mut client = leader.client().await;
    if !is_good_moment() {
        return Ok(LeadershipMove::Postponed);
    }
    client.move_leader(local_id).await.map_err(|error| format!("{}: {error}", leader.name))?;
    Ok(LeadershipMove::Moved)
}

/// Returns the member that is etcd's leader. It asks all members at once, so that a dead one causes no delay.
async fn find_leader(core: &Core, cluster_id: u64) -> Option<Arc<Member>> {
    let mut asked = JoinSet::new();
    for member in core.members().iter() {
        let member = member.clone();
        asked.spawn(async move {
            let status = member.client().await.status().await.ok()?;
            let header = status.header()?;
            (header.cluster_id() == cluster_id && header.member_id() == status.leader()).then_some(member)
        });
    }
    while let Some(answer) = asked.join_next().await {
        if let Ok(Some(leader)) = answer {
            return Some(leader);
        }
    }
    None
}

const TIMEOUT: Duration = Duration::from_secs(5);
