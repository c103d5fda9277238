//! Tests fast leader handover (SIMD-0337) beside a real agave 4.4.0. The tests take minutes and run only on request:
//!
//! ```text
//! cargo build --ignore-rust-version -p tandem-validator
//! TANDEM_TEST_AGAVE=1 cargo test --ignore-rust-version -p tandem-lab --test update_parent_agave -- \
//!     --nocapture --test-threads 1
//! ```
//!
//! The cluster has three validators: agave and Tandem with 29 % of the stake each, and the test itself, called the lab
//! validator, with 42 %. These stakes have three effects:
//!
//! - No block is notarized (60 %) without the lab validator, so its votes set the pace and choose every parent.
//! - Its Skip vote alone is safe-to-skip (40 %). It skips the last block of a window after the next leader has started
//!   on that block. ParentReady then names the block before, and the leader has to send UpdateParent.
//! - A fast finalization certificate (80 %) needs the Notarize votes of both agave and Tandem for the same block id.
//!
//! In its own windows the lab validator sends hand-built blocks, valid and broken, to both clients.

#![allow(clippy::unwrap_used)]

#[path = "update_parent_agave/blocks.rs"]
mod blocks;
#[path = "update_parent_agave/cluster.rs"]
mod cluster;
#[path = "update_parent_agave/driver.rs"]
mod driver;
#[path = "update_parent_agave/report.rs"]
mod report;

use {
    blocks::{Case, Delivery, Kind},
    cluster::Cluster,
    driver::Driver,
    tandem_lab::harness::agave::Agave,
    tandem_types::Pubkey,
};

#[test]
fn agave_and_tandem_agree_on_blocks_with_update_parent() {
    run(&[], &Kind::WITH_ACTIVE_GATE, 20);
}

#[test]
fn agave_and_tandem_refuse_update_parent_while_the_gate_is_inactive() {
    run(&[agave_feature_set::alpenglow_fast_leader_handover::ID], &[Kind::GateInactive], 0);
}

/// Runs a cluster until every kind was sent in every order and each client has made `wanted` blocks with a marker.
fn run(inactive_gates: &[Pubkey], kinds: &[Kind], wanted: usize) {
    if std::env::var_os("TANDEM_TEST_AGAVE").is_none() {
        return println!("skipped: set TANDEM_TEST_AGAVE=1 to run a cluster with agave");
    }
    let Some(agave) = Agave::unpack().unwrap() else {
        return println!("skipped: the agave binaries are missing (../shared/peer, or $TANDEM_SHARED/peer)");
    };
    let cases = Delivery::ALL.into_iter().flat_map(|delivery| kinds.iter().map(move |&kind| Case { kind, delivery }));
    let (_cluster, peer) = Cluster::start(&agave, inactive_gates);
    let mut driver = Driver::new(peer, cases.collect());
    let stopped = driver.run(wanted).err().map(|failure| failure.to_string());
    let mut failures = report::check(&driver, wanted);
    failures.extend(stopped);
    assert!(failures.is_empty(), "{} checks failed:\n{}", failures.len(), failures.join("\n"));
}
