//! Probes etcd members with read-only requests, to learn whether they work and what status they report.

use {
    crate::{
        classify::{Failure, NO_LEADER, is_tls_failure},
        kv::Core,
        member::Member,
        restore_detector::{PROBE_KEY, is_access_denied},
        scheme,
    },
    etcd_client::{Error, MemberListResponse, ResponseHeader, StatusResponse},
    std::{sync::Arc, time::Duration},
    tokio::{task::JoinSet, time},
};

/// A linearizable read from one member, followed by a request for its status.
#[derive(Default)]
pub(crate) struct Probe {
    pub lists_members: bool,
    /// The time limit of each request. Without one, the caller must limit the whole probe.
    pub request_timeout: Option<Duration>,
}

/// The results of probing one etcd member that answered: its response header, its status and its member list.
pub(crate) struct Report {
    pub header: Result<ResponseHeader, MemberFailure>,
    /// The member's status, or `None` if etcd shows it only to root.
    pub status: Result<Option<StatusResponse>, Error>,
    /// The cluster's members, or `None` if they were not asked for or etcd lists them only for root.
    pub members: Result<Option<MemberListResponse>, Error>,
}

/// The reason why a member cannot be used.
pub(crate) struct MemberFailure {
    pub reason: String,
    /// Whether the failure may end by itself, without a change of certificate, address or permission.
    pub is_outage: bool,
    pub has_no_leader: bool,
}

impl Probe {
    /// Sends the probe's read and status request to `member`. Fails if the read fails or a request times out.
    pub(crate) async fn run(self, core: &Core, member: &Member) -> Result<Report, MemberFailure> {
        let limit = self.request_timeout.unwrap_or(Duration::MAX);
        let header = match within(limit, member.client().await.get(PROBE_KEY, None)).await? {
            Ok(mut read) => read.take_header().ok_or_else(|| MemberFailure::new("its answer has no header", false)),
            Err(error) => return Err(explain_read(core, member, &error).await),
        };
        member.answered();
        let mut client = member.client().await;
        let mut cluster = client.cluster_client();
        let members = async { if self.lists_members { unless_refused(cluster.member_list().await) } else { Ok(None) } };
        let (status, members) = within(limit, async { tokio::join!(client.status(), members) }).await?;
        Ok(Report { header, status: unless_refused(status), members })
    }
}

impl MemberFailure {
    pub(crate) fn new(reason: impl Into<String>, is_outage: bool) -> Self {
        Self { reason: reason.into(), is_outage, has_no_leader: false }
    }
}

/// Asks all members at once, and returns their answers in the order of the endpoints.
pub(crate) async fn ask_all<F>(core: Arc<Core>, mut ask: impl FnMut(Arc<Core>, Arc<Member>) -> F) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for (index, member) in core.members().iter().enumerate() {
        let answer = ask(core.clone(), member.clone());
        asked.spawn(async move { (index, answer.await) });
    }
    let mut answers = asked.join_all().await;
    answers.sort_by_key(|(index, _)| *index);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

pub(crate) async fn within<T>(limit: Duration, answer: impl Future<Output = T>) -> Result<T, MemberFailure> {
    let reason = || format!("no answer within {} ms: it hangs, or its cluster has no leader", limit.as_millis());
    time::timeout(limit, answer).await.map_err(|_elapsed| MemberFailure::new(reason(), true))
}

/// Turns etcd's "access denied" error, for a request that only its root user may make, into `Ok(None)`.
pub(crate) fn unless_refused<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    answer.map(Some).or_else(|error| if is_access_denied(&error) { Ok(None) } else { Err(error) })
}

async fn explain_read(core: &Core, member: &Member, error: &Error) -> MemberFailure {
    let has_no_leader = matches!(error, Error::GRpcStatus(status) if status.message() == NO_LEADER);
    let (reason, is_outage) = match core.classify(error) {
        Failure::NotDone(reason) => (reason, !is_tls_failure(error)),
        Failure::Refused(reason) => (reason, false),
        Failure::Unknown(reason) => match scheme::find_mistake(&member.name).await {
            Some(mistake) => (mistake.to_owned(), false),
            None => (reason, true),
        },
        Failure::LeaseGone => (error.to_string(), true),
    };
    MemberFailure { reason, is_outage, has_no_leader }
}
