//! Tests how many nodes get pushes in a large cluster.

use {super::*, std::collections::BTreeSet, tandem_wire::ping::Pong};

#[test]
fn contacts_that_renew_themselves_do_not_turn_the_push_set() {
    let mut net = Net::new(1);
    let keys = Vec::from_iter((0..150).map(|_| Key(Keypair::new_from_array(net.rng.random()))));
    let addr = |number: usize| SocketAddr::from(([10, 1, 0, number as u8], 8_000));
    let (outset, mut pushed_to) = (net.outset(), BTreeSet::new());
    // Each contact renews itself every 7.5 s. Pushes are counted for 30 s, after all are known.
    for step in 0..5 * keys.len() {
        let (key, from) = (&keys[step % keys.len()], addr(step % keys.len()));
        let mut info = contact(key, from, outset, SHRED_VERSION);
        info.wallclock = net.wall();
        let value = Arc::new(CrdsValue::signed(CrdsData::ContactInfo(info), |bytes| key.0.sign_message(bytes)));
        net.handle(0, Event::Packet { from, bytes: Protocol::PushMessage(key.0.pubkey(), vec![value]).encode() });
        net.now = net.now + Duration::from_millis(50);
        net.handle(0, Event::Timer);
        for (_, to, bytes) in std::mem::take(&mut net.flying).into_values() {
            match Protocol::decode(&bytes).unwrap() {
                Protocol::PingMessage(ping) if to == from => {
                    let pong = Pong::answering(&ping, key.0.pubkey(), |bytes| key.0.sign_message(bytes));
                    net.handle(0, Event::Packet { from, bytes: Protocol::PongMessage(pong).encode() });
                }
                Protocol::PushMessage(..) if step >= keys.len() => _ = pushed_to.insert(to),
                _ => {}
            }
        }
    }
    assert_eq!(net.peers(0), keys.len());
    // These are the twelve of the set, and one more for each rotation.
    assert!((10..=17).contains(&pushed_to.len()), "{} nodes got pushes", pushed_to.len());
}

/// Six nodes at first push every value to each other. Prunes reduce the traffic, and new values still arrive.
#[test]
fn redundant_links_are_pruned() {
    let mut net = Net::new(6);
    net.run(4_000);
    net.stakes(&[(0, 10), (1, 10), (2, 10), (3, 10), (4, 10), (5, 10)]);
    let pushes = |net: &mut Net, slots: std::ops::Range<Slot>| {
        let before = net.sent;
        for slot in slots {
            net.vote(0, slot);
            net.run(50);
        }
        net.sent - before
    };
    // Prunes are sent after twenty new values.
    let first = pushes(&mut net, 1..16);
    pushes(&mut net, 20..50);
    let later = pushes(&mut net, 100..115);
    assert!(later * 3 < first * 2, "{first} packets, then {later}");
    let voter = net.pubkey(0);
    assert!((1..6).all(|at| net.votes_seen(at).contains(&(voter, 114))));
}
