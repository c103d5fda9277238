//! Tests gossip with two independent machines that use one identity.

use super::*;

/// Returns a network in which node 3 has started later than node 1, with the same key.
fn with_a_twin() -> Net {
    let mut net = Net::new(3);
    net.run(4_000);
    let key = Key(net.nodes[1].key.0.insecure_clone());
    let at = net.join(SHRED_VERSION);
    let contact = contact(&key, addr_of(at), net.outset(), SHRED_VERSION);
    let seed = net.rng.random();
    net.nodes[at].gossip = Gossip::new(Config::new(vec![addr_of(0)], true), contact, seed);
    net.nodes[at].key = key;
    net.run(20_000);
    net
}

fn elsewhere(net: &Net, at: usize) -> Vec<bool> {
    let alive = |effect: &Effect| match effect {
        Effect::IdentityElsewhere { alive, .. } => Some(*alive),
        _ => None,
    };
    net.nodes[at].seen.iter().filter_map(alive).collect()
}

#[test]
fn the_votes_of_a_twin_are_told_and_our_own_are_not() {
    let mut net = with_a_twin();
    let identity = net.pubkey(1);
    (1..=3).for_each(|slot| net.vote(1, slot));
    net.run(1_000);
    net.vote(3, 7);
    net.run(10_000);
    assert_eq!(net.votes_seen(1), [(identity, 7)], "what the other machine has published under our name, and no more");
    assert!(net.votes_seen(3).contains(&(identity, 3)), "and the other way round");
    assert!(!net.votes_seen(3).contains(&(identity, 7)));
}

#[test]
fn a_later_instance_is_alive_once_it_has_renewed_its_record() {
    let mut net = with_a_twin();
    assert_eq!(elsewhere(&net, 1).first(), Some(&false), "told at once, as a hint");
    net.run(30_000);
    assert_eq!(elsewhere(&net, 1).last(), Some(&true));
    assert!(elsewhere(&net, 3).is_empty(), "the one that began later is the later instance");
}

#[test]
fn the_echo_of_a_run_that_ended_is_never_alive() {
    let mut net = with_a_twin();
    net.nodes[3].up = false;
    net.run(1_000);
    // This machine starts again, with a clock that was set back: the run that ended seems to have begun later.
    let contact = contact(&net.nodes[1].key, addr_of(1), EPOCH_MS * 1_000, SHRED_VERSION);
    let seed = net.rng.random();
    net.nodes[1].gossip = Gossip::new(Config::new(vec![addr_of(0)], true), contact, seed);
    net.nodes[1].seen.clear();
    // Peers keep the previous run's contact info for a while, and resend it.
    net.run(30_000);
    let reported = elsewhere(&net, 1);
    assert!(!reported.is_empty() && reported.iter().all(|alive| !alive), "{reported:?}");
}

#[test]
fn a_new_owner_tells_the_next_leaders_first_and_repeats_it_after_their_ping() {
    let mut net = Net::new(5);
    net.run(4_000);
    net.stakes(&[(0, 10), (1, 30), (2, 20), (3, 5)]);
    // Returns the receivers of an announcement that the given node makes for leader 0.
    let announce = |net: &mut Net, at| {
        let before = net.sent;
        net.handle(at, Event::Announce { leaders: vec![net.pubkey(0)] });
        let sent = net.flying.iter().filter(|((_, number), _)| *number > before);
        sent.map(|(_, (_, to, _))| *to).collect::<Vec<_>>()
    };
    assert!(announce(&mut net, 4).is_empty(), "an unstaked node announces nothing");

    net.nodes[3].up = false;
    net.nodes[4].key = Key(net.nodes[3].key.0.insecure_clone());
    let contact = contact(&net.nodes[4].key, addr_of(4), net.outset(), SHRED_VERSION);
    net.handle(4, Event::SetIdentity { contact: Box::new(contact) });
    assert_eq!(announce(&mut net, 4), [0, 1, 2].map(addr_of));
    let pushes = |net: &Net| {
        let messages = net.flying.values().filter(|(from, to, _)| (*from, *to) == (addr_of(4), addr_of(1)));
        messages.filter(|(.., bytes)| matches!(Protocol::decode(bytes), Ok(Protocol::PushMessage(..)))).count()
    };
    // The ping arrives after 2 ms, and the repeat leaves 5 ms later.
    net.run(7);
    assert!(pushes(&net) > 0);
    for at in 0..3 {
        assert_eq!(net.nodes[at].gossip.contact(&net.pubkey(4)).and_then(ContactInfo::gossip), Some(addr_of(4)));
    }
}

#[test]
fn the_same_identity_in_another_cluster_is_no_twin() {
    let mut net = Net::new(3);
    net.run(4_000);
    for (shred_version, is_twin) in [(SHRED_VERSION + 1, false), (SHRED_VERSION, true)] {
        // The other node's pull requests and pushes reach node 1, as if a peer passed them on.
        let (key, at) = (Key(net.nodes[1].key.0.insecure_clone()), net.join(shred_version));
        let contact = contact(&key, addr_of(at), net.outset(), shred_version);
        net.nodes[at].gossip = Gossip::new(Config::new(vec![addr_of(1)], true), contact, net.rng.random());
        net.nodes[at].key = key;
        net.run(20_000);
        assert_eq!(!elsewhere(&net, 1).is_empty(), is_twin);
    }
}
