//! A planned handover is the new owner's claim, and a dead owner is replaced by a claim that compares its heartbeat.

use super::{
    states::{active_primary, secondary},
    text::check,
};

/// The primary hands over while it has no leader slot to finish.
const HANDED_OVER: &str = "recorded slot=100
    owner-changed owner=beta term=2 planned => ACTIVE->HALT_LEAD; halt-vote
    votes-settled                           => halt-lead
    leader-slot-done                        => HALT_LEAD->HALT_VOTE; HALT_VOTE->LOCKED; lock; release 1
    cause                                   => Handover";

/// The monitor finds that the successor has died after its claim.
const SUCCESSOR_DIES: &str = "at 400 => read
    store owner=beta term=2 rev=9 tower=100 planned
    observed term=2
    observed term=2 dead beat=8";

#[test]
fn the_new_owner_claims_without_asking_and_leaves_the_claimed_slots_to_the_old_one() {
    secondary(
        "set-identity                                          => read
         store owner=alpha term=1 rev=5 tower=98 machine=other => claim over term=1 rev=5 as handover
         claimed term=2 tower=99 w=103                         => STANDBY->ACQUIRED; adopt Store
         adopted vote=99 replayed                      => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity       => CAUGHT_UP->ACTIVE; unlock 2 after slot 103; reply 1 ACTIVE term=2 vote=99 missed=0",
    );
}

#[test]
fn the_old_owner_finishes_the_window_that_it_has_claimed() {
    active_primary(
        "",
        "owner-changed owner=beta term=2 planned => ACTIVE->HALT_LEAD; halt-vote
         fenced
         votes-settled claimed=103
         owner-changed owner=beta term=2 planned
         chain tip=102
         chain tip=103                           => halt-lead
         leader-slot-done                        => HALT_LEAD->HALT_VOTE; HALT_VOTE->LOCKED; lock; release 1",
    );
}

#[test]
fn finishing_ends_at_a_deadline_or_at_any_further_change_of_owner() {
    let finishing = "owner-changed owner=beta term=2 planned => ACTIVE->HALT_LEAD; halt-vote
                     votes-settled claimed=103";
    active_primary("", &format!("{finishing}\n at 1399 => read\n at 1400 => halt-lead"));
    active_primary(
        "loss-standby",
        &format!("{finishing}\n owner-changed owner=gamma term=3 planned => lock; abandon-lead; HALT_LEAD->LOCKED"),
    );
}

#[test]
fn the_old_owner_exits_only_after_its_successor_has_voted() {
    active_primary(
        "",
        &format!(
            "{HANDED_OVER}
             released
             at 400                                                  => read
             store owner=beta term=2 rev=9 tower=100 beat=10 planned
             at 800                                                  => read
             store owner=beta term=2 rev=9 tower=101 beat=12 planned => exit 7"
        ),
    );
    // In a halted cluster nobody votes, and a successor that does not fail is not waited for.
    active_primary("", &format!("{HANDED_OVER}\n released\n at 3799 => read\n at 3800 => exit 7"));
    active_primary("", &format!("{HANDED_OVER}\n released\n shutdown => exit 7"));
}

#[test]
fn the_old_owner_resumes_if_its_successor_dies_before_its_first_vote() {
    let take_back = "store owner=beta term=2 rev=9 tower=100 beat=8 planned => claim over term=2 rev=9 if beat=8";
    active_primary(
        "",
        &format!(
            "{HANDED_OVER}
             released
             {SUCCESSOR_DIES} => gossip-as standby
             switched standby => LOCKED->STANDBY; read
             {take_back}"
        ),
    );
    let standing_by = format!("{HANDED_OVER}\n released => gossip-as standby\n switched standby => LOCKED->STANDBY");
    active_primary("loss-standby", &format!("{standing_by}\n {SUCCESSOR_DIES} => read\n {take_back}"));
    // A successor that gives up is not waited for, and one that has voted is never replaced without a command.
    let first_poll = format!("{standing_by}\n at 400 => read");
    active_primary(
        "loss-standby",
        &format!("{first_poll}\n store owner=beta:failure term=2 rev=11 tower=100 => claim over term=2 rev=11"),
    );
    let voted = "store owner=beta term=2 rev=9 tower=101 beat=8 planned";
    active_primary(
        "loss-standby",
        &format!("{first_poll}\n {voted}\n observed term=2 dead\n at 5400 => read\n {voted}"),
    );
    // Time alone proves nothing, because a store that stalls also stalls the successor.
    active_primary(
        "loss-standby",
        &format!("{first_poll}\n at 4000\n store owner=beta term=2 rev=9 tower=100 beat=8 planned"),
    );
}

#[test]
fn the_old_owner_resumes_if_its_successor_votes_and_dies_while_blocks_are_left_to_make() {
    let dies = SUCCESSOR_DIES.replace("tower=100", "tower=101");
    active_primary(
        "",
        &format!(
            "recorded slot=100
             owner-changed owner=beta term=2 planned                => ACTIVE->HALT_LEAD; halt-vote
             votes-settled claimed=115
             {dies}                                                 => halt-lead
             leader-slot-done                               => HALT_LEAD->HALT_VOTE; HALT_VOTE->LOCKED; lock; release 1
             released                                               => gossip-as standby
             switched standby                                       => LOCKED->STANDBY; read
             store owner=beta term=2 rev=9 tower=101 beat=8 planned => claim over term=2 rev=9 if beat=8"
        ),
    );
}

#[test]
fn set_identity_on_the_old_owner_waits_for_its_step_down() {
    active_primary(
        "loss-standby",
        &format!(
            "{HANDED_OVER}
             set-identity
             released                                              => gossip-as standby
             switched standby                                      => LOCKED->STANDBY; read
             store owner=beta term=2 rev=9 tower=100 machine=other => claim over term=2 rev=9 as handover"
        ),
    );
}

#[test]
fn a_dead_owner_is_replaced_without_a_read_unless_it_writes_a_heartbeat_first() {
    let promote = "node secondary knows
                   chain tip=100
                   at 5000                                     => read
                   store owner=alpha term=1 rev=5 tower=98 beat=7
                   observed auto term=1 dead link-lost beat=20 => promote; claim over term=1 rev=5 if beat=20";
    check(&format!("{promote}\n claim-refused owner=alpha term=1 rev=5 tower=99 beat=21 => STANDBY->STANDBY"));
    check(&format!("{promote}\n claim-refused owner=alpha:silence term=1 rev=21 tower=99 => STANDBY->STANDBY"));
    check(&format!("{promote}\n claim-refused owner=alpha:failure term=1 rev=21 tower=99 => claim over term=1 rev=21"));
}

#[test]
fn a_machine_knows_its_earlier_process_by_its_id_and_not_by_its_name() {
    let start = "node secondary knows resumes recorded-runs\n chain tip=100\n at 5000 => read";
    check(&format!("{start}\n store owner=renamed term=2 rev=7 tower=99 machine=this => claim over term=2 rev=7"));
    check(&format!("{start}\n store owner=beta term=2 rev=7 tower=99 machine=copy"));
}

#[test]
fn set_identity_without_a_quorum_fails_after_the_write_timeout_and_claims_nothing_later() {
    secondary(
        "set-identity => read
         at 4900
         at 6000      => refuse 1 StoreUnavailable
         store owner=none",
    );
    // A longer `--etcd-write-timeout` lets the command outlast a longer outage.
    check(
        "node secondary long-wait
         chain tip=100
         set-identity     => read
         at 29000
         store owner=none => claim over term=0 rev=0",
    );
}

#[test]
fn a_claim_is_repeated_if_a_poll_has_shown_the_release_that_refuses_it() {
    secondary(
        "set-identity                                    => read
         store owner=alpha term=1 rev=5                  => intent alpha term=1 rev=5 2000ms
         intent-written
         at 1950                                         => read
         at 2000                                         => claim over term=1 rev=5
         store owner=alpha:handover term=1 rev=9
         claim-refused owner=alpha:handover term=1 rev=9 => claim over term=1 rev=9",
    );
}

#[test]
fn an_owner_that_the_monitor_cannot_watch_gets_the_full_deadline_only_if_it_has_a_heartbeat() {
    for (beat, effect) in [(0, "claim over term=1 rev=5"), (7, "read")] {
        secondary(&format!(
            "set-identity                                     => read
             store owner=alpha term=1 rev=5 moved beat={beat} => intent alpha term=1 rev=5 2000ms
             intent-written
             at 150                                           => {effect}"
        ));
    }
}
