//! Resends an etcd transaction while its answer is overdue.
//!
//! An etcd member forwards each request to etcd's leader once, so the request is lost if that leader has died. Without
//! resending, the call would wait until its deadline, even though a new leader was elected long before.

use {
    crate::{
        kv::{Core, EtcdKv, only_reads, to_etcd, to_reply},
        member::Member,
        write::needs_lease,
    },
    std::{
        future::pending,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
    },
    tandem_fence::kv::{KvError, Op, Txn, TxnReply},
    tokio::{
        task::JoinSet,
        time::{self, Instant},
    },
};

impl EtcdKv {
    /// Returns a client that resends an overdue transaction to all etcd members, so it may arrive several times. Use it
    /// only if applying the transaction twice is harmless, or if its conditions let just one copy succeed and the
    /// caller can tell that a failed condition was caused by its own earlier copy.
    pub fn repeating(&self) -> Self {
        Self { repeats: true, ..self.clone() }
    }
}

impl Core {
    /// Performs an etcd transaction, resends it while its answer is overdue, and returns the first answer.
    pub(crate) async fn repeated_txn(
        self: Arc<Self>,
        store: Option<u64>,
        txn: &Txn,
        end: Instant,
    ) -> Result<TxnReply, KvError> {
        let has_copies = AtomicBool::new(false);
        let answer = tokio::select! {
            biased;
            answer = self.clone().txn(store, txn, end) => answer,
            reply = self.send_copies(store, txn, end, &has_copies) => Ok(reply),
        };
        match answer {
            // The first attempt did not happen, but a copy may have.
            Err(KvError::Unavailable { endpoint, reason } | KvError::Refused { endpoint, reason })
                if has_copies.load(Relaxed) && !only_reads(txn) =>
            {
                Err(KvError::Unknown { endpoint, reason })
            }
            other => other,
        }
    }

    /// Resends a transaction to each member at intervals until one answers. Only the first attempt reports errors.
    async fn send_copies(
        self: &Arc<Self>,
        store: Option<u64>,
        txn: &Txn,
        end: Instant,
        has_copies: &AtomicBool,
    ) -> TxnReply {
        time::sleep(self.options.hedge_after + self.expected_latency()).await;
        let lease = if needs_lease(txn) { self.lease_id(end).await.map(Some) } else { Ok(None) };
        let Ok(lease) = lease else { return pending().await };
        let (request, mut copies) = (to_etcd(&through_log(txn), lease), JoinSet::new());
        loop {
            for member in self.order() {
                let session = member.session().await;
                // A copy goes only over a connection on which the intended store has answered before.
                let origin = session.origin().filter(|origin| !self.restore_detector.was_restored(*origin));
                if origin.is_some_and(|origin| store.is_none_or(|store| store == origin.store_id)) {
                    has_copies.store(true, Relaxed);
                    let request = request.clone();
                    copies.spawn(async move { Some((member.txn(&session, request).await.ok()?, member)) });
                }
            }
            if let Ok(reply) = time::timeout(self.options.hedge_after, self.first_reply(&mut copies, txn)).await {
                return reply;
            }
        }
    }

    async fn first_reply(&self, copies: &mut Copies, txn: &Txn) -> TxnReply {
        while let Some(answer) = copies.join_next().await {
            if let Ok(Some((response, member))) = answer
                && let Ok(reply) = to_reply(&response, txn)
            {
                self.answered(&member);
                self.prefer(&member);
                return reply;
            }
        }
        pending().await
    }
}

/// Makes etcd treat a read as a write, by adding a deletion to the branch that is never taken. That gets a faster
/// answer after a leader election, when etcd delays plain reads for up to a second.
fn through_log(txn: &Txn) -> Txn {
    let mut logged = txn.clone();
    if let (true, Some(Op::Get { key })) = (txn.compares.is_empty() && only_reads(txn), txn.then.first()) {
        logged.otherwise = vec![Op::Delete { key: format!("{key}/never-written") }];
    }
    logged
}

type Copies = JoinSet<Option<(etcd_client::TxnResponse, Arc<Member>)>>;
