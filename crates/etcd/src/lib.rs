//! The store protocol's key-value port over a real etcd cluster.
//! Owns: endpoints, deadlines, TLS with reload, unknown outcomes, leases, watches.   Never knows: what the keys mean.
//! In: `Txn` from any thread.  Out: `TxnReply`, or an error that says whether it may have happened.
//! Read first: `kv.rs`, `write.rs`, then `classify.rs` (what an error means for a write), `member.rs` (one endpoint).
//! Must match: etcd 3.4 and 3.5 (gRPC v3 API), the flags of agave 2.3's etcd tower store.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod authority;
mod certificate;
mod check;
mod classify;
mod examine;
mod kv;
mod latency;
mod leadership;
mod lease;
mod lineage;
mod member;
mod membership;
#[cfg(test)]
mod model;
mod options;
mod pair;
mod pem;
mod quota;
mod repeat;
mod scheme;
mod survey;
mod tls;
mod tunnel;
mod watch;
mod write;

pub use {
    certificate::{Certificate, check_client},
    check::{CheckError, CheckReport, STATUS_REFUSED},
    examine::{Examination, Latency, MemberFacts, MemberStatus},
    kv::EtcdKv,
    leadership::LeadershipMove,
    member::EndpointFigures,
    membership::{ClusterMember, MemberChange, MemberView},
    options::{EtcdOptions, OpenError},
    pair::PairTls,
    pem::FileError,
    quota::QuotaUsage,
    survey::{MemberAnswer, MemberOutcome, Surveyor},
};
