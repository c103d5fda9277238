//! Tests the client with etcd's authentication on. `ci/test etcd` adds an etcd version whose status only root may read.
#![allow(clippy::unwrap_used)]

use {
    std::time::Duration,
    tandem_etcd::{EtcdKv, STATUS_REFUSED},
    tandem_fence::kv::{Kv, Op, Txn},
    tandem_lab::harness::{etcd::Etcd, process},
};

const DEADLINE: Duration = Duration::from_secs(3);

/// If etcd denies a write under `/tandem/`, the error names the etcd user and the command that grants the permission.
#[test]
fn who_may_not_write_under_our_prefix_is_told_who_he_is_and_what_he_lacks() {
    let cluster = Etcd::alone(1).unwrap();
    let pki = cluster.plan().pki.clone().unwrap();
    let root = pki.issue("root", Duration::from_secs(3_600)).unwrap();
    let ctl = |line: &str| {
        let mut command = cluster.ctl_program();
        command.arg("--endpoints").arg(&cluster.endpoints[0]).arg("--cacert").arg(&pki.ca);
        command.arg("--cert").arg(&root.cert).arg("--key").arg(&root.key).args(line.split(' '));
        process::output(command, Duration::from_secs(20)).unwrap();
    };
    for line in ["user add root --no-password", "user grant-role root root", "role add tandem", "auth enable"] {
        ctl(line);
    }

    let mut kv = EtcdKv::open(cluster.options()).unwrap();
    let put = Op::Put { key: "/tandem/x".into(), value: b"1".to_vec() };
    let write = Txn { then: vec![put], ..Txn::default() };
    let told = |text: String| {
        for part in ["its user validator", "role grant-permission tandem --prefix=true readwrite /tandem/"] {
            assert!(text.contains(part), "{text:?} lacks {part:?}");
        }
    };
    told(kv.check(DEADLINE).unwrap_err().to_string());

    ctl("user add validator --no-password");
    ctl("user grant-role validator tandem");
    ctl("role grant-permission tandem --prefix=true read /tandem/");
    kv.check(DEADLINE).expect("it may read");
    told(kv.txn(&write, DEADLINE).unwrap_err().to_string());
    told(kv.examine(DEADLINE).remove(0).found.unwrap_err());

    // This is the command that the book gives.
    ctl("role grant-permission tandem --prefix=true readwrite /tandem/");
    let written = kv.txn(&write, DEADLINE).unwrap();
    assert!(kv.txn_in(written.store_id, &write, DEADLINE).unwrap().succeeded);
    let facts = kv.examine(DEADLINE).remove(0).found.unwrap();
    let warnings = kv.check(DEADLINE).unwrap().warnings;
    println!("status without root: {:?}", facts.status);
    assert_eq!(warnings.iter().any(|it| it.contains(STATUS_REFUSED)), facts.status.is_none(), "{warnings:?}");
}
