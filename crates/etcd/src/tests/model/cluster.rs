//! Simulates three etcd members behind the real gRPC server code, and records each transaction's true outcome.

use {
    super::{leases::Leases, network::Link},
    etcd_client::proto::{
        PbCompactionRequest, PbCompactionResponse, PbDeleteRequest, PbDeleteResponse, PbKeyValue, PbKvService,
        PbPutRequest, PbPutResponse, PbRangeRequest, PbRangeResponse, PbRangeStreamResponse, PbResponseHeader,
        PbResponseOp, PbStatusResponse, PbTargetUnion, PbTxnOpRequest, PbTxnOpResponse, PbTxnRequest, PbTxnRequestOp,
        PbTxnResponse,
    },
    std::{
        collections::BTreeMap,
        future,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::Duration,
    },
    tandem_fence::kv::{Compare, KeyValue, Op, Revision, Txn, TxnReply},
    tandem_tower_storage::MemoryKv,
    tokio::{sync::oneshot, time},
    tonic::{Request, Response, Status, codegen::BoxStream},
};

/// The fault that a simulated etcd member has, if any.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum State {
    Well,
    Slow,
    /// The member's process has exited. Connections break, and new ones are refused.
    Dead,
    /// Packets to and from the member are dropped.
    Unreachable,
    /// The member's process is paused. The kernel accepts connections and bytes, which wait until it resumes.
    Stopped,
    /// The member receives requests, but its answers are lost.
    Mute,
    /// The member answers that it has no leader.
    Leaderless,
    /// The member is cut off from the others without knowing it. Requests commit if it reconnects in time.
    Isolated,
    Overloaded,
    /// The member commits, and then reports a timeout.
    TimesOut,
    /// The member crashes before it commits a transaction.
    DiesBefore,
    DiesAfter,
    /// The member commits a write but answers "no leader". Real etcd never does, so this checks that the test can fail.
    Lies,
}

impl State {
    pub const REAL: [Self; 12] = [
        Self::Well,
        Self::Slow,
        Self::Dead,
        Self::Unreachable,
        Self::Stopped,
        Self::Mute,
        Self::Leaderless,
        Self::Isolated,
        Self::Overloaded,
        Self::TimesOut,
        Self::DiesBefore,
        Self::DiesAfter,
    ];
}

/// The simulated cluster's real state, with the revisions at which each value was written.
pub struct ClusterState {
    store: MemoryKv,
    /// The index of the newest entry in the Raft log.
    index: u64,
    restores: u32,
    pub written: BTreeMap<Vec<u8>, Vec<Revision>>,
    pub space: Space,
    pub leases: Leases,
}

/// The `--initial-cluster-token` of a restore, from which etcd derives the cluster id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Token {
    Another,
    TheSame,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Space {
    Enough,
    /// The next write exceeds etcd's space quota. etcd applies it, and still answers with a "no space" error.
    LastWrite,
    Exceeded,
}

pub type Cluster = Arc<Mutex<ClusterState>>;

/// Creates a simulated etcd cluster without keys.
pub fn cluster() -> Cluster {
    let (store, leases) = (MemoryKv::new(STORE_ID), Leases::default());
    Arc::new(Mutex::new(ClusterState {
        store,
        index: FIRST_ENTRIES,
        restores: 0,
        written: BTreeMap::new(),
        space: Space::Enough,
        leases,
    }))
}

/// Locks the cluster's state.
pub fn truth(cluster: &Cluster) -> MutexGuard<'_, ClusterState> {
    cluster.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ClusterState {
    /// Restores the cluster from a backup of its current data, which starts a new Raft log.
    pub fn restore(&mut self, token: Token) {
        self.store.store_id += u64::from(token == Token::Another);
        (self.index, self.restores) = (FIRST_ENTRIES, self.restores + 1);
        self.written.clear();
    }

    /// Returns the answer to a status request.
    pub fn status(&self) -> PbStatusResponse {
        PbStatusResponse {
            header: Some(header(self.store.store_id, self.store.revision.cast_signed())),
            raft_index: self.index,
            raft_applied_index: self.index,
            ..PbStatusResponse::default()
        }
    }

    fn commit(&mut self, txn: &Txn, leases: &[i64]) -> Result<TxnReply, Status> {
        if leases.iter().any(|id| !self.leases.lives(*id)) {
            return Err(Status::not_found("etcdserver: requested lease not found"));
        }
        // A transaction that only reads does not go through the log.
        self.index += u64::from(txn.then.iter().any(|op| matches!(op, Op::Put { .. })));
        let before = self.store.revision;
        let no_space = || Err(Status::resource_exhausted("etcdserver: mvcc: database space exceeded"));
        let writes = txn.then.iter().any(|op| matches!(op, Op::Put { .. }));
        if writes && self.space == Space::Exceeded {
            return no_space();
        }
        let reply = self.store.apply(txn);
        if reply.revision > before {
            for op in &txn.then {
                if let Op::Put { value, .. } = op {
                    self.written.entry(value.clone()).or_default().push(reply.revision);
                }
            }
        }
        if writes && self.space == Space::LastWrite {
            self.space = Space::Exceeded;
            return no_space();
        }
        Ok(reply)
    }
}

#[derive(Clone)]
pub struct Member {
    pub cluster: Cluster,
    pub link: Arc<Link>,
}

impl Member {
    async fn txn(self, txn: Txn, leases: Vec<i64>) -> Result<TxnReply, Status> {
        let asked = truth(&self.cluster).restores;
        let timed_out = || Status::unavailable("etcdserver: request timed out");
        match self.link.state() {
            State::Leaderless => return Err(Status::unavailable("etcdserver: no leader")),
            State::Overloaded => return Err(Status::resource_exhausted("etcdserver: too many requests")),
            State::DiesBefore => {
                self.link.break_connections();
                return future::pending().await;
            }
            State::Isolated => {
                let back = self.link.until(|state| state != State::Isolated);
                time::timeout(REQUEST_TIMEOUT, back).await.map_err(|_elapsed| timed_out())?;
            }
            State::Slow => time::sleep(SLOW).await,
            _commits => {}
        }
        time::sleep(COMMIT + self.link.quorum_delay()).await;
        if truth(&self.cluster).restores != asked {
            // A restore has ended the process that got the request, so the request is lost.
            return future::pending().await;
        }
        let reply = truth(&self.cluster).commit(&txn, &leases);
        match self.link.state() {
            State::TimesOut => Err(timed_out()),
            State::DiesAfter => {
                self.link.break_connections();
                future::pending().await
            }
            State::Lies => Err(Status::unavailable("etcdserver: no leader")),
            _answers => reply,
        }
    }
}

#[tonic::async_trait]
impl PbKvService for Member {
    type RangeStreamStream = BoxStream<PbRangeStreamResponse>;

    async fn txn(&self, request: Request<PbTxnRequest>) -> Result<Response<PbTxnResponse>, Status> {
        self.link.count_transaction();
        let request = request.into_inner();
        let (txn, leases) = (from_wire(&request), leases_of(&request));
        let (done, answer) = oneshot::channel();
        let member = self.clone();
        // A proposed transaction continues when the client disconnects, so it gets its own task.
        tokio::spawn(async move { done.send(Member::txn(member, txn, leases).await) });
        let reply = answer.await.map_err(|_gone| Status::internal("the member has ended"))??;
        Ok(Response::new(to_wire(&reply)))
    }

    /// Answers the client's probe, which only tests whether the member is up and has a leader.
    async fn range(&self, _: Request<PbRangeRequest>) -> Result<Response<PbRangeResponse>, Status> {
        match self.link.state() {
            State::Leaderless => return Err(Status::unavailable("etcdserver: no leader")),
            State::Slow => time::sleep(SLOW).await,
            _answers => {}
        }
        let header = truth(&self.cluster).status().header;
        Ok(Response::new(PbRangeResponse { header, ..PbRangeResponse::default() }))
    }

    async fn range_stream(&self, _: Request<PbRangeRequest>) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(not_used())
    }

    async fn put(&self, _: Request<PbPutRequest>) -> Result<Response<PbPutResponse>, Status> {
        Err(not_used())
    }

    async fn delete_range(&self, _: Request<PbDeleteRequest>) -> Result<Response<PbDeleteResponse>, Status> {
        Err(not_used())
    }

    async fn compact(&self, _: Request<PbCompactionRequest>) -> Result<Response<PbCompactionResponse>, Status> {
        Err(not_used())
    }
}

/// Returns the error for a request that the client never sends.
pub fn not_used() -> Status {
    Status::unimplemented("the client is not known to ask this")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn leases_of(txn: &PbTxnRequest) -> Vec<i64> {
    let lease = |op: &PbTxnRequestOp| match &op.request {
        Some(PbTxnOpRequest::RequestPut(put)) => Some(put.lease).filter(|id| *id != 0),
        _binds_nothing => None,
    };
    txn.success.iter().filter_map(lease).collect()
}

fn from_wire(txn: &PbTxnRequest) -> Txn {
    let compares = txn.compare.iter().map(|compare| {
        let Some(PbTargetUnion::ModRevision(revision)) = compare.target_union else { panic!("{compare:?}") };
        Compare { key: text(&compare.key), mod_revision: revision.unsigned_abs() }
    });
    let op = |op: &PbTxnRequestOp| match &op.request {
        Some(PbTxnOpRequest::RequestPut(put)) => Op::Put { key: text(&put.key), value: put.value.clone() },
        Some(PbTxnOpRequest::RequestRange(get)) => Op::Get { key: text(&get.key) },
        other => panic!("{other:?}"),
    };
    Txn {
        compares: compares.collect(),
        then: txn.success.iter().map(op).collect(),
        otherwise: txn.failure.iter().map(op).collect(),
    }
}

fn to_wire(reply: &TxnReply) -> PbTxnResponse {
    let signed = |revision: Revision| i64::try_from(revision).unwrap_or(i64::MAX);
    let key_value = |kv: &KeyValue| PbKeyValue {
        key: kv.key.clone().into_bytes(),
        value: kv.value.clone(),
        mod_revision: signed(kv.mod_revision),
        ..PbKeyValue::default()
    };
    // A write is answered like an empty read, because the client treats both alike.
    let responses = reply.reads.iter().map(|read| {
        let range = PbRangeResponse { kvs: read.iter().map(key_value).collect(), ..PbRangeResponse::default() };
        PbResponseOp { response: Some(PbTxnOpResponse::ResponseRange(range)) }
    });
    let header = Some(header(reply.store_id, signed(reply.revision)));
    PbTxnResponse { header, succeeded: reply.succeeded, responses: responses.collect() }
}

fn header(cluster_id: u64, revision: i64) -> PbResponseHeader {
    PbResponseHeader { cluster_id, revision, ..PbResponseHeader::default() }
}

pub const STORE_ID: u64 = 0xe7cd;
/// The number of Raft entries that set up the membership before the first write.
const FIRST_ENTRIES: u64 = 5;
const COMMIT: Duration = Duration::from_millis(2);
const SLOW: Duration = Duration::from_millis(170);
/// etcd's request timeout, which is 5 s plus two election timeouts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
