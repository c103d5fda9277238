//! Tests a joining node's catch-up status over time.

use super::*;

/// Runs lines of the form `ms key=value … flag … => status`, where the status is expected at time `ms`. A line's values
/// hold until the next line and are polled every 20 ms. `from..to` rises evenly over that time.
pub(super) fn check(start: &str, lines: &str) {
    let number = |word: &str| word.parse::<u64>().unwrap();
    let mut catch_up = CatchUp::new(Start {
        cluster: match start.split(' ').next() {
            Some("joins") => Cluster::Joined,
            Some("first") => Cluster::Begun,
            Some("restarted") => Cluster::Restarted(50),
            _ => Cluster::Unspecified,
        },
        replay_until: start.split_once("replay=").map_or(0, |(_, slot)| number(slot)),
        near_slots_max: 8,
    });
    let mut sample = ClusterSample::default();
    let mut runs: Vec<(&str, u64, u64)> = Vec::new();
    let (mut now, mut since) = (0, 0);
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (facts, expected) = line.split_once("=>").unwrap();
        let mut words = facts.split_whitespace();
        let at = number(words.next().unwrap());
        let span = (at - since).max(1);
        while now < at {
            for (key, from, to) in &runs {
                set(&mut sample, key, from + (to - from) * (now - since) / span);
            }
            catch_up.poll(MonoTime::from_millis(now), &sample);
            now += 20;
        }
        for (key, _, to) in std::mem::take(&mut runs) {
            set(&mut sample, key, to);
        }
        (now, since) = (at, at);
        for word in words {
            match word.split_once('=') {
                Some((key, value)) => match value.split_once("..") {
                    Some((from, to)) => {
                        set(&mut sample, key, number(from));
                        runs.push((key, number(from), number(to)));
                    }
                    None => set(&mut sample, key, number(value)),
                },
                None if word == "peers" => sample.has_peers = true,
                None if word == "third" => sample.holds_third = true,
                None if word == "alpenglow" => sample.under_alpenglow = true,
                None if word == "asked" => sample.others_asked = true,
                None if word == "certified" => sample.has_certificate = true,
                None => panic!("unknown word `{word}`"),
            }
        }
        let catch_up_status = catch_up.poll(MonoTime::from_millis(at), &sample);
        assert_eq!(text(&catch_up_status), expected.trim(), "`{line}`: {catch_up:#?}");
    }
}

fn set(sample: &mut ClusterSample, key: &str, value: u64) {
    match key {
        "tip" => sample.tip = value,
        "heard" => (sample.cluster_tip, sample.others_heard) = (value, value > 0),
        "own" => sample.cluster_tip = value,
        "newest" => sample.newest_shred = value,
        "root" => sample.root = value,
        "confirmed" => sample.confirmed = value,
        _ => panic!("unknown key `{key}`"),
    }
}

fn text(catch_up_status: &CatchUpStatus) -> String {
    let behind = match catch_up_status.slots_behind {
        u64::MAX => "unknown".to_owned(),
        slots => format!("behind {slots}"),
    };
    let more = [
        (catch_up_status.is_silent, ", silent"),
        (catch_up_status.arrives && catch_up_status.slots_behind <= 8, ", arrives"),
        (catch_up_status.begins, ", begins"),
        (catch_up_status.root_advancing, ", final moves"),
        (catch_up_status.root_needs_us, ", needed"),
    ];
    more.into_iter().filter(|(holds, _)| *holds).fold(behind, |text, (_, more)| text + more)
}

/// All begin with block 50, and one of them may come when the others have gone on.
#[test]
fn a_restarted_cluster_begins_anew_once() {
    const HERE: &str = "0 tip=50 root=50 confirmed=50 newest=50";
    check("restarted", &format!("{HERE} => unknown\n 5980 => unknown\n 6000 => behind 0, begins, needed"));
    check(
        "restarted",
        &format!("{HERE} peers => unknown\n 19980 => unknown, silent\n 20000 => behind 0, begins, needed"),
    );
    check("restarted", &format!("{HERE} peers asked => unknown\n 6000 => behind 0, begins, needed"));
    check("restarted", &format!("{HERE} peers asked certified => unknown\n 6000 => behind 0"));
    check("restarted", &format!("{HERE} peers => unknown\n 3000 newest=60 => unknown\n 20000 => unknown"));
}

#[test]
fn the_first_node_of_a_cluster_waits_for_nobody() {
    check("first", "0 third => behind 0, begins, needed");
    // Four equal voters can all wait for each other.
    check("first", "0 => behind 0, begins, needed");
}

#[test]
fn a_restarted_first_node_replays_its_ledger_first() {
    check(
        "first replay=50",
        "0    third root=18   => unknown
         20   tip=49          => unknown
         40   tip=50          => behind 0, needed",
    );
}

/// Its unit file names no entrypoints, at this start as at the first.
#[test]
fn a_first_voter_that_has_lost_all_looks_for_its_cluster() {
    check("unsaid", "0 third => unknown\n 5980 => unknown\n 6000 => behind 0, begins, needed");
    // One that has its ledger, or a snapshot, has something to go on from.
    check("unsaid", "0 third newest=50 tip=50 => behind 0, needed");
    check("unsaid", "0 third root=50 tip=50 => behind 0, final moves, needed");
    check(
        "unsaid",
        "0     third             => unknown
         2000  peers             => unknown
         # They may be waiting for the first block.
         19980                   => unknown, silent, needed
         20000                   => behind 0, begins, needed",
    );
    check(
        "unsaid",
        "0     third             => unknown
         2000  peers             => unknown
         4000  newest=3 tip=3    => unknown
         30000                   => unknown, silent, needed",
    );
}

#[test]
fn silence_is_not_slot_zero() {
    check(
        "joins",
        "0     third            => unknown
         300   peers            => unknown
         6280                   => unknown
         # Peers that say nothing for so long have nothing to say, or nobody to hear it.
         6300                   => unknown, silent, needed
         # Only where they were asked, and have no more, is that a beginning.
         6320  asked            => unknown, silent, begins, needed
         6340  tip=3            => unknown, silent, needed
         8320                   => unknown, silent, needed
         8340                   => unknown, silent, begins, needed
         # Nor is it, where others have certified that slots were skipped.
         8350  certified        => unknown, silent, needed
         8360  root=1           => unknown, silent, final moves, needed",
    );
}

#[test]
fn a_block_after_the_first_leader_window_proves_that_alpenglow_votes_were_cast() {
    for (facts, begins) in [("alpenglow tip=3", "begins, "), ("alpenglow tip=4", ""), ("tip=4", "begins, ")] {
        check("joins", &format!("0 third peers asked {facts} => unknown\n 6000 => unknown, silent, {begins}needed"));
    }
}

#[test]
fn who_was_asked_and_says_nothing_has_nothing() {
    check(
        "joins",
        "0     third => unknown
         300   peers => unknown
         1400  asked => unknown
         3280        => unknown
         3300        => unknown, silent, begins, needed",
    );
}

#[test]
fn a_node_that_finds_nobody_is_alone() {
    check(
        "joins",
        "0      third => unknown
         5980         => unknown
         6000         => unknown, silent, needed",
    );
}

#[test]
fn finality_in_what_the_ledger_held_is_not_the_clusters() {
    check(
        "joins",
        "0     root=40 confirmed=60 tip=61 => unknown
         400   root=41 confirmed=62 tip=63 => unknown
         5980                              => unknown
         6000                              => unknown, silent",
    );
}

#[test]
fn blocks_that_come_before_anybody_is_heard_do_not_tell_where_the_cluster_is() {
    check(
        "joins",
        "0     peers tip=60                => unknown
         7000                              => unknown, silent
         # After a cut, blocks can be there before the votes.
         7400  root=41 confirmed=62 tip=63 => unknown, silent
         7800  heard=90                    => behind 27
         8200  root=42 confirmed=64 tip=65 => behind 25, final moves",
    );
    // Long enough for the silence to count, and still the ledger's own blocks.
    check(
        "joins replay=90",
        "0     third tip=60                => unknown
         7000                              => unknown
         7400  root=41 confirmed=62 tip=63 => unknown
         7800  tip=90                      => unknown, silent, needed",
    );
}

#[test]
fn peers_have_a_moment_to_tell_the_tip() {
    check(
        "joins",
        "300   peers heard=3 third => unknown
         1780                      => unknown
         1800                      => behind 3, arrives",
    );
}

#[test]
fn a_vote_that_is_cast_while_it_listens_tells_the_tip_sooner() {
    check(
        "joins",
        "300   peers             => unknown
         # What a peer had in store, in whatever order.
         400   heard=80          => unknown
         450   heard=83          => unknown
         640                     => unknown
         660   heard=84 tip=70   => behind 14",
    );
}

#[test]
fn ones_own_votes_are_no_sign_of_the_others_but_what_they_name_is_to_be_reached() {
    check(
        "joins",
        "300   peers own=20 third tip=3 => unknown
         1800                           => unknown
         6300                           => behind 17, needed
         6400  tip=20                   => unknown, silent, needed",
    );
}

#[test]
fn a_joiner_has_to_bring_in_what_it_heard_of_and_then_keep_up() {
    check(
        "joins",
        "300   peers third heard=3    => unknown
         1800                         => behind 3, arrives
         # Repair brings it; from now on each block comes while the next is made.
         2000  tip=3 heard=4          => behind 1
         2400  tip=4 heard=5          => behind 1
         2800  tip=5 heard=6          => behind 1
         3200  tip=6 heard=8          => behind 2
         3600  tip=8 heard=9          => behind 1
         3980                         => behind 1
         4000  tip=9                  => behind 0, begins, needed",
    );
}

#[test]
fn a_block_that_is_late_begins_the_watch_anew() {
    check(
        "joins",
        "0     peers third heard=3 tip=3 => unknown
         2000  heard=4                   => behind 1
         2900                            => behind 1
         3000  tip=4                     => behind 0
         4980                            => behind 0
         5000                            => behind 0, begins, needed",
    );
}

#[test]
fn the_first_blocks_of_the_first_voter_are_not_passed_over() {
    // The first voter is at slot 8 and none of its blocks has arrived. Counting that as near would cause a fork.
    check(
        "joins",
        "0     peers third heard=1..9 => unknown
         3200  heard=9..20            => behind 9
         7600                         => behind 20",
    );
}

#[test]
fn a_machine_that_is_always_a_little_late_is_let_in() {
    check(
        "joins",
        "0      peers third tip=2..52 heard=5..55 => unknown
         20000  tip=52..60 heard=55..63           => behind 3
         # Known since the first vote that was cast while it listened, 0.4 s.
         20380                                    => behind 3
         20400                                    => behind 3, begins, needed",
    );
}

#[test]
fn a_tip_that_nobody_can_deliver_does_not_hold_us_for_ever() {
    check(
        "joins",
        "0      peers third heard=900 => unknown
         2000   tip=20                => behind 880
         21980                        => behind 880
         22000                        => behind 0, needed
         # Once the cluster goes on after all, it is to be followed.
         23000  heard=901             => behind 881",
    );
}

#[test]
fn while_the_cluster_goes_on_it_is_to_be_followed_however_long_that_takes() {
    check("joins", "0 peers third heard=900..1100 => unknown\n 80000 => behind 1100");
}

#[test]
fn whom_the_cluster_does_not_need_waits_for_finality() {
    check(
        "joins",
        "0      peers heard=4 tip=4 confirmed=2 => unknown
         2000                             => behind 0
         60000                            => behind 0
         # Two thirds voted for what is replayed here: no need to wait thirty-two slots for the first root.
         60400  tip=5 heard=5 confirmed=5 => behind 0, final moves
         75380                            => behind 0, final moves
         75400                            => behind 0
         75800  root=1                    => behind 0, final moves",
    );
}

#[test]
fn a_cluster_that_stands_still_is_no_reason_to_claim_for_whom_it_does_not_need() {
    check("joins", "0 peers heard=900 tip=20 => unknown\n 60000 => behind 880");
}

/// An empty ledger under Alpenglow: repair brings the first blocks, and with each the certificate of its time.
#[test]
fn news_of_long_ago_is_no_news() {
    check(
        "joins",
        "300   peers newest=40                 => unknown
         400   heard=1..30 tip=0..29 newest=46 => unknown
         2000                                  => unknown
         # The first block of today that came whole.
         2020  heard=41                        => unknown
         2040  heard=42                        => behind 13",
    );
}

#[test]
fn one_leader_holds_off_nobody_for_long() {
    check(
        "joins",
        "300   peers newest=4000 heard=5 tip=5 => unknown
         20280                                 => unknown
         20300                                 => behind 0
         # Once the others are known, it is they who say where the cluster is.
         20400 newest=8000                     => behind 0",
    );
}

#[test]
fn what_the_ledger_held_of_the_next_slot_is_no_news() {
    let mut catch_up = CatchUp::new(Start { cluster: Cluster::Joined, replay_until: 60, near_slots_max: 8 });
    let sample = ClusterSample {
        tip: 60,
        root: 28,
        newest_shred: 62,
        has_peers: true,
        holds_third: true,
        ..ClusterSample::default()
    };
    let silent = (0..=300).map(|step| catch_up.poll(MonoTime::from_millis(20 * step), &sample).is_silent);
    assert_eq!(silent.filter(|silent| *silent).count(), 1, "after six seconds, as without it");
}
