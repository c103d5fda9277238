//! Tests the client against a real etcd that is restored from a backup.
#![allow(clippy::unwrap_used)]

use {
    std::{
        fs,
        time::{Duration, Instant},
    },
    tandem_etcd::EtcdKv,
    tandem_fence::kv::{Compare, Kv, Op, Txn, TxnReply},
    tandem_lab::harness::{etcd::Etcd, process},
};

const DEADLINE: Duration = Duration::from_secs(3);
const KEY: &str = "/owner";

fn put(value: &str) -> Op {
    Op::Put { key: KEY.into(), value: value.into() }
}

/// After etcd is restored from a backup with a new cluster id, a write that names the old id is not applied.
#[test]
fn a_write_for_the_store_of_before_does_not_happen_in_the_restored_one() {
    let (before, reply) = restored_with("another");
    assert!(reply.store_id != before.store_id, "{reply:?}");
}

/// A write meant for etcd as it was before a restore is not applied, even if the restore kept etcd's cluster id.
#[test]
fn nor_does_it_when_the_restored_one_has_the_id_of_before() {
    let (before, reply) = restored_with("tandem-dev");
    assert!(reply.store_id == before.store_id && reply.revision < before.revision, "{reply:?}");
}

/// Restores etcd with `token` as `--initial-cluster-token`. Returns the replies to a write before and one after that.
fn restored_with(token: &str) -> (TxnReply, TxnReply) {
    let mut cluster = Etcd::alone(1).unwrap();
    let mut kv = EtcdKv::open(cluster.options()).unwrap();
    let before = (0..20).map(|_| kv.txn(&Txn { then: vec![put("1")], ..Txn::default() }, DEADLINE).unwrap());
    let before = before.last().unwrap();
    // A plain restart of etcd must not be mistaken for a restore.
    cluster.kill(0);
    cluster.start_members().unwrap();
    let read = Txn { then: vec![Op::Get { key: KEY.into() }], ..Txn::default() };
    assert_eq!(answered(&mut kv, before.store_id, &read).revision, before.revision);
    let backup = cluster.plan().data_dir(0).with_extension("backup");
    cluster.ctl(Some(0), &["snapshot".as_ref(), "save".as_ref(), backup.as_os_str()]).unwrap();
    cluster.kill(0);
    fs::remove_dir_all(cluster.plan().data_dir(0)).unwrap();
    let (mut restore, plan) = (cluster.ctl_program(), cluster.plan());
    restore.args(["snapshot", "restore"]).arg(&backup).args(["--name", "m0", "--data-dir"]).arg(plan.data_dir(0));
    restore.args(["--initial-cluster", &plan.initial_cluster(), "--initial-cluster-token", token]);
    restore.args(["--initial-advertise-peer-urls", &plan.peer_url(0)]);
    process::output(restore, Duration::from_secs(30)).unwrap();
    cluster.start_members().unwrap();

    let late = Txn {
        compares: vec![Compare { key: KEY.into(), mod_revision: before.revision }],
        then: vec![put("2")],
        otherwise: vec![],
    };
    let reply = answered(&mut kv, before.store_id, &late);
    assert!(!reply.succeeded, "{reply:?}");
    assert_eq!(kv.txn(&read, DEADLINE).unwrap().reads[0][0].value, b"1");
    // An operator accepts the restored store.
    kv.adopt();
    assert!(kv.txn_in(reply.store_id, &late, DEADLINE).unwrap().succeeded, "who knows where he writes may do so");
    (before, reply)
}

fn answered(kv: &mut EtcdKv, store: u64, txn: &Txn) -> TxnReply {
    let end = Instant::now() + Duration::from_secs(10);
    loop {
        match kv.txn_in(store, txn, DEADLINE) {
            Ok(reply) => return reply,
            Err(error) => assert!(Instant::now() < end, "{error}"),
        }
    }
}
