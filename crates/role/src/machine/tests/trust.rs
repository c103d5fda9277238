//! Which stores are believed, and who says so (I6).

use super::text::check;

#[test]
fn no_tower_where_the_chain_has_votes_needs_a_persons_word() {
    // A new store, a lost one, or a wrong one: the machine cannot know which.
    check(
        "node primary
         chain tip=100 vote=90       => read
         store owner=none            => STANDBY->STANDBY
         chain tip=101 vote=90
         chain tip=900 vote=90
         quarantined => true",
    );
    check("node secondary\n chain tip=100 gossip=90\n set-identity => read\n store owner=none => refuse 1 Quarantined");
    check(
        "node secondary knows\n chain tip=100 vote=90\n observed auto term=1 dead => read\n store owner=alpha => STANDBY->STANDBY",
    );
    // The owner of a store that lost its tower is no proof that all is well.
    check(
        "node secondary\n chain tip=100 vote=90\n set-identity => read\n store owner=alpha term=1 => refuse 1 Quarantined",
    );
    // Nobody ever voted: a new identity.
    check("node primary\n chain tip=100 => read\n store owner=none => claim over term=0 rev=0");
    check("node primary adopts\n chain tip=100 vote=90 => read\n store owner=none => claim over term=0 rev=0");
    check(
        "node secondary\n chain tip=100 vote=90\n set-identity => read\n store owner=none accepted => claim over term=0 rev=0",
    );
    // A tower that was seen there is lost, whatever the flag says.
    check(
        "node primary adopts
         chain tip=100 behind=50 vote=90
         stale-store owner=alpha tower=90
         chain tip=100 vote=90       => read
         store owner=none            => STANDBY->STANDBY",
    );
}

#[test]
fn a_standby_finds_out_that_it_could_not_take_over_before_somebody_needs_it() {
    check(
        "node secondary knows
         chain tip=100 vote=98
         at 5000                     => read
         store owner=alpha tower=90
         quarantined => true
         # The owner votes on while it is read: that is no contradiction.
         at 10000                    => read
         chain tip=101 vote=98 gossip=100
         store owner=alpha tower=99
         quarantined => false",
    );
}

#[test]
fn votes_that_turn_up_while_a_store_without_a_tower_is_claimed() {
    check(
        "node secondary
         chain tip=100
         set-identity                => read
         store owner=none            => claim over term=0 rev=0
         chain tip=101 vote=90
         claimed term=1              => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1
         released                    => LOCKED->STANDBY; refuse 1 Quarantined",
    );
}

#[test]
fn a_quarantine_is_said_wherever_one_asks_and_ends_by_a_persons_word() {
    check(
        "node secondary knows
         chain tip=100 vote=98
         at 5000                     => read
         store-quarantined
         # A fresh look would show a store that looks sound.
         quarantined => true
         set-identity                => read
         store-quarantined           => refuse 1 Quarantined
         override                    => read
         quarantined => false
         store owner=alpha tower=98",
    );
    // The tower that is gone is not missed any more.
    check(
        "node secondary knows
         chain tip=700 vote=98
         at 5000                     => read
         store owner=alpha:released term=1 rev=5 tower=105
         set-identity                => read
         store owner=alpha:released term=1 rev=5 => refuse 1 Quarantined
         override tower-forgotten     => read
         set-identity                => read
         store owner=alpha:released term=1 rev=5 accepted => claim over term=1 rev=5
         claimed term=2              => STANDBY->ACQUIRED; adopt Chain",
    );
}

#[test]
fn a_store_that_was_lost_before_any_vote_is_known_can_be_recovered() {
    check(
        "node secondary knows
         chain tip=100
         recover accept=0                                  => not accepted
         store-quarantined
         recover                                           => seen none, chain none, gossip none, safe from 0
         recover accept=0                                  => accepted, and all up to 108 given up
         override tower-forgotten                           => read
         store owner=none accepted
         set-identity                                      => read
         store owner=none accepted                         => claim over term=0 rev=0
         claimed term=1                                    => STANDBY->ACQUIRED; adopt Chain",
    );
}

/// With an empty ledger, a node cannot tell a new cluster from one that has stalled without this identity's votes.
#[test]
fn without_a_record_nobody_speaks_into_silence() {
    // Who has one is bound by it wherever the cluster is.
    check(
        "node primary
         chain tip=0 silent needs-us    => read
         store owner=none tower=90 alpenglow => claim over term=0 rev=0",
    );
    for consensus in ["", "alpenglow"] {
        check(&format!(
            "node primary
             chain tip=0 silent needs-us {consensus} => read
             store owner=none                        => STANDBY->STANDBY
             # It is tried again, and said once.
             at 5000                                 => read
             store owner=none
             chain tip=0 silent needs-us {consensus} => read
             store owner=none
             at 10000                                => read
             store owner=none
             chain tip=0 silent needs-us begins {consensus} => read
             store owner=none                        => claim over term=0 rev=0
             claimed term=1                          => STANDBY->ACQUIRED; adopt Fresh
             adopted                                 => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; speak-as identity"
        ));
        check(&format!(
            "node secondary
             chain tip=0 silent needs-us {consensus}
             set-identity                            => read
             store owner=none                        => refuse 1 NoRecord
             # A person knows better.
             set-identity                            => read
             store owner=none accepted               => claim over term=0 rev=0"
        ));
    }
}

/// Tower lockouts expire, but Alpenglow votes bind for ever, and lost ones may be for the slots of the stall.
#[test]
fn a_cluster_that_waits_for_a_lost_record_gets_no_votes() {
    check(
        "node primary adopts
         chain tip=100 needs-us vote=90 alpenglow => read
         store owner=none                       => STANDBY->STANDBY
         chain tip=101 vote=90 alpenglow
         at 5000                                => read
         store owner=none
         chain tip=102 vote=90 alpenglow        => read
         store owner=none                       => claim over term=0 rev=0",
    );
    check("node primary adopts\n chain tip=100 needs-us vote=90 => read\n store owner=none => claim over term=0 rev=0");
}

/// Then a person who knows the last slot that it has spoken of is the way out.
#[test]
fn the_last_vote_is_stated_where_the_cluster_waits() {
    check(
        "node primary adopts
         chain tip=100 needs-us vote=90 alpenglow => read
         store owner=none                       => STANDBY->STANDBY
         recover last=89                        => not believed
         recover last=90                        => believed
         recover last=103                       => believed
         recover last=9000                      => not believed
         override tower-forgotten                => read
         store owner=none tower=103 alpenglow
         at 5000                                => read
         store owner=none tower=103 alpenglow
         chain tip=100 needs-us vote=90 alpenglow => read
         store owner=none tower=103 alpenglow   => claim over term=0 rev=0
         claimed term=1 tower=103 alpenglow     => STANDBY->ACQUIRED; adopt Store",
    );
    // Where blocks become final it needs no word, and a tower is on the chain.
    check("node primary\n chain tip=100 final vote=90 alpenglow => read\n recover last=100 => not believed");
    check("node primary\n chain tip=100 needs-us vote=90 => read\n recover last=100 => not believed");
    // Nor is it known just after a start whether they do.
    check("node primary\n chain tip=100 stuck arrives vote=90 alpenglow\n recover last=100 => not believed");
}

#[test]
fn a_cluster_that_turns_out_to_have_begun_gets_no_votes() {
    check(
        "node primary
         chain tip=0 silent needs-us begins alpenglow => read
         store owner=none                           => claim over term=0 rev=0
         chain tip=9 needs-us alpenglow
         claimed term=1                             => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1",
    );
}

/// The primary acts as if it had noticed the missing history before its claim. A secondary needs a new command.
#[test]
fn a_primary_that_gave_back_for_want_of_a_record_claims_once_blocks_become_final() {
    check(
        "node primary
         chain tip=0 silent needs-us begins alpenglow => read
         store owner=none                           => claim over term=0 rev=0
         chain tip=9 needs-us alpenglow
         claimed term=1                             => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1
         released                                   => LOCKED->STANDBY
         chain tip=10 alpenglow
         at 5000                                    => read
         store owner=me:released term=1 rev=5
         chain tip=11 alpenglow                     => read
         store owner=me:released term=1 rev=5       => claim over term=1 rev=5",
    );
    check(
        "node secondary
         chain tip=0 silent needs-us begins alpenglow
         set-identity                               => read
         store owner=none                           => claim over term=0 rev=0
         chain tip=9 needs-us alpenglow
         claimed term=1                             => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1
         released                                   => LOCKED->STANDBY; refuse 1 NoRecord
         at 5000                                    => read
         store owner=me:released term=1 rev=5
         chain tip=11 alpenglow",
    );
}

/// All was lost before the cluster's first final block: others still show a vote of it.
#[test]
fn who_has_voted_does_not_take_the_cluster_for_a_new_one() {
    check(
        "node primary adopts
         chain tip=3 needs-us begins gossip=3 alpenglow => read
         store owner=none                             => STANDBY->STANDBY",
    );
}

/// Nor does who has made blocks, unless it was under this very store: then it was ended before its first vote.
#[test]
fn a_block_of_its_own_that_the_store_does_not_know_says_that_the_identity_has_spoken() {
    check(
        "node primary
         chain tip=0 silent needs-us begins own-block=1 alpenglow => read
         store owner=none                                       => STANDBY->STANDBY
         at 5000                                                => read
         store owner=none w=3
         chain tip=0 silent needs-us begins own-block=1 alpenglow => read
         store owner=none w=3                                   => claim over term=0 rev=0
         claimed term=1 w=3                                     => STANDBY->ACQUIRED; adopt Fresh",
    );
    // What a look has shown, the claim may not find any more.
    check(
        "node primary
         chain tip=2 needs-us begins own-block=2 alpenglow => read
         store owner=none w=3                            => claim over term=0 rev=0
         claimed term=1                                  => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1",
    );
}
