//! Simulates the granting, renewal and expiry of etcd leases.

use {
    super::cluster::{Member, State, not_used, truth},
    etcd_client::proto::{
        PbLeaseGrantRequest, PbLeaseGrantResponse, PbLeaseKeepAliveRequest, PbLeaseKeepAliveResponse,
        PbLeaseLeasesRequest, PbLeaseLeasesResponse, PbLeaseRevokeRequest, PbLeaseRevokeResponse, PbLeaseService,
        PbLeaseTimeToLiveRequest, PbLeaseTimeToLiveResponse,
    },
    std::{collections::BTreeMap, time::Duration},
    tokio::{sync::mpsc, time::Instant},
    tonic::{
        Request, Response, Status, Streaming,
        codegen::{BoxStream, tokio_stream::wrappers::UnboundedReceiverStream},
    },
};

/// The expiry time of each lease, by id.
#[derive(Default)]
pub struct Leases(BTreeMap<i64, Instant>);

impl Leases {
    /// Returns whether the lease exists and has not expired.
    pub fn lives(&self, id: i64) -> bool {
        self.0.get(&id).is_some_and(|end| Instant::now() < *end)
    }

    fn grant(&mut self) -> i64 {
        let id = i64::try_from(self.0.len()).unwrap_or(i64::MAX) + 1;
        self.0.insert(id, Instant::now() + TTL);
        id
    }

    /// Renews a lease. Returns its time to live in seconds, or 0 if it has expired.
    fn renew(&mut self, id: i64) -> i64 {
        if !self.lives(id) {
            return 0;
        }
        self.0.insert(id, Instant::now() + TTL);
        TTL.as_secs().cast_signed()
    }
}

#[tonic::async_trait]
impl PbLeaseService for Member {
    type LeaseKeepAliveStream = BoxStream<PbLeaseKeepAliveResponse>;

    async fn lease_grant(&self, _: Request<PbLeaseGrantRequest>) -> Result<Response<PbLeaseGrantResponse>, Status> {
        self.ready().await?;
        tokio::time::sleep(self.link.quorum_delay()).await;
        let id = truth(&self.cluster).leases.grant();
        Ok(Response::new(PbLeaseGrantResponse {
            id,
            ttl: TTL.as_secs().cast_signed(),
            ..PbLeaseGrantResponse::default()
        }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<PbLeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (answers, stream) = mpsc::unbounded_channel();
        let (member, mut asked) = (self.clone(), request.into_inner());
        tokio::spawn(async move {
            while let Ok(Some(PbLeaseKeepAliveRequest { id })) = asked.message().await {
                let answer = member.ready().await.map(|()| {
                    let ttl = truth(&member.cluster).leases.renew(id);
                    PbLeaseKeepAliveResponse { id, ttl, ..PbLeaseKeepAliveResponse::default() }
                });
                if answers.send(answer).is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(stream))))
    }

    async fn lease_revoke(&self, _: Request<PbLeaseRevokeRequest>) -> Result<Response<PbLeaseRevokeResponse>, Status> {
        Err(not_used())
    }

    async fn lease_time_to_live(
        &self,
        _: Request<PbLeaseTimeToLiveRequest>,
    ) -> Result<Response<PbLeaseTimeToLiveResponse>, Status> {
        Err(not_used())
    }

    async fn lease_leases(&self, _: Request<PbLeaseLeasesRequest>) -> Result<Response<PbLeaseLeasesResponse>, Status> {
        Err(not_used())
    }
}

impl Member {
    /// Waits until the member has a quorum, which lease requests need as writes do.
    async fn ready(&self) -> Result<(), Status> {
        match self.link.state() {
            State::Leaderless => Err(Status::unavailable("etcdserver: no leader")),
            State::Isolated => {
                self.link.until(|state| state != State::Isolated).await;
                Ok(())
            }
            _answers => Ok(()),
        }
    }
}

const TTL: Duration = Duration::from_secs(3);
