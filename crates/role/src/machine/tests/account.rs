//! Tests a vote account that is created, reassigned or closed while the node runs.

use super::text::check;

const ACTIVE: &str = "chain tip=100 => read
     store owner=none tower=98      => claim over term=0 rev=0
     claimed term=1 tower=98        => STANDBY->ACQUIRED; adopt Store
     adopted vote=98 replayed       => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
     switched identity              => CAUGHT_UP->ACTIVE; unlock 1";

const STEPS_DOWN: &str = "leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
     votes-settled                         => HALT_VOTE->LOCKED; lock; release 1";

#[test]
fn a_primary_waits_until_its_vote_account_exists() {
    check(
        "node primary
         chain tip=90 behind=30 no-vote-account
         # The objection is logged only once.
         chain tip=100 root=60 no-vote-account => STANDBY->STANDBY
         chain tip=101 root=61 no-vote-account
         chain tip=140 root=102                => read
         store owner=none                      => claim over term=0 rev=0",
    );
}

#[test]
fn a_primary_exits_if_its_vote_account_stays_with_another_identity() {
    check(
        "node primary
         chain tip=90 behind=30 account-of=another tip-of=another
         chain tip=100 account-of=another tip-of=another => STANDBY->STANDBY; exit 5",
    );
    check(
        "node primary
         # vote-update-validator has landed, and is not rooted yet.
         chain tip=100 account-of=another => STANDBY->STANDBY
         chain tip=101 account-of=another
         chain tip=140                    => read",
    );
}

/// The key is also the node's standby key, but the operator wants it to vote, so a success would mislead.
#[test]
fn an_identity_that_the_account_is_about_to_name_is_refused_until_it_does() {
    check(
        "node secondary knows
         chain tip=100 tip-of=standby
         set-identity own-standby tip-of=standby => refuse 1 WrongVoteAccount
         set-identity own-standby                => read
         store owner=none                        => silence over term=0 rev=0
         silence-written term=1                  => reply 2 STANDBY term=1 vote=none missed=0",
    );
}

#[test]
fn an_owner_whose_vote_account_is_given_away_or_closed_steps_down_and_releases() {
    for change in ["account-of=another tip-of=another", "no-vote-account"] {
        check(&format!(
            "node primary
             {ACTIVE}
             # A change that is not rooted yet is ignored.
             chain tip=101 tip-of=another
             chain tip=140 {change} => ACTIVE->HALT_LEAD; halt-lead
             {STEPS_DOWN}
             released               => exit 5"
        ));
        check(&format!(
            "node primary loss-standby
             {ACTIVE}
             chain tip=140 {change} => ACTIVE->HALT_LEAD; halt-lead
             {STEPS_DOWN}
             released               => gossip-as standby
             switched standby       => LOCKED->STANDBY
             chain tip=141 {change}"
        ));
    }
}

#[test]
fn a_takeover_is_canceled_if_the_vote_account_changes_its_identity() {
    check(
        "node secondary
         chain tip=100
         set-identity                                     => read
         store owner=alpha:released term=1 rev=5 tower=98 => claim over term=1 rev=5
         claimed term=2 tower=98                          => STANDBY->ACQUIRED; adopt Store
         chain tip=101 account-of=another                 => ACQUIRED->LOCKED; lock; release 2
         released                                         => LOCKED->STANDBY; refuse 1 WrongVoteAccount",
    );
}

#[test]
fn the_standby_key_may_become_the_vote_accounts_identity() {
    check(&format!(
        "node primary loss-standby
         {ACTIVE}
         # The vote account does not name this key yet, so the command asks for silence.
         set-identity other-key                       => ACTIVE->HALT_LEAD; halt-lead
         {STEPS_DOWN}
         released                                     => gossip-as other-key
         switched other-key                           => LOCKED->STANDBY; reply 1 STANDBY term=1 vote=98 missed=0
         set-identity other-key                       => read
         store owner=me:silence term=1 rev=6 tower=98 => silence over term=1 rev=6
         silence-written term=1                       => reply 2 STANDBY term=1 vote=98 missed=0
         chain tip=140 account-of=another tip-of=another
         set-identity other-key account-of=another    => read"
    ));
}
