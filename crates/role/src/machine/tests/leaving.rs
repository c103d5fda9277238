//! Tests how an owner steps down after a handover request, an operator's command or a lost fence.

use super::{
    states::{active_primary, active_secondary, secondary},
    text::check,
};

#[test]
fn an_asked_owner_finishes_its_slot_settles_its_votes_locks_and_releases() {
    active_primary(
        "",
        "intent mine term=1
         intent term=9
         intent term=1    => ACTIVE->HALT_LEAD; halt-lead
         at 300
         leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
         recorded slot=101
         votes-settled    => HALT_VOTE->LOCKED; lock; release 1
         released         => exit 7
         # After its exit the machine ignores events, but still answers commands.
         recorded slot=102
         set-identity     => refuse 1 Stopping",
    );
}

#[test]
fn a_slot_that_would_not_end_in_time_is_abandoned() {
    active_primary(
        "",
        "intent term=1 deadline=2000 => ACTIVE->HALT_LEAD; halt-lead
         at 500                      => abandon-lead
         leader-slot-done            => HALT_LEAD->HALT_VOTE; halt-vote
         at 1000                     => HALT_VOTE->LOCKED; lock; release 1
         released                    => exit 7",
    );
    // A producer that does not answer at all is stopped by the lock.
    active_primary(
        "",
        "intent term=1 deadline=2000 => ACTIVE->HALT_LEAD; halt-lead
         at 500                      => abandon-lead
         at 1000                     => HALT_LEAD->HALT_VOTE; halt-vote
         at 1500                     => HALT_VOTE->LOCKED; lock; release 1",
    );
}

#[test]
fn the_old_owner_sees_the_change_by_its_watch() {
    active_primary(
        "",
        "owner-changed owner=beta:secondary term=2 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7",
    );
    // A hint without a later term is ignored.
    active_primary("", "owner-changed owner=beta:secondary term=1");
    // After a gap in the watch, the owner reads the store.
    active_primary("", "owner-changed => read\n store owner=me term=1 rev=5 tower=99");
    active_primary(
        "",
        "owner-changed => read\n store owner=beta term=2 rev=9 tower=99 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7",
    );
    // A read from before the claim is ignored.
    active_primary("", "stale-store owner=none");
    // The same read finds an intent that the watch has missed.
    active_primary(
        "",
        "owner-changed => read\n store owner=me term=1 rev=5 tower=99 intent=1 => ACTIVE->HALT_LEAD; halt-lead",
    );
    active_primary("", "owner-changed => read\n store owner=me term=1 rev=5 tower=99 intent=9");
}

#[test]
fn the_old_owner_sees_the_change_by_a_refused_transaction() {
    active_primary("", "fenced => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7");
}

#[test]
fn on_identity_loss_standby_it_stays_as_a_hot_standby_and_does_not_claim_back() {
    active_primary(
        "loss-standby",
        "fenced                                                      => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         # Gossip changes its key only after block production has stopped.
         votes-settled
         leader-slot-done                                            => gossip-as standby
         switched identity
         switched standby                                            => LOCKED->STANDBY
         chain tip=200
         at 5000                                                     => read
         store owner=beta:secondary term=2 rev=9 tower=199
         chain tip=201
         # The same process can take over again.
         set-identity                                                => read
         store owner=beta:secondary:released term=2 rev=11 tower=201 => claim over term=2 rev=11
         claimed term=3 tower=201                                    => STANDBY->ACQUIRED; adopt Store
         adopted vote=201 replayed                     => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity                      => CAUGHT_UP->ACTIVE; unlock 3; reply 1 ACTIVE term=3 vote=201 missed=0
         intent term=3                                               => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done                                            => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled                                               => HALT_VOTE->LOCKED; lock; release 3
         released                                                    => gossip-as standby
         switched standby                                            => LOCKED->STANDBY
         chain tip=300",
    );
}

#[test]
fn an_owner_that_is_fenced_during_its_step_down_locks_at_once() {
    active_primary(
        "",
        "intent term=1 => ACTIVE->HALT_LEAD; halt-lead
         fenced        => lock; abandon-lead; halt-vote; HALT_LEAD->LOCKED; exit 7",
    );
    active_primary(
        "loss-standby",
        "intent term=1                   => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done                => HALT_LEAD->HALT_VOTE; halt-vote
         owner-changed owner=beta term=2 => lock; halt-vote; HALT_VOTE->LOCKED
         votes-settled                   => gossip-as standby",
    );
}

#[test]
fn a_fenced_takeover_is_refused_without_an_exit() {
    secondary(
        "set-identity                                     => read
         store owner=alpha:released term=1 rev=5 tower=98 => claim over term=1 rev=5
         claimed term=2 tower=98                          => STANDBY->ACQUIRED; adopt Store
         owner-changed owner=gamma term=3          => refuse 1 TakenMeanwhile; lock; ACQUIRED->LOCKED; LOCKED->STANDBY",
    );
    // If gossip is already switching to the identity, it switches back first.
    secondary(
        "set-identity                                     => read
         store owner=alpha:released term=1 rev=5 tower=98 => claim over term=1 rev=5
         claimed term=2 tower=98                          => STANDBY->ACQUIRED; adopt Store
         adopted vote=98 replayed                      => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         fenced                                  => refuse 1 TakenMeanwhile; lock; CAUGHT_UP->LOCKED; gossip-as standby
         switched identity
         switched standby                                 => LOCKED->STANDBY",
    );
}

#[test]
fn store_loss_ends_the_process_or_the_role() {
    active_primary("", "record-timeout => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 8");
    active_primary(
        "store-loss-standby",
        "record-timeout                        => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled                         => gossip-as standby
         switched standby                      => LOCKED->STANDBY
         at 5000                               => read
         unavailable
         # The watch is in place again, so the store is back. It still names us: nobody else has had the identity, and
         # without us nobody would vote.
         owner-changed                         => read
         store owner=me term=1 rev=5 tower=101 => claim over term=1 rev=5
         claimed term=2 tower=101              => STANDBY->ACQUIRED; adopt Store
         adopted vote=101 replayed             => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity                     => CAUGHT_UP->ACTIVE; unlock 2",
    );
    let lost = "record-timeout => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled         => gossip-as standby
         switched standby      => LOCKED->STANDBY";
    for (case, how) in [
        // The node claims only when it could vote, because an unused claim keeps the other machine waiting.
        ("far behind", "chain tip=101 behind=99\n at 5000 => read\n store owner=me term=1 rev=5 tower=101"),
        // The node leaves the identity to a machine that has taken it meanwhile.
        (
            "taken",
            "at 5000 => read\n store owner=beta:secondary term=2 rev=9 tower=101
             at 10000 => read\n store owner=beta:failure term=2 rev=11 tower=101",
        ),
        ("given back", "at 5000 => read\n store owner=me:released term=1 rev=9 tower=101"),
        (
            "taken before the claim",
            "at 5000 => read\n store owner=me term=1 rev=5 tower=101 => claim over term=1 rev=5
             claim-refused owner=beta:secondary term=2 rev=9 tower=101 => STANDBY->STANDBY
             at 10000 => read\n store owner=beta:secondary term=2 rev=9 tower=101",
        ),
        (
            "an operator is faster",
            "set-identity                          => read
             store owner=me term=1 rev=5 tower=101 => claim over term=1 rev=5
             claimed term=2 tower=101              => STANDBY->ACQUIRED; adopt Store",
        ),
    ] {
        println!("{case}");
        active_primary("store-loss-standby", &format!("{lost}\n{how}"));
    }
    // An owner that loses the store while it steps down for a silence does not resume.
    active_primary(
        "store-loss-standby",
        "set-identity other-key                => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done                      => HALT_LEAD->HALT_VOTE; halt-vote
         record-timeout                        => lock; halt-vote; HALT_VOTE->LOCKED
         votes-settled                         => gossip-as other-key
         switched other-key                    => LOCKED->STANDBY
         at 5000                               => refuse 1 StoreUnavailable; read
         store owner=me term=1 rev=5 tower=101 => silence over term=1 rev=5",
    );
    active_primary("", "store-quarantined => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 5");
    // A failed read does not stop the owner. Only a failed write does.
    active_primary("", "seen-elsewhere => read\n unavailable\n recorded slot=101");
}

#[test]
fn stepping_down_with_another_key_does_not_kill_the_process() {
    active_primary(
        "",
        "set-identity other-key                        => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done                              => HALT_LEAD->HALT_VOTE; halt-vote
         recorded slot=101
         votes-settled                                 => HALT_VOTE->LOCKED; lock; release 1
         released                                      => gossip-as other-key
         switched other-key                            => LOCKED->STANDBY; reply 1 STANDBY term=1 vote=101 missed=0
         # A repeated command renews the silence in the store.
         set-identity other-key                        => read
         store owner=me:silence term=1 rev=6 tower=101 => silence over term=1 rev=6
         silence-written term=1                        => reply 2 STANDBY term=1 vote=101 missed=0
         chain tip=200",
    );
    active_primary("", "set-identity own-standby => ACTIVE->HALT_LEAD; halt-lead");
    secondary(
        "set-identity own-standby => read
         store owner=none         => silence over term=0 rev=0
         silence-written term=1   => reply 1 STANDBY term=1 vote=none missed=0",
    );
}

#[test]
fn shutdown_releases_so_that_nobody_has_to_wait() {
    active_primary(
        "",
        "shutdown         => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled    => HALT_VOTE->LOCKED; lock; release 1
         release-failed   => exit 0",
    );
    check("node secondary\n shutdown => exit 0");
    secondary("set-identity => read\n shutdown => refuse 1 Stopping; exit 0");
    secondary(
        "set-identity                                     => read
         store owner=alpha:released term=1 rev=5 tower=98 => claim over term=1 rev=5
         claimed term=2 tower=98                          => STANDBY->ACQUIRED; adopt Store
         shutdown                                         => ACQUIRED->LOCKED; lock; release 2; refuse 1 Stopping
         released                                         => exit 0",
    );
}

/// The voter has stopped for good, so the node must not stay ACTIVE.
#[test]
fn an_owner_whose_voter_doubts_its_tower_asks_the_store_and_stops() {
    active_primary(
        "",
        "tower-bad => read\n store owner=me term=1 rev=5 tower=99 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 5",
    );
    active_primary(
        "",
        "tower-bad                              => read
         store owner=beta term=2 rev=9 tower=99 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7",
    );
    active_primary("", "tower-bad => read\n unavailable => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 8");
}

#[test]
fn gossip_is_a_hint() {
    // A newer start time in gossip does not stop an owner that the store confirms.
    active_primary("", "seen-elsewhere => read\n store owner=me term=1 rev=5 tower=99 => reannounce");
    active_primary(
        "",
        "seen-elsewhere                         => read
         store owner=beta term=2 rev=9 tower=99 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7",
    );
}

#[test]
fn an_active_secondary_gives_way_to_the_returning_primary_and_exits() {
    active_secondary(
        "",
        "intent term=2    => ACTIVE->HALT_LEAD; halt-lead
         leader-slot-done => HALT_LEAD->HALT_VOTE; halt-vote
         votes-settled    => HALT_VOTE->LOCKED; lock; release 2
         released         => exit 7",
    );
}

/// The process was paused, and another machine has taken over.
#[test]
fn a_replaced_owner_does_not_report_that_it_is_active() {
    active_primary(
        "",
        "set-identity            => read
         store owner=beta term=2 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; refuse 1 TakenMeanwhile; exit 7",
    );
    active_primary(
        "loss-standby",
        "set-identity            => read
         set-identity
         store owner=beta term=2 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled           => gossip-as standby
         switched standby        => LOCKED->STANDBY; refuse 1 TakenMeanwhile; refuse 2 TakenMeanwhile",
    );
    active_primary("", "set-identity => read\n unavailable => refuse 1 StoreUnavailable");
    active_primary(
        "",
        "set-identity => read
         fenced       => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; refuse 1 TakenMeanwhile; exit 7",
    );
}
