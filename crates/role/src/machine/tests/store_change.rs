//! Tests that only one identity's store is open, and that a refused command reopens the previous one.

use super::text::check;

/// A standby whose vote account has been given to another identity.
const ROTATED: &str = "node primary opens-by-hand
    chain tip=90 behind=30
    chain tip=100 account-of=another => STANDBY->STANDBY
    ";

#[test]
fn the_store_of_another_identity_is_read_only_when_it_is_open() {
    check(&format!(
        "{ROTATED}
         set-identity other-key account-of=another => open another
         # These answers come from the previous store.
         store owner=alpha term=9 rev=70 tower=150
         store-quarantined
         opened
         opened another                            => read
         chain tip=100 account-of=another tip-of=another
         # The previous store's votes do not count for this one.
         store owner=none                          => claim over term=0 rev=0
         claimed term=1 w=none                     => STANDBY->ACQUIRED; adopt Fresh"
    ));
}

#[test]
fn a_refused_command_leaves_the_previous_store_open() {
    for (requested, refused) in [
        ("set-identity other-key tip-of=another", "WrongVoteAccount"),
        ("set-identity other-key account-of=another no-voter", "NoAuthorizedVoter"),
        ("set-identity account-of=another", "WrongVoteAccount"),
    ] {
        check(&format!(
            "{ROTATED}
             {requested} => refuse 1 {refused}"
        ));
    }
    check(&format!(
        "{ROTATED}
         chain tip=100 behind=30 account-of=another
         set-identity other-key account-of=another => refuse 1 NotCaughtUp"
    ));
    check(&format!(
        "{ROTATED}
         set-identity other-key require-tower account-of=another => open another
         opened another                                          => read
         store owner=none                                        => open; refuse 1 TowerMissing
         opened                                                  => STANDBY->STANDBY
         at 5000                                                 => read"
    ));
    check(&format!(
        "{ROTATED}
         set-identity other-key account-of=another => open another
         not-opened another                        => open; refuse 1 WrongStore
         opened                                    => STANDBY->STANDBY
         at 5000                                   => read"
    ));
}

#[test]
fn a_secondary_follows_the_identity_that_the_vote_account_names() {
    check(
        "node secondary opens-by-hand
         chain tip=100 no-vote-account
         chain tip=101                    => open
         opened
         at 5000                          => read
         store owner=alpha term=4 rev=70 tower=99
         chain tip=140 account-of=another => open another
         not-opened another               => STANDBY->STANDBY
         at 10000                         => open another
         # The same error is logged only once.
         not-opened another
         at 15000                         => open another
         opened another
         at 20000                         => read",
    );
}

#[test]
fn an_owner_does_not_leave_its_store() {
    check(
        "node primary opens-by-hand
         chain tip=100          => read
         store owner=none       => claim over term=0 rev=0
         claimed term=1 w=none  => STANDBY->ACQUIRED; adopt Fresh
         adopted                => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity      => CAUGHT_UP->ACTIVE; unlock 1
         # A key that the vote account does not name only makes the owner step down.
         set-identity other-key => ACTIVE->HALT_LEAD; halt-lead",
    );
}

#[test]
fn the_vote_accounts_next_identity_is_refused_as_a_standby_key() {
    check(
        "node primary loss-standby opens-by-hand
         chain tip=100                                            => read
         store owner=none                                         => claim over term=0 rev=0
         claimed term=1 w=none                                    => STANDBY->ACQUIRED; adopt Fresh
         adopted                                       => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity                                        => CAUGHT_UP->ACTIVE; unlock 1
         set-identity other-key tip-of=another                    => refuse 1 WrongVoteAccount
         chain tip=140 account-of=another tip-of=another          => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done                                         => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled                                            => HALT_VOTE->LOCKED; lock; release 1
         released                                                 => gossip-as standby
         switched standby                                         => LOCKED->STANDBY
         set-identity other-key account-of=another tip-of=another => open another",
    );
}
