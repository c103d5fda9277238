//! Why the identity is released, the handover from an unhealthy owner, and handovers with a distant store.

use super::{
    states::{active_primary, secondary},
    text::check,
};

#[test]
fn a_release_says_whether_an_operator_decided_it() {
    for (event, cause) in [
        ("shutdown", "Operator"),
        ("set-identity junk", "Operator"),
        ("intent term=1", "Operator"),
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
    for (event, cause) in [("shutdown", "Operator"), ("give-up", "Failure")] {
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
         promote term=1 unhealthy                         => read
         store owner=alpha term=1 rev=5 tower=98 beat=7   => intent alpha term=1 rev=5 2000ms",
    );
    active_primary(
        "",
        "intent term=1 unhealthy => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done        => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled           => HALT_VOTE->LOCKED; lock; release 1
         released                => speak-as standby
         speaking standby        => LOCKED->STANDBY
         chain tip=101",
    );
}

#[test]
fn a_planned_handover_waits_longer_for_an_owner_when_the_store_is_far_away() {
    secondary(
        "latency ms=160
         set-identity                                   => read
         store owner=alpha term=1 rev=5 tower=98 beat=7 => intent alpha term=1 rev=5 2000ms
         intent-written
         at 1200                                        => read
         store owner=alpha term=1 rev=5 tower=98 beat=7
         at 1300                                        => read
         store owner=alpha term=1 rev=5 tower=98 beat=7 => claim over term=1 rev=5",
    );
}
