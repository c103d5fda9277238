//! Tests how a starting node and an active owner detect a twin (I7).

use {
    super::text::check,
    crate::{config::CHAIN_TOWER_HOLD_SLOTS, machine::twin},
};

/// A primary has no tower while the identity votes elsewhere, as when `--tower-storage etcd` was forgotten.
const NEWCOMER: &str = "
    chain tip=100 vote=98 behind=2    => read
    store owner=none                  => claim over term=0 rev=0
    claimed term=1                    => STANDBY->ACQUIRED; adopt Chain
    adopted vote=98 replayed          => ACQUIRED->RECOVERED
    # Votes from before the claim can land late, and each makes the node adopt the chain's tower again.
    chain tip=101 vote=101 gossip=102 => RECOVERED->ACQUIRED; adopt Chain
    adopted vote=102 replayed         => ACQUIRED->RECOVERED
    chain tip=110 vote=110 gossip=110 => RECOVERED->ACQUIRED; adopt Chain
    adopted vote=110 replayed         => ACQUIRED->RECOVERED
    ";

#[test]
fn a_newcomer_beside_a_living_twin_does_not_become_active() {
    // With etcd the node stands by. With a file store it exits, because gossip already shows the identity.
    check(&format!(
        "node primary adopts
         {NEWCOMER}
         chain tip=111 gossip=111 => read
         store owner=me term=1    => RECOVERED->LOCKED; lock; release 1; alarm
         released                 => LOCKED->STANDBY
         chain tip=200 vote=200
         chain tip=2000 vote=2000"
    ));
    check(&format!(
        "node primary file-store adopts
         {NEWCOMER}
         chain tip=111 vote=111 => RECOVERED->LOCKED; lock; release 1
         released               => exit 10"
    ));
    // An operator's command is refused with that reason.
    check(
        "node secondary adopts
         chain tip=100 vote=98
         set-identity           => read
         store owner=none       => claim over term=0 rev=0
         claimed term=1         => STANDBY->ACQUIRED; adopt Chain
         chain tip=140 vote=139 => read
         store owner=me term=1  => ACQUIRED->LOCKED; lock; release 1
         released               => LOCKED->STANDBY; refuse 1 Twin",
    );
    check(
        "node secondary file-store adopts
         chain tip=100 vote=98
         set-identity           => read
         store owner=none       => claim over term=0 rev=0
         claimed term=1         => STANDBY->ACQUIRED; adopt Chain
         chain tip=140 vote=139 => ACQUIRED->LOCKED; lock; release 1
         released               => refuse 1 Twin; exit 10",
    );
}

#[test]
fn each_newer_vote_moves_the_hold() {
    let hold = CHAIN_TOWER_HOLD_SLOTS;
    check(&format!(
        "node primary adopts
         {NEWCOMER}
         chain tip={} vote=110
         chain tip={} vote=110 => RECOVERED->CAUGHT_UP; gossip-as identity",
        110 + hold - 1,
        110 + hold
    ));
}

#[test]
fn the_hold_counts_from_the_highest_tip_also_after_a_switch_of_forks() {
    let hold = CHAIN_TOWER_HOLD_SLOTS;
    check(&format!(
        "node primary adopts
         chain tip=100 vote=90    => read
         store owner=none         => claim over term=0 rev=0
         chain tip=98 vote=90
         claimed term=1           => STANDBY->ACQUIRED; adopt Chain
         adopted vote=90 replayed => ACQUIRED->RECOVERED
         chain tip={} vote=90
         chain tip={} vote=90     => RECOVERED->CAUGHT_UP; gossip-as identity",
        100 + hold - 1,
        100 + hold
    ));
}

#[test]
fn a_vote_that_never_lands_only_extends_the_hold() {
    let hold = CHAIN_TOWER_HOLD_SLOTS;
    // An earlier process has voted for an abandoned fork, and gossip delivers that vote late.
    let before = "node primary adopts
         chain tip=100 vote=98    => read
         store owner=none         => claim over term=0 rev=0
         claimed term=1           => STANDBY->ACQUIRED; adopt Chain
         adopted vote=98 replayed => ACQUIRED->RECOVERED
         chain tip=101 vote=98 gossip=103";
    check(&format!(
        "{before}
         chain tip=102 vote=98 gossip=103
         chain tip={} vote=98 gossip=103
         chain tip={} vote=98 gossip=103 => RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity               => CAUGHT_UP->ACTIVE; unlock 1
         # Votes up to slot 108 belong to earlier owners, even if they arrive only now.
         vote-elsewhere slot=103
         vote-elsewhere slot=108
         vote-elsewhere slot=109         => read",
        103 + hold - 1,
        103 + hold
    ));
    // If the vote lands after all, the chain's tower is adopted again.
    check(&format!(
        "{before}
         chain tip=110 vote=103 gossip=103 => RECOVERED->ACQUIRED; adopt Chain
         adopted vote=103 replayed         => ACQUIRED->RECOVERED
         chain tip={} vote=103 gossip=103  => RECOVERED->CAUGHT_UP; gossip-as identity",
        103 + hold
    ));
}

#[test]
fn a_twin_is_also_detected_with_a_stored_tower() {
    check(
        "node primary file-store
         chain tip=100 vote=98     => read
         store owner=none tower=98 => claim over term=0 rev=0
         claimed term=1 tower=98   => STANDBY->ACQUIRED; adopt Store
         chain tip=120 vote=119    => ACQUIRED->LOCKED; lock; release 1
         released                  => exit 10",
    );
}

#[test]
fn a_vote_that_arrives_during_the_claim_must_be_in_the_store() {
    check(
        "node secondary
         chain tip=100 vote=98
         set-identity              => read
         store owner=none tower=98 => claim over term=0 rev=0
         chain tip=101 vote=99
         claimed term=1 tower=98   => STANDBY->ACQUIRED; ACQUIRED->LOCKED; lock; release 1
         released                  => LOCKED->STANDBY; refuse 1 Quarantined",
    );
}

#[test]
fn a_node_with_an_outdated_file_store_switches_gossip_to_its_standby_key() {
    check(
        "node primary file-store
         chain tip=100 vote=99     => read
         store owner=none tower=90 => gossip-as standby; STANDBY->STANDBY
         switched standby
         chain tip=200 vote=199",
    );
}

fn owner(flags: &str, rest: &str) {
    check(&format!(
        "node primary {flags}
         chain tip=100             => read
         store owner=none tower=99 => claim over term=0 rev=0
         claimed term=1 tower=99   => STANDBY->ACQUIRED; adopt Store
         adopted vote=99 replayed  => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity         => CAUGHT_UP->ACTIVE; unlock 1
         recorded slot=101
         {rest}"
    ));
}

#[test]
fn an_owner_with_a_file_store_exits_when_a_twin_votes() {
    // The owner exits even if it has voted for that slot too, because both would lead the same slots.
    for slot in [100, 101, 102] {
        owner(
            "file-store",
            &format!("vote-elsewhere slot={slot} => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 10"),
        );
    }
    // Votes from before the claim are in the tower, and are ignored.
    owner("file-store", "vote-elsewhere slot=99\n vote-elsewhere slot=3");
    owner(
        "file-store loss-standby",
        "vote-elsewhere slot=101 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED
         leader-slot-done
         votes-settled           => gossip-as standby
         switched standby        => LOCKED->STANDBY
         chain tip=300 vote=300
         chain tip=900 vote=300",
    );
}

#[test]
fn an_owner_with_a_shared_store_reports_a_twin_and_stops_when_that_is_ahead() {
    let ours = "store owner=me term=1 rev=5 tower=101";
    owner(
        "",
        &format!(
            "vote-elsewhere slot=101 => read
             vote-elsewhere slot=101
             {ours}                  => alarm; reannounce
             # The alarm is not repeated for each vote.
             vote-elsewhere slot=100 => read
             {ours}
             at 10000
             vote-elsewhere slot=101 => read
             {ours}                  => alarm; reannounce"
        ),
    );
    owner(
        "",
        &format!(
            "vote-elsewhere slot=100 => read
             vote-elsewhere slot=102 => read
             {ours}                  => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 10"
        ),
    );
    // The next owner's votes are seen before its claim is.
    owner(
        "",
        "vote-elsewhere slot=102                           => read
         store owner=beta:secondary term=2 rev=9 tower=102 => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 7",
    );
    owner(
        "",
        "vote-elsewhere slot=102 => read
         unavailable             => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 8",
    );
    // An owner whose voter has stopped leads and looks alive, and never votes again.
    owner(
        "",
        &format!(
            "vote-elsewhere slot=101 voter-stopped => read
             {ours}                                => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 10"
        ),
    );
}

#[test]
fn a_node_with_a_file_store_exits_when_gossip_shows_a_living_twin() {
    owner("file-store", "seen-elsewhere");
    owner("file-store", "seen-elsewhere alive => lock; abandon-lead; halt-vote; ACTIVE->LOCKED; exit 10");
    owner("", "seen-elsewhere alive => read\n store owner=me term=1 rev=5 tower=101 => reannounce");
    check("node primary file-store\n chain tip=90 behind=50\n seen-elsewhere\n seen-elsewhere alive => exit 10");
    check("node primary\n chain tip=90 behind=50\n seen-elsewhere alive");
    check(
        "node primary file-store adopts
         chain tip=100 vote=98 => read
         store owner=none      => claim over term=0 rev=0
         claimed term=1        => STANDBY->ACQUIRED; adopt Chain
         seen-elsewhere alive  => ACQUIRED->LOCKED; lock; release 1
         released              => exit 10",
    );
}

#[test]
fn the_message_about_a_twin_names_the_remedy() {
    let text = twin::with_remedy(&twin::voted(7));
    assert!(text.contains("slot 7") && text.contains("--tower-storage etcd") && text.contains("stop it"), "{text}");
    assert!(!text.contains('\n') && !text.contains("  "), "one line: {text}");
}

/// A twin's first votes reach the chain only a few slots after they were cast.
#[test]
fn an_identity_without_known_votes_listens_before_it_votes() {
    let before = "node primary listens
         chain tip=100 behind=2 => read
         store owner=none       => claim over term=0 rev=0
         claimed term=1         => STANDBY->ACQUIRED; adopt Fresh
         adopted                => ACQUIRED->RECOVERED
         chain tip=111";
    check(&format!("{before}\n chain tip=112 => RECOVERED->CAUGHT_UP; gossip-as identity"));
    check(&format!(
        "{before} vote=101     => read
         store owner=me term=1 => RECOVERED->LOCKED; lock; release 1
         released              => LOCKED->STANDBY"
    ));
    // In a new cluster no earlier vote can exist.
    check(
        "node primary listens
         chain tip=4 needs-us begins => read
         store owner=none            => claim over term=0 rev=0
         claimed term=1              => STANDBY->ACQUIRED; adopt Fresh
         adopted                     => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity",
    );
}

/// Under Alpenglow the slots that may have lost votes are passed over, so the owner only waits to detect a twin.
#[test]
fn under_alpenglow_a_lost_record_needs_only_a_short_wait() {
    let before = "node primary adopts listens
         chain tip=100 vote=98 alpenglow => read
         store owner=none                => claim over term=0 rev=0
         claimed term=1                  => STANDBY->ACQUIRED; adopt Chain
         adopted                         => ACQUIRED->RECOVERED
         chain tip=104 vote=99 alpenglow
         chain tip=125 vote=99 alpenglow";
    check(&format!("{before}\n chain tip=126 vote=99 alpenglow => RECOVERED->CAUGHT_UP; gossip-as identity"));
    check(&format!(
        "{before}
         chain tip=126 vote=109 alpenglow => read
         store owner=me term=1            => RECOVERED->LOCKED; lock; release 1; alarm"
    ));
}

/// A node with a file store shares the owner's gossip identity and diverts its shreds, so the owner is hard to hear.
#[test]
fn a_node_with_a_file_store_listens_for_longer() {
    let before = "node primary file-store adopts listens
         chain tip=100 vote=98 alpenglow => read
         store owner=none                => claim over term=0 rev=0
         claimed term=1                  => STANDBY->ACQUIRED; adopt Chain
         adopted                         => ACQUIRED->RECOVERED
         chain tip=189 vote=99 alpenglow";
    check(&format!("{before}\n chain tip=190 vote=99 alpenglow => RECOVERED->CAUGHT_UP; gossip-as identity"));
    check(&format!(
        "{before}
         chain tip=190 vote=150 alpenglow => RECOVERED->LOCKED; lock; release 1
         released                         => exit 10"
    ));
}

/// A new owner that was paused or cut off may have been replaced, and then hears its successor's votes.
#[test]
fn a_successor_is_no_twin() {
    let before = "node primary adopts
         chain tip=100 vote=98    => read
         store owner=none         => claim over term=0 rev=0
         claimed term=1           => STANDBY->ACQUIRED; adopt Chain
         adopted vote=98 replayed => ACQUIRED->RECOVERED
         chain tip=130 vote=129   => read
         # The node does not begin to vote before the store has answered.
         chain tip=900 vote=129";
    check(&format!("{before}\n store owner=beta term=2 => lock; RECOVERED->LOCKED; LOCKED->STANDBY"));
    check(&format!("{before}\n unavailable => RECOVERED->LOCKED; lock; release 1\n released => LOCKED->STANDBY"));
}

#[test]
fn an_owner_that_waits_for_a_cluster_restart_stays_locked_if_a_twin_votes_first() {
    check(
        "node primary
         chain tip=100 awaits-others    => read
         store owner=none tower=99      => claim over term=0 rev=0
         claimed term=1 tower=99        => STANDBY->ACQUIRED; adopt Store
         adopted vote=99 replayed       => ACQUIRED->RECOVERED; RECOVERED->CAUGHT_UP; gossip-as identity
         switched identity
         chain tip=101 gossip=101       => read
         store owner=me term=1 tower=99 => CAUGHT_UP->LOCKED; lock; release 1",
    );
}
