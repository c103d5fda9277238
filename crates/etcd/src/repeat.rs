//! Sends copies of a transaction while its answer is overdue.
//!
//! A member forwards each request to etcd's leader, and never sends it again if that leader has died. Without copies,
//! a call would wait for its deadline although a new leader was elected long before.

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
    /// Returns a handle that sends copies of an overdue transaction to all members. It suits only transactions that may
    /// be applied twice, or whose compares let one copy succeed and whose caller recognizes the refusal of the others.
    pub fn repeating(&self) -> Self {
        Self { repeats: true, ..self.clone() }
    }
}

impl Core {
    /// Returns the first answer to the transaction or to one of its copies.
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

/// Makes a read go through the Raft log, by adding a deletion to the branch that is never taken. After an election,
/// etcd holds plain reads back for up to a second.
fn through_log(txn: &Txn) -> Txn {
    let mut logged = txn.clone();
    if let (true, Some(Op::Get { key })) = (txn.compares.is_empty() && only_reads(txn), txn.then.first()) {
        logged.otherwise = vec![Op::Delete { key: format!("{key}/never-written") }];
    }
    logged
}

type Copies = JoinSet<Option<(etcd_client::TxnResponse, Arc<Member>)>>;
