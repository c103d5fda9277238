//! Feeds events in random order, and lets the oracle in `text/oracle.rs` check the invariants.

use {super::text::run, proptest::prelude::*};

const LINES: &[&str] = &[
    "after 1",
    "after 100",
    "after 2000",
    "after 10000",
    "chain tip=100",
    "chain tip=101 replayed",
    "chain tip=200 vote=99",
    "chain tip=100 behind=50",
    "chain tip=300 gossip=250",
    "chain tip=700 gossip=690",
    "vote-elsewhere slot=102",
    "vote-elsewhere slot=700 voter-stopped",
    "seen-elsewhere alive",
    "store owner=none",
    "store owner=alpha term=1 rev=5 tower=98",
    "store owner=alpha:released term=1 rev=6 tower=99",
    "store owner=beta:secondary term=2 rev=7 tower=99",
    "store owner=me term=2 rev=8 tower=99",
    "store owner=gamma term=5 rev=9 tower=100",
    "stale-store owner=none",
    "unavailable",
    "intent-unavailable",
    "claim-unavailable",
    "store-quarantined",
    "owner-changed",
    "owner-changed owner=alpha:released term=1",
    "owner-changed owner=gamma term=9",
    "owner-changed owner=gamma term=3 planned",
    "store owner=gamma term=3 rev=9 tower=99 planned",
    "store owner=gamma term=1 rev=5 tower=98 machine=other",
    "votes-settled claimed=103",
    "intent term=1",
    "intent term=2 deadline=100",
    "intent-written",
    "set-identity",
    "set-identity require-tower",
    "set-identity other-key",
    "set-identity own-standby",
    "observed auto term=1 dead",
    "observed auto term=1 unhealthy heard",
    "observed auto term=2 released lasted=60000",
    "observed term=3 dead link-lost beat=4",
    "observed term=5 heard",
    "observed no-key latency=160",
    "silence-written term=3",
    "silence-failed",
    "store owner=me:failure term=2 rev=9 tower=101",
    "store owner=gamma:exit term=2 rev=9 tower=101",
    "store owner=gamma:silence term=2 rev=9 tower=101",
    "store owner=alpha term=1 rev=5 tower=101 unreadable",
    "claim-refused owner=alpha term=1 rev=5 tower=101 directives=7 hold",
    "override",
    "claimed term=1",
    "claimed term=2 tower=99 w=90",
    "claim-refused owner=alpha:released term=1 rev=6 tower=99",
    "claim-refused owner=gamma term=5 rev=9 tower=100",
    "claim-unresolved",
    "adopted vote=99 replayed",
    "adopted vote=99 free=150",
    "adopted",
    "tower-bad",
    "switched identity",
    "switched standby",
    "switched other-key",
    "recorded slot=101",
    "fenced",
    "record-timeout",
    "leader-slot-done",
    "votes-settled",
    "released",
    "release-failed",
    "seen-elsewhere",
    "shutdown",
    "cannot-follow",
];

/// The events of a normal takeover. Random sequences begin with some of them, so that they get beyond STANDBY.
const TAKEOVER: &[&str] = &[
    "chain tip=100",
    "set-identity",
    "store owner=alpha:released term=1 rev=6 tower=99",
    "claimed term=2 tower=99 w=90",
    "adopted vote=99 replayed",
    "switched identity",
];

fn sequences() -> impl Strategy<Value = (usize, usize, Vec<usize>)> {
    (0..NODES.len(), 0..=TAKEOVER.len(), prop::collection::vec(0..LINES.len(), 0..80))
}

const NODES: &[&str] = &[
    "node primary",
    "node primary sticky loss-standby store-loss-standby",
    "node secondary loss-standby store-loss-standby",
    "node secondary knows loss-standby",
    "node secondary knows resumes exit-timeout=60000 loss-standby store-loss-standby",
    "node primary self-restart loss-standby",
    "node primary file-store loss-standby",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3000))]
    #[test]
    fn no_order_of_events_breaks_an_invariant((node, steps, events) in sequences()) {
        let lines: Vec<&str> = [NODES[node]].iter().chain(&TAKEOVER[..steps]).copied()
            .chain(events.iter().map(|line| LINES[*line]))
            .collect();
        run(&lines);
    }
}

#[test]
fn the_normal_takeover_makes_the_node_active() {
    let lines: Vec<&str> = ["node secondary"].iter().chain(TAKEOVER).copied().collect();
    assert!(run(&lines));
}
