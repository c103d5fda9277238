//! Replays ledgers made by agave 4.4.0 and compares every bank with what agave logged of it.

use {
    crate::{ALPENGLOW, TOWER},
    tandem_bank::VerifyMode,
    tandem_capture::{Capture, ReplayOptions, test_capture},
};

/// Replays five Tower BFT epoch boundaries. Bank hashes must match whether the root lags 32 slots, 0, or never moves.
#[test]
fn tower_all_features() {
    check(TOWER, &[(32, true), (0, false), (u64::MAX, true)]);
}

/// Replays two Alpenglow epoch boundaries from genesis. Bank hashes, which depend on block footers, must match agave's.
#[test]
fn alpenglow_two_epochs() {
    check(ALPENGLOW, &[(32, true), (0, false)]);
}

/// Replays a captured agave ledger once per variant: how many slots the root lags, and whether execution is parallel.
fn check(name: &str, variants: &[(u64, bool)]) {
    let capture = Capture::read(&test_capture(name), &mut |_| ()).expect("a capture");
    for (root_lag, in_parallel) in variants {
        let how = ReplayOptions {
            root_lag: *root_lag,
            verify: VerifyMode::Signatures,
            in_parallel: *in_parallel,
            stop_at_difference: false,
        };
        let report = capture.replay(how, &mut |_, _| ()).expect("a replay");
        println!(
            "{name}: {}/{} banks equal, {} transactions, {} slots rooted",
            report.equal, report.compared, report.transactions, report.roots
        );
        if let Some(difference) = &report.first_difference {
            println!("first difference: {difference:?}");
        }
        assert!(
            report.compared > 330 && report.equal == report.compared && report.dead.is_empty(),
            "{name}: {:?} {:?}",
            report.first_difference,
            report.dead
        );
        let last = report.last.expect("a bank was replayed");
        assert_eq!(Some(last.recomputed_lt_hash_checksum()), last.lt_hash_checksum());
    }
}
