//! Tests claims with a copied vote history or tower file in the ledger folder.

use super::text::check;

fn set_identity(flags: &str, store: &str, outcome: &str) {
    check(&format!(
        "node secondary\n chain tip=100 vote=90\n set-identity {flags} => read\n store {store} => {outcome}"
    ));
}

#[test]
fn a_file_that_adds_the_newest_votes_counts_as_the_history() {
    set_identity("", "owner=none file=95", "claim over term=0 rev=0");
    set_identity("require-tower", "owner=none file=95", "claim over term=0 rev=0");
    set_identity("", "owner=none tower=40 file=95", "claim over term=0 rev=0");
    set_identity("", "owner=none tower=40 file=80", "refuse 1 Quarantined");
}

#[test]
fn an_unusable_file_forbids_the_claim_whatever_the_store_has() {
    set_identity("", "owner=none tower=95 file=unusable", "refuse 1 Quarantined");
    set_identity("may-adopt", "owner=none file=unusable", "refuse 1 Quarantined");
}

#[test]
fn a_claim_may_do_without_a_history_but_not_with_an_outdated_store() {
    set_identity("may-adopt", "owner=none", "claim over term=0 rev=0");
    set_identity("may-adopt", "owner=none file=outdated", "claim over term=0 rev=0");
    set_identity("", "owner=none file=outdated", "refuse 1 Quarantined");
    set_identity("may-adopt", "owner=none tower=40", "refuse 1 Quarantined");
}

#[test]
fn a_sealed_store_is_claimed_by_nobody() {
    set_identity("may-adopt", "owner=none tower=95 file=99 sealed", "refuse 1 Quarantined");
    check("node primary\n chain tip=100 vote=90 => read\n store owner=none tower=95 sealed => STANDBY->STANDBY");
    check(
        "node secondary knows\n chain tip=100\n observed auto term=1 dead => read\n store owner=alpha tower=95 sealed",
    );
}
