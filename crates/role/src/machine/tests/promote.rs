//! Tests automatic failover, and the safe slot that `failover recover` shows.

use super::text::check;

#[test]
fn a_dead_owner_is_replaced_without_a_handover() {
    check(
        "node secondary knows
         chain tip=100
         observed auto term=1 dead               => read
         store owner=alpha term=1 rev=5 tower=98 => promote; claim over term=1 rev=5
         claimed term=2 tower=99 w=96            => STANDBY->ACQUIRED; adopt Store
         adopted vote=99 replayed                => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity                       => CAUGHT_UP->ACTIVE; unlock 2
         observed auto term=1 dead",
    );
}

#[test]
fn automatic_failover_refuses_what_set_identity_refuses_and_never_ends_the_process() {
    check("node secondary\n chain tip=100 no-vote-account\n observed auto term=1 dead");
    for (node, chain, store) in [
        ("", "behind=99", "tower=98"),
        ("", "no-voter", "tower=98 => STANDBY->STANDBY"),
        ("require-tower", "", "tower=none => promote; STANDBY->STANDBY"),
        // The evidence is about an earlier owner.
        ("", "", "term=2 tower=98"),
        ("", "vote=99", "tower=98\n quarantined => true"),
    ] {
        check(&format!(
            "node secondary knows {node}
             chain tip=100 {chain}
             observed auto term=1 dead => read
             store owner=alpha {store}"
        ));
    }
}

#[test]
fn a_failed_automatic_failover_can_be_tried_again() {
    check(
        "node secondary knows
         chain tip=100
         observed auto term=1 dead                            => read
         unavailable
         at 5000                                              => read
         store owner=alpha term=1 rev=5 tower=98              => promote; claim over term=1 rev=5
         claim-unavailable                                    => STANDBY->STANDBY
         at 9999
         at 10000                                             => promote; claim over term=1 rev=5
         # The owner woke up meanwhile, and an operator ran `validator exit`.
         claim-refused owner=alpha:exit term=1 rev=6 tower=99 => STANDBY->STANDBY
         observed auto term=1 released
         at 15000                                             => read
         store owner=alpha:failure term=1 rev=6 tower=99      => promote; claim over term=1 rev=6
         claim-refused owner=gamma term=2 rev=7               => STANDBY->STANDBY",
    );
}

#[test]
fn a_sticky_primary_may_promote_itself_too() {
    check(
        "node primary sticky
         chain tip=100                                     => read
         store owner=beta:secondary term=4 rev=70 tower=99 => STANDBY->STANDBY
         observed auto term=4 dead                         => promote; claim over term=4 rev=70",
    );
}

#[test]
fn no_promotion_begins_during_an_operators_attempt() {
    check(
        "node secondary knows
         chain tip=100
         set-identity                            => read
         observed auto term=1 dead
         store owner=alpha term=1 rev=5 tower=98 => intent alpha term=1 rev=5 2000ms
         observed auto term=1 dead",
    );
}

#[test]
fn the_safe_slot_is_past_the_lockouts_of_the_newest_vote_known_from_anywhere() {
    check(
        "node secondary knows
         chain tip=100
         recover                                 => seen none, chain none, gossip none, safe from none
         set-identity                            => read
         store owner=alpha term=1 rev=5 tower=98 => intent alpha term=1 rev=5 2000ms
         recover                                 => seen 98, chain none, gossip none, safe from 610
         chain tip=110 vote=105 gossip=108
         recover                                 => seen 98, chain 105, gossip 108, safe from 620
         # The slot is accepted only once the chain has reached it.
         recover accept=620                      => not accepted
         chain tip=620 vote=105 gossip=108
         recover accept=619                      => not accepted
         recover accept=620                      => accepted, and all up to 628 given up
         recover accept=621                      => not accepted
         # The chain has none of the votes, so the next owner begins with an empty tower and waits.
         chain tip=900
         recover accept=700                      => accepted, and all up to 908 given up",
    );
}

#[test]
fn votes_of_an_owner_after_the_loss_do_not_move_the_safe_slot() {
    check(
        "node secondary knows
         chain tip=90 behind=900 vote=80
         store-quarantined
         # The node dates the quarantine only once it is near the tip.
         chain tip=1000 vote=980
         recover                  => seen none, chain 980, gossip none, safe from 1492
         chain tip=1400 vote=1390
         recover                  => seen none, chain 1390, gossip none, safe from 1512, voted since 1390
         recover accept=1512      => not accepted
         chain tip=1512 vote=1511
         recover accept=1512      => accepted, and all up to 1520 given up
         # A new quarantine gets a new date.
         override tower-forgotten => read
         store owner=alpha term=1 rev=5 tower=1511
         store-quarantined
         recover                  => seen 1511, chain 1511, gossip none, safe from 2023",
    );
}
