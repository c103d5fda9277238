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
