//! Tests when the machine that owned the identity last takes it again.

use super::{states::active_primary, text::check};

#[test]
fn a_failed_owner_tries_again_with_a_growing_delay() {
    let seven = "vote-unsent\n".repeat(7);
    active_primary(
        "loss-standby",
        &format!(
            "{seven}
             vote-unsent                   => ACTIVE->HALT_LEAD; halt-lead
             leader-slot-done              => HALT_LEAD->HALT_VOTE; halt-vote
             votes-settled                 => HALT_VOTE->LOCKED; lock; release 1
             released                      => gossip-as standby
             switched standby              => LOCKED->STANDBY
             at 9999                       => read
             store owner=me:failure term=1
             at 10000                      => read
             store owner=me:failure term=1 => claim over term=1 rev=0
             claimed term=2                => STANDBY->ACQUIRED; adopt Fresh
             at 40000                      => ACQUIRED->LOCKED; lock; release 2
             released                      => LOCKED->STANDBY
             at 51999                      => read
             store owner=me:failure term=2
             observed no-key
             at 52000
             observed                      => read"
        ),
    );
}

#[test]
fn a_write_timeout_ends_a_takeover_and_the_node_claims_again() {
    check(
        "node primary
         chain tip=100         => read
         store owner=none      => claim over term=0 rev=0
         claimed term=1        => STANDBY->ACQUIRED; adopt Fresh
         record-timeout        => lock; ACQUIRED->LOCKED; LOCKED->STANDBY
         at 5000               => read
         # Only one read is in flight, and the next one follows at once if it has taken long to fail.
         at 10000
         unavailable           => read
         store owner=me term=1 => claim over term=1 rev=0",
    );
}

#[test]
fn an_owner_with_this_machines_name_is_an_earlier_run_only_if_it_has_ended() {
    let start = "node primary sticky
                 chain tip=100                  => read
                 store owner=alpha machine=lost => STANDBY->STANDBY
                 observed term=1";
    for (evidence, effect) in [("dead", "claim over term=1 rev=0"), ("heard", "STANDBY->STANDBY")] {
        check(&format!("{start}\n observed term=1 {evidence} => read\n store owner=alpha machine=lost => {effect}"));
    }
    check(
        "node secondary resumes
         chain tip=100
         at 5000                            => read
         store owner=beta:exit machine=lost => claim over term=1 rev=0",
    );
}

#[test]
fn a_spare_whose_store_was_outdated_at_its_start_does_not_claim_when_a_file_is_copied() {
    check(
        "node secondary resumes file-store
         chain tip=100 vote=99
         at 5000                   => read
         store owner=beta tower=50 => gossip-as standby; STANDBY->STANDBY
         at 10000                  => read
         store owner=beta tower=50 file=99",
    );
}

#[test]
fn a_fenced_owner_replaces_a_dead_successor_without_waiting_for_a_poll() {
    active_primary(
        "loss-standby",
        "owner-changed             => read
         store owner=beta term=2   => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled             => gossip-as standby
         switched standby          => LOCKED->STANDBY
         observed auto term=2 dead => promote; claim over term=2 rev=0",
    );
}
