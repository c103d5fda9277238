//! Replays ledgers made by agave 4.4.0 and compares every bank with what agave logged of it.

use {
    crate::{ALPENGLOW, TOWER},
    tandem_bank::VerifyMode,
    tandem_capture::{Capture, ReplayOptions, test_capture},
};

/// Replays over five epoch boundaries, also rooting right behind the tip and never, which must not change a hash.
#[test]
fn tower_all_features() {
    check(TOWER, &[(32, true), (0, false), (u64::MAX, true)]);
}

/// Replays from the genesis over two epoch boundaries. Times, votes, admission tickets and rewards come from footers.
#[test]
fn alpenglow_two_epochs() {
    check(ALPENGLOW, &[(32, true), (0, false)]);
}

/// Replays a capture once for each variant: the root's lag in slots, and whether entries execute in parallel.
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
