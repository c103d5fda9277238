//! Tests gossip with a node whose clock is wrong.

use super::*;

const HOUR_MS: i64 = 3_600_000;

/// A node whose clock is an hour off finds no peers, because they reject its pushes and pulls, as agave does.
#[test]
fn who_joins_with_a_wrong_clock_meets_nobody() {
    for ahead_ms in [HOUR_MS, -HOUR_MS] {
        let mut net = Net::new(3);
        net.run(4_000);
        let joiner = net.join(SHRED_VERSION);
        net.nodes[joiner].ahead_ms = ahead_ms;
        net.run(20_000);
        assert_eq!((net.peers(joiner), net.peers(0)), (0, 2), "{ahead_ms}");
    }
}

#[test]
fn whose_clock_jumps_is_told_by_how_much() {
    for ahead_ms in [HOUR_MS, -HOUR_MS] {
        let mut net = Net::new(4);
        net.run(8_000);
        net.nodes[1].ahead_ms = ahead_ms;
        net.run(16_000);
        let skew_ms = |at: usize| net.nodes[at].gossip.clock_offset(net.now);
        let reported = skew_ms(1).expect("the others still push to it");
        assert!((reported + ahead_ms).abs() <= 8_000, "{reported} instead of {}", -ahead_ms);
        assert!([0, 2, 3].into_iter().all(|at| skew_ms(at).is_none()), "one does not mislead three");
    }
}

#[test]
fn pushed_values_of_another_time_are_dropped() {
    let mut net = Net::new(2);
    net.run(4_000);
    let sender = net.pubkey(1);
    let late = tandem_wire::crds::LowestSlot { from: sender, lowest: 1, wallclock: UnixMillis(net.wall().0 - 20_000) };
    let late = Arc::new(CrdsValue::signed(CrdsData::LowestSlot(late), |bytes| net.nodes[1].key.0.sign_message(bytes)));
    net.handle(0, Event::Packet { from: addr_of(1), bytes: Protocol::PushMessage(sender, vec![late]).encode() });
    assert_eq!(net.counted(0, Reason::WrongTime), 1);
}

const STEPS_MS: [i64; 8] = [5_000, -5_000, 20_000, -20_000, 4 * HOUR_MS, -4 * HOUR_MS, 72 * HOUR_MS, -72 * HOUR_MS];

/// Returns a network of four nodes that know each other. Nodes 0 and 1 are staked.
fn settled() -> Net {
    let mut net = Net::new(4);
    net.run(4_000);
    net.stakes(&[(0, 100), (1, 100)]);
    net
}

/// Gives node `at` the identity `key`, with a start time by its own clock. Returns its previous key.
fn set_identity(net: &mut Net, at: usize, key: Key) -> Key {
    let outset = net.outset().saturating_add_signed(net.nodes[at].ahead_ms * 1_000);
    let contact = Box::new(contact(&key, addr_of(at), outset, SHRED_VERSION));
    let previous = std::mem::replace(&mut net.nodes[at].key, key);
    net.handle(at, Event::SetIdentity { contact });
    previous
}

fn restart(net: &mut Net, at: usize, ahead_ms: i64) {
    let outset = net.outset().saturating_add_signed(ahead_ms * 1_000);
    let contact = contact(&net.nodes[at].key, addr_of(at), outset, SHRED_VERSION);
    net.nodes[at].gossip = Gossip::new(Config::new(vec![addr_of(0)], true), contact, net.rng.random());
    net.nodes[at].ahead_ms = ahead_ms;
}

/// Sets all clocks right, and checks that every node soon has a current contact info of every other one.
#[track_caller]
fn correct_clocks(net: &mut Net) {
    let were = Vec::from_iter(net.nodes.iter_mut().map(|node| std::mem::take(&mut node.ahead_ms)));
    net.run(16_000);
    for (at, other) in (0..4).flat_map(|at| (0..4).map(move |other| (at, other))).filter(|(at, other)| at != other) {
        let (known, real) = (net.nodes[at].gossip.peer(&net.pubkey(other)), net.nodes[other].gossip.me());
        let current = known.filter(|known| known.wallclock.0.abs_diff(net.wall().0) < 10_000);
        assert_eq!(current.map(|known| known.outset), Some(real.outset), "{at} about {other} after {were:?}");
        assert!(real.outset <= net.outset(), "{other} would hide its successor after {were:?}");
    }
}

#[test]
fn a_node_rejoins_after_its_clock_is_corrected() {
    for (ahead_ms, (at, lasts_ms)) in
        STEPS_MS.into_iter().zip([(1, 70_000), (2, 9_000), (0, 9_000)].into_iter().cycle())
    {
        let mut net = settled();
        net.nodes[at].ahead_ms = ahead_ms;
        net.run(lasts_ms);
        correct_clocks(&mut net);
    }
}

#[test]
fn a_node_that_started_with_a_wrong_clock_joins_after_the_correction() {
    for ahead_ms in STEPS_MS {
        let mut net = settled();
        restart(&mut net, 1, ahead_ms);
        net.run(3_000);
        correct_clocks(&mut net);
    }
}

#[test]
fn an_identity_may_be_taken_and_given_up_while_the_clock_is_wrong() {
    for (ahead_ms, swaps) in STEPS_MS.into_iter().flat_map(|ahead_ms| [(ahead_ms, 1), (ahead_ms, 2)]) {
        let mut net = settled();
        net.nodes[2].ahead_ms = ahead_ms;
        for _ in 0..swaps {
            net.run(2_000);
            let key = Key(net.nodes[1].key.0.insecure_clone());
            let key = set_identity(&mut net, 2, key);
            set_identity(&mut net, 1, key);
        }
        correct_clocks(&mut net);
    }
}

#[test]
fn an_owner_that_announces_itself_again_replaces_a_start_time_from_the_future() {
    let mut net = settled();
    let key = |net: &Net| Key(net.nodes[1].key.0.insecure_clone());
    net.nodes[2].key = key(&net);
    let contact = Box::new(contact(&key(&net), addr_of(2), net.outset() + 3_600_000_000, SHRED_VERSION));
    net.handle(2, Event::SetIdentity { contact });
    net.run(10_000);
    net.nodes[2].up = false;
    let key = key(&net);
    set_identity(&mut net, 1, key);
    net.run(1_000);
    assert_eq!(net.nodes[0].gossip.contact(&net.pubkey(1)).and_then(ContactInfo::gossip), Some(addr_of(1)));
}

#[test]
fn nodes_that_share_a_clock_go_on_after_it_steps() {
    for ahead_ms in [HOUR_MS, -HOUR_MS] {
        let mut net = settled();
        net.nodes.iter_mut().for_each(|node| node.ahead_ms = ahead_ms);
        net.run(9_000);
        correct_clocks(&mut net);
    }
}

#[test]
fn values_and_votes_flow_both_ways_after_a_correction() {
    let mut net = settled();
    net.handle(2, Event::Publish(Publication::LowestSlot(5)));
    net.run(100);
    net.nodes[1].ahead_ms = HOUR_MS;
    net.handle(1, Event::Publish(Publication::LowestSlot(7)));
    net.handle(1, Event::Publish(Publication::SnapshotHashes { full: (9, Hash::default()), incremental: vec![] }));
    (1..=12).for_each(|slot| net.vote(1, slot));
    net.run(9_000);
    correct_clocks(&mut net);
    assert_eq!(net.nodes[1].gossip.lowest_slot(&net.pubkey(2)), Some(5), "it had expired by the wrong clock");
    assert_eq!(net.nodes[0].gossip.lowest_slot(&net.pubkey(1)), Some(7));
    assert_eq!(net.nodes[0].gossip.newest_slot(&net.pubkey(1)), Some(9));
    (13..=24).for_each(|slot| net.vote(1, slot));
    assert!(net.own_tower_votes(1).into_values().eq(13..=24));
}
