//! Tests `set-identity` to an unstaked key, which succeeds only once the store has the silence.

use super::{
    states::{active_primary, secondary},
    text::check,
};

/// The owner is asked for silence, and the store does not record its release.
const RELEASE_LOST: &str = "
    set-identity other-key => ACTIVE->HALT_LEAD; halt-lead
    leader-slot-done       => HALT_LEAD->HALT_VOTE; halt-vote
    votes-settled          => HALT_VOTE->LOCKED; lock; release 1
    release-failed         => gossip-as other-key
    switched other-key     => LOCKED->STANDBY
    at 400                 => read";

/// A standby is asked for silence while another machine owns the identity.
const BESIDE_AN_OWNER: &str = "
    set-identity own-standby => read
    store owner=alpha term=1 rev=5 tower=98";

#[test]
fn an_owner_whose_release_is_lost_writes_the_silence_until_it_is_stored() {
    active_primary(
        "",
        &format!(
            "{RELEASE_LOST}
             store owner=me term=1 rev=5 => silence over term=1 rev=5
             chain tip=101
             silence-failed
             at 800                      => read
             store owner=me term=1 rev=5 => silence over term=1 rev=5
             silence-written term=2      => reply 1 STANDBY term=2 vote=none missed=0"
        ),
    );
}

#[test]
fn after_a_failed_command_the_machine_only_ends_its_own_term() {
    for then in [
        "observed auto term=1 dead lasted=60000
         store owner=me term=1 rev=5 => silence over term=1 rev=5
         silence-written term=2",
        "store owner=none",
        "store owner=beta term=2 rev=9
         observed auto term=2 dead
         observed auto term=2 heard
         observed auto term=2 dead => promote; claim over term=2 rev=9",
        "set-identity                => read
         store owner=me term=1 rev=5 => claim over term=1 rev=5",
        "set-identity no-voter       => refuse 2 NoAuthorizedVoter
         store owner=me term=1 rev=5 => silence over term=1 rev=5",
    ] {
        active_primary("", &format!("{RELEASE_LOST}\n at 4999\n at 5000 => refuse 1 StoreUnavailable\n {then}"));
    }
}

#[test]
fn an_owners_command_fails_if_another_machine_has_taken_over_unasked() {
    for then in [
        "store owner=beta term=2 rev=9
         observed term=2 heard => refuse 1 StoreUnavailable",
        "set-identity other-key
         store owner=beta term=2 rev=9 => read
         at 500
         observed term=2 heard         => refuse 1 StoreUnavailable; refuse 2 StoreUnavailable",
        "store owner=beta term=2 rev=9 planned
         observed term=2 heard => reply 1 STANDBY term=2 vote=none missed=0 owner=beta",
    ] {
        active_primary("", &format!("{RELEASE_LOST}\n{then}"));
    }
}

#[test]
fn a_takeover_waits_for_the_silence_before_it_and_yields_to_one_after_it() {
    const QUEUED: &str = "record-timeout => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled               => gossip-as standby
         switched standby            => LOCKED->STANDBY
         set-identity other-key      => gossip-as other-key; read
         set-identity
         store owner=me term=1 rev=5 => silence over term=1 rev=5";
    for then in [
        "silence-written term=2 => reply 1 STANDBY term=2 vote=none missed=0; read",
        "set-identity other-key => refuse 2 TakenMeanwhile; read",
    ] {
        active_primary("store-loss-standby", &format!("{QUEUED}\n{then}"));
    }
}

#[test]
fn an_owner_that_has_lost_the_store_takes_any_unstaked_key_and_does_not_resume() {
    active_primary(
        "store-loss-standby",
        "record-timeout              => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled               => gossip-as standby
         switched standby            => LOCKED->STANDBY
         set-identity other-key      => gossip-as other-key; read
         store owner=me term=1 rev=5 => silence over term=1 rev=5
         silence-written term=2      => reply 1 STANDBY term=2 vote=none missed=0
         at 5000                     => read
         store owner=me:silence term=2 rev=6",
    );
}

#[test]
fn a_standby_changes_nothing_beside_a_living_owner() {
    secondary(&format!(
        "{BESIDE_AN_OWNER}
         # Only a write after the command shows that the owner lives.
         observed term=1 heard
         at 150
         observed term=1 heard     => reply 1 STANDBY term=1 vote=98 missed=0 owner=alpha
         observed auto term=1 dead => promote; claim over term=1 rev=5"
    ));
    secondary(&format!("{BESIDE_AN_OWNER} moved => reply 1 STANDBY term=1 vote=98 missed=0 owner=alpha"));
}

#[test]
fn a_standby_records_the_silence_if_nobody_votes() {
    secondary(&format!(
        "{BESIDE_AN_OWNER}
         observed auto term=1 dead beat=7 => silence over term=1 rev=5 if beat=7
         silence-written term=2           => reply 1 STANDBY term=2 vote=98 missed=0"
    ));
    for owner in ["alpha:exit", "alpha:failure", "alpha:silence", "alpha machine=this"] {
        secondary(&format!("set-identity own-standby => read\n store owner={owner} => silence over term=1 rev=0"));
    }
}

#[test]
fn a_primary_that_is_still_catching_up_takes_any_unstaked_key_and_does_not_claim() {
    check(
        "node primary
         chain tip=50 behind=50
         set-identity other-key => gossip-as other-key; read
         store owner=beta:exit  => silence over term=1 rev=0
         silence-written term=2 => reply 1 STANDBY term=2 vote=none missed=0
         chain tip=100",
    );
}

#[test]
fn a_silence_that_cannot_be_recorded_is_refused() {
    secondary("set-identity own-standby => read\n store owner=alpha:exit unreadable => refuse 1 StoreUnavailable");
    check(
        "node secondary
         chain tip=50 behind=50 no-vote-account
         set-identity own-standby no-vote-account
         at 5000 => refuse 1 StoreUnavailable",
    );
}

#[test]
fn a_silence_overrules_a_takeover() {
    let claiming = "set-identity => read\n store owner=none => claim over term=0 rev=0";
    secondary(&format!(
        "{claiming}
         set-identity own-standby => refuse 1 TakenMeanwhile; read
         claimed term=1           => release 1
         cause                    => Silence"
    ));
    secondary(&format!(
        "{claiming}
         claimed term=1         => STANDBY->ACQUIRED; adopt Fresh
         set-identity other-key => refuse 1 TakenMeanwhile; ACQUIRED->LOCKED; lock; release 1
         adopted
         released               => LOCKED->STANDBY; gossip-as other-key; reply 2 STANDBY term=1 vote=none missed=0"
    ));
}

#[test]
fn the_command_succeeds_on_an_old_owner_that_is_slow_to_finish_a_handover() {
    active_primary(
        "loss-standby",
        "owner-changed owner=beta term=2 failback => ACTIVE->HALT_LEAD; halt-vote
         votes-settled                            => halt-lead
         at 400                                   => read
         store owner=beta term=2 tower=101 failback
         set-identity own-standby
         leader-slot-done                         => HALT_LEAD->HALT_VOTE; HALT_VOTE->LOCKED; lock; release 1
         at 6000
         released                                 => gossip-as standby
         switched standby                         => LOCKED->STANDBY
         at 6400                                  => read
         store owner=beta term=2 tower=101 failback
         observed term=2 heard                    => reply 1 STANDBY term=2 vote=101 missed=0 owner=beta",
    );
}

#[test]
fn a_node_that_exits_confirms_only_a_recorded_silence() {
    for end in ["released => reply 1 LOCKED term=1 vote=none missed=0", "release-failed => refuse 1 Stopping"] {
        active_primary(
            "",
            &format!(
                "set-identity other-key => ACTIVE->HALT_LEAD; halt-lead
                 shutdown
                 leader-slot-done       => HALT_LEAD->HALT_VOTE; halt-vote
                 votes-settled          => HALT_VOTE->LOCKED; lock; release 1
                 {end}; exit 0"
            ),
        );
    }
}

#[test]
fn without_a_shared_store_the_command_does_not_wait() {
    check("node secondary\n set-identity own-standby no-vote-account => reply 1 STANDBY term=0 vote=none missed=0");
    check(
        "node secondary file-store resumes
         chain tip=100
         set-identity own-standby      => reply 1 STANDBY term=0 vote=none missed=0; read
         store owner=beta term=1 rev=5 => silence over term=1 rev=5",
    );
}
