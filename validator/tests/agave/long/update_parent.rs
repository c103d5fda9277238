//! Tests fast leader handover (SIMD-0337) beside a real agave 4.4.0.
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

mod blocks;
mod driver;
mod recovery;
mod report;
mod stream;
mod transfers;

use {
    crate::{AGAVE, TANDEM, spec},
    blocks::{Case, Delivery, Kind},
    driver::Driver,
    tandem_lab::{harness::Stake, peer::Peer},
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

/// Runs the UpdateParent test until a block of each of `kinds` was sent in each shred order, and agave and Tandem have
/// each produced `wanted` blocks with an UpdateParent marker.
fn run(inactive_gates: &[Pubkey], kinds: &[Kind], wanted: usize) {
    let cases = Delivery::ALL.into_iter().flat_map(|delivery| kinds.iter().map(move |&kind| Case { kind, delivery }));
    // agave comes first and Tandem second. Every pair of values in this test has that order.
    let spec = spec().inactive_gates(inactive_gates).absent("lab", Stake::percent(42));
    let peer = Peer::start(spec.agave(AGAVE, Stake::percent(29)).voter(TANDEM, Stake::percent(29))).unwrap();
    let mut driver = Driver::new(peer, cases.collect());
    let stopped = driver.run(wanted).err().map(|failure| failure.to_string());
    let mut failures = report::check(&driver, wanted);
    failures.extend(stopped);
    assert!(failures.is_empty(), "{} checks failed:\n{}", failures.len(), failures.join("\n"));
    driver.peer.cluster.finish().unwrap();
}
