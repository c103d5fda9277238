//! Tests the causes of a release, the handover from an unhealthy owner, and handovers with a distant store.

use super::{
    states::{active_primary, secondary},
    text::check,
};

#[test]
fn a_release_says_whether_an_operator_decided_it() {
    for (event, cause) in [
        ("shutdown", "Exit"),
        ("set-identity other-key", "Silence"),
        ("intent term=1", "Handover"),
        ("intent term=1 failback", "Failback"),
        ("intent term=1 unhealthy", "Failure"),
        ("give-up", "Failure"),
        ("cannot-follow", "Failure"),
    ] {
        active_primary(
            "",
            &format!(
                "{event}          => ACTIVE->HALT_LEAD; halt-lead
                 leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
                 votes-settled    => HALT_VOTE->LOCKED; lock; release 1
                 cause            => {cause}"
            ),
        );
    }
    for (event, cause) in [("shutdown", "Exit"), ("give-up", "Failure")] {
        secondary(&format!(
            "set-identity                                     => read
             store owner=alpha:released term=1 rev=5 tower=98 => claim over term=1 rev=5
             claimed term=2 tower=98                          => STANDBY->ACQUIRED; adopt Store
             {event}                                          => ACQUIRED->LOCKED; lock; release 2; refuse 1 Stopping
             cause                                            => {cause}"
        ));
    }
}

#[test]
fn an_unhealthy_owner_is_asked_and_then_stands_by_instead_of_exiting() {
    check(
        "node secondary knows
         chain tip=100
         observed auto term=1 unhealthy                 => read
         store owner=alpha term=1 rev=5 tower=98 beat=7 => promote; intent alpha term=1 rev=5 2000ms",
    );
    active_primary(
        "",
        "intent term=1 unhealthy => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done        => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled           => HALT_VOTE->LOCKED; lock; release 1
         released                => gossip-as standby
         switched standby        => LOCKED->STANDBY
         chain tip=101",
    );
}

#[test]
fn an_old_owner_resumes_if_the_handover_is_not_completed() {
    let hand_over = "intent term=1    => ACTIVE->HALT_LEAD; halt-lead
                     leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
                     votes-settled    => HALT_VOTE->LOCKED; lock; release 1
                     released         => gossip-as standby
                     switched standby => LOCKED->STANDBY
                     stale-store owner=me:handover term=1 rev=6 tower=99
                     at 5000          => read";
    for then in [
        "store owner=beta:secondary term=2 rev=7 tower=99",
        "store owner=me:handover term=1 rev=6 tower=99 => claim over term=1 rev=6",
        "store owner=me:handover term=1 rev=6 tower=99            => claim over term=1 rev=6
         claim-refused owner=beta:secondary term=2 rev=7 tower=99 => STANDBY->STANDBY",
    ] {
        active_primary("loss-standby", &format!("{hand_over}\n{then}"));
    }
}

#[test]
fn a_restarted_secondary_resumes_only_its_own_term() {
    let start = "node secondary knows resumes recorded-runs\n chain tip=100\n at 5000 => read";
    for then in [
        "store owner=beta:exit term=2 rev=7 tower=99 => claim over term=2 rev=7",
        "store owner=beta:silence term=2 rev=7 tower=99",
        "store owner=alpha:exit term=2 rev=7 tower=99",
    ] {
        check(&format!("{start}\n{then}"));
    }
}

#[test]
fn a_planned_handover_waits_longer_for_an_owner_when_the_store_is_far_away() {
    secondary(
        "observed latency=160
         set-identity                                   => read
         store owner=alpha term=1 rev=5 tower=98 beat=7 => intent alpha term=1 rev=5 2000ms
         intent-written
         at 739
         at 740                                         => read
         store owner=alpha term=1 rev=5 tower=98 beat=7
         at 1300
         observed latency=160 term=1 dead               => claim over term=1 rev=5",
    );
}
