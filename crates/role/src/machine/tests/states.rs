//! Brings a node into the states in which many cases begin.

use super::text::check;

pub(super) const SECONDARY_UP: &str = "node secondary
    chain tip=100
    ";

/// The lines that make the secondary active in term 2 by a forced takeover.
pub(super) const SECONDARY_ACTIVE: &str = "
    set-identity                            => read
    store owner=alpha term=1 rev=5 tower=98 => intent alpha term=1 rev=5 2000ms
    intent-written
    at 2000                                 => claim over term=1 rev=5
    claimed term=2 tower=99 w=96            => STANDBY->ACQUIRED; adopt Store
    adopted vote=99 replayed                => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
    switched identity                       => CAUGHT_UP->ACTIVE; unlock 2; reply 1 ACTIVE term=2 vote=99 missed=0
    ";

pub(super) fn secondary(rest: &str) {
    check(&format!("{SECONDARY_UP}{rest}"));
}

pub(super) fn active_secondary(flags: &str, rest: &str) {
    check(&format!("node secondary {flags}\nchain tip=100\n{SECONDARY_ACTIVE}{rest}"));
}

/// Runs a case on a primary that is active in term 1.
pub(super) fn active_primary(flags: &str, rest: &str) {
    check(&format!(
        "node primary {flags}
         chain tip=100         => read
         store owner=none      => claim over term=0 rev=0
         claimed term=1 w=none => STANDBY->ACQUIRED; adopt Fresh
         adopted               => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity     => CAUGHT_UP->ACTIVE; unlock 1
         {rest}"
    ));
}
