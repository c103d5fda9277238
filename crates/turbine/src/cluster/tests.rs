use super::*;

fn key(n: u32) -> Pubkey {
    let mut bytes = [0; 32];
    bytes[..4].copy_from_slice(&n.to_be_bytes());
    Pubkey::new_from_array(bytes)
}

fn address(n: u32) -> SocketAddr {
    SocketAddr::from(([10, 0, (n >> 8) as u8, n as u8], 8001))
}

/// Returns the view that node `me` has of a cluster of `count` nodes, in which node n has `stake(n)`.
fn view(me: u32, count: u32, stake: impl Fn(u32) -> u64, cipher: Cipher) -> ClusterNodes {
    let stakes = (0..count).map(|n| (key(n), stake(n))).collect();
    let contacts = (0..count).map(|n| (key(n), address(n)));
    ClusterNodes::new(key(me), Some(address(me)), &stakes, contacts, cipher, AddressRule::Any)
}

fn children(cluster: &ClusterNodes, shred: u8, leader: u32, fanout: usize) -> Result<Vec<SocketAddr>, Loopback> {
    let children = cluster.retransmit_children(&mut Scratch::default(), &[[shred; 32]], &key(leader), fanout)?.concat();
    Ok(cluster.addresses(&children).collect())
}

#[test]
fn order_is_by_stake_then_key_descending() {
    let stakes = HashMap::from([(key(1), 5), (key(2), 5), (key(3), 9), (key(4), 0), (key(9), 7)]);
    let contacts = [(key(1), address(1)), (key(5), address(5)), (key(3), address(3))];
    let cluster = ClusterNodes::new(key(6), Some(address(6)), &stakes, contacts, Cipher::ChaCha8, AddressRule::Any);
    let order: Vec<_> = cluster.nodes().map(|node| (node.pubkey, node.stake, node.tvu)).collect();
    assert_eq!(
        order,
        [
            (key(3), 9, Some(address(3))),
            (key(9), 7, None),
            (key(2), 5, None),
            (key(1), 5, Some(address(1))),
            (key(6), 0, Some(address(6))),
            (key(5), 0, Some(address(5))),
        ],
        "staked nodes keep their place without an address, unknown ones without stake have none"
    );
}

#[test]
fn one_node_per_ip() {
    let stakes = HashMap::from([(key(1), 5), (key(2), 4)]);
    let same_ip = SocketAddr::from(([10, 0, 0, 1], 9999));
    let contacts = [(key(1), address(1)), (key(2), same_ip), (key(3), same_ip), (key(4), address(4))];
    let make = |rule| ClusterNodes::new(key(9), None, &stakes, contacts, Cipher::ChaCha8, rule);
    let seen = |cluster: &ClusterNodes| -> Vec<_> { cluster.nodes().map(|n| (n.pubkey, n.tvu)).collect() };
    let kept = make(AddressRule::OnePerIp);
    assert_eq!(seen(&kept), [(key(1), Some(address(1))), (key(2), None), (key(4), Some(address(4)))]);
    assert_eq!(make(AddressRule::Any).nodes().len(), 5);
    // This node has neither stake nor an address, so it is not in the tree.
    assert_eq!(kept.retransmit_parent([1; 32], &key(1), FANOUT), Ok(None));
    assert_eq!(children(&kept, 1, 1, FANOUT), Ok(vec![]));
}

#[test]
fn every_node_gets_a_shred_once_from_the_parent_it_expects() {
    for (cipher, count, fanout) in [(Cipher::ChaCha20, 30, 3), (Cipher::ChaCha8, 30, 4), (Cipher::ChaCha8, 4, 200)] {
        let stake = |n: u32| u64::from(1 + n * n % 17);
        let views: Vec<ClusterNodes> = (0..count).map(|me| view(me, count, stake, cipher)).collect();
        for shred in 0..10u8 {
            let (seed, leader) = ([shred; 32], u32::from(shred) % count);
            let root = views[leader as usize].broadcast_peer(seed).unwrap().pubkey;
            let mut senders: HashMap<SocketAddr, Vec<Pubkey>> = HashMap::new();
            for me in (0..count).filter(|me| *me != leader) {
                for child in children(&views[me as usize], shred, leader, fanout).unwrap() {
                    senders.entry(child).or_default().push(key(me));
                }
            }
            for me in (0..count).filter(|me| *me != leader) {
                let expected = views[me as usize].retransmit_parent(seed, &key(leader), fanout).unwrap();
                let from = senders.remove(&address(me)).unwrap_or_default();
                assert_eq!(from, Vec::from_iter(expected), "node {me}, shred {shred}");
                assert_eq!(expected.is_none(), key(me) == root);
            }
            assert!(senders.is_empty(), "nobody sends to the leader");
        }
    }
}

#[test]
fn nothing_is_drawn_behind_the_last_child() {
    let (cluster, leader) = (view(0, 30, |_| 1, Cipher::ChaCha8), key(99));
    let mut lasts = HashMap::new();
    for seed in (0..=255).map(|seed| [seed; 32]) {
        let mut room = Scratch::default();
        cluster.retransmit_children(&mut room, &[seed], &leader, 3).unwrap();
        let place = cluster.whole_order(seed, &leader).iter().position(|at| cluster.nodes[*at].0 == key(0));
        let drawn: usize = room.0.iter().flatten().map(|order| order.drawn.len()).sum();
        lasts.insert(place.unwrap(), drawn - 1);
    }
    // Position 10 is the first without a child.
    assert_eq!([0, 1, 7, 9, 10, 29].map(|place| lasts[&place]), [9, 10, 28, 27, 9, 9]);
}

#[test]
fn many_shreds_at_once_have_the_children_that_each_has_alone() {
    let cluster = view(100, 1_500, |n| if n < 700 { (1 << 50) / u64::from(n + 1) } else { 0 }, Cipher::ChaCha8);
    let seeds: Vec<_> = (0..=100).map(|seed| [seed; 32]).collect();
    let alone: Vec<_> = (0..=100).map(|seed| children(&cluster, seed, 1, FANOUT).unwrap()).collect();
    assert!((10..90).contains(&alone.iter().filter(|children| children.is_empty()).count()));
    let together = cluster.retransmit_children(&mut Scratch::default(), &seeds, &key(1), FANOUT).unwrap();
    assert!(together.iter().map(|children| Vec::from_iter(cluster.addresses(children))).eq(alone));
}

/// An unstaked node gets Turbine children only if staked nodes cannot fill the tree's non-leaf positions, here 4 of 14.
#[test]
fn who_has_no_stake_has_children_only_where_too_few_have_some() {
    for (staked, has_children) in [(4, true), (5, false)] {
        let cluster = view(13, 14, |n| u64::from(n < staked), Cipher::ChaCha8);
        assert_eq!((0..100).any(|seed| children(&cluster, seed, 0, 3) != Ok(vec![])), has_children);
    }
}

#[test]
fn own_shreds_are_refused() {
    let cluster = view(1, 5, u64::from, Cipher::ChaCha8);
    assert_eq!(children(&cluster, 1, 1, FANOUT), Err(Loopback));
    assert_eq!(cluster.retransmit_parent([1; 32], &key(1), FANOUT), Err(Loopback));
}

#[test]
fn without_stake_the_parent_is_unknown_but_children_are_not() {
    let cluster = view(0, 3, |n| u64::from(n > 0), Cipher::ChaCha8);
    assert_eq!(cluster.retransmit_parent([1; 32], &key(1), FANOUT), Ok(None));
    assert!(children(&cluster, 1, 1, FANOUT).is_ok());
}

#[test]
fn alone_there_is_nobody_to_send_to() {
    let cluster = view(0, 1, |_| 5, Cipher::ChaCha20);
    assert_eq!(cluster.broadcast_peer([1; 32]), None);
    assert_eq!(children(&cluster, 1, 7, FANOUT), Ok(vec![]));
}

#[test]
fn ipv6_is_not_sent_to() {
    let stakes = HashMap::from([(key(1), u64::MAX / 2), (key(2), 1)]);
    let v6 = "[::1]:8001".parse().unwrap();
    for seed in 0..4 {
        let contacts = [(key(2), v6)];
        let cluster = ClusterNodes::new(key(1), None, &stakes, contacts, Cipher::ChaCha8, AddressRule::Any);
        assert_eq!(children(&cluster, seed, 3, FANOUT), Ok(vec![]));
    }
}

/// Compares each result of `set_address` with a rebuilt node list. Nodes 0 to 3 have stake, and 4 and 5 have none.
#[test]
fn a_changed_address_gives_the_cluster_that_is_built_anew_or_says_that_it_may_not() {
    let stakes = (0..4).map(|n| (key(n), u64::from(9 - n))).collect();
    let addresses = (0..4).flat_map(|ip| [8001, 8002].map(|port| Some(SocketAddr::new(address(ip).ip(), port))));
    let changes = (0..7).flat_map(|node| addresses.clone().chain([None]).map(move |tvu| (key(node), tvu)));
    for ((node, tvu), rule) in changes.flat_map(|change| [(change, AddressRule::Any), (change, AddressRule::OnePerIp)])
    {
        let mut contacts = HashMap::from([(1, 1), (2, 2), (3, 1), (4, 3), (5, 2)].map(|(n, ip)| (key(n), address(ip))));
        let build = |contacts| ClusterNodes::new(key(9), None, &stakes, contacts, Cipher::ChaCha8, rule);
        let mut changed = build(contacts.clone());
        let is_exact = changed.set_address(&node, tvu);
        contacts.remove(&node);
        contacts.extend(tvu.map(|tvu| (node, tvu)));
        let anew = build(contacts);
        assert!(!is_exact || changed.nodes().eq(anew.nodes()), "{node} {tvu:?} {rule:?}");
        // A validator that moves to a free address gets its shreds there at once.
        let is_free = tvu.is_some_and(|tvu| tvu.ip() == address(0).ip());
        assert!(!is_free || changed.find(&node).is_none_or(|found| found.tvu == tvu));
        let ips = Vec::from_iter(changed.nodes().filter_map(|node| Some(node.tvu?.ip())));
        assert!(rule == AddressRule::Any || HashSet::<&IpAddr>::from_iter(&ips).len() == ips.len());
    }
    assert!(view(0, 5, |_| 1, Cipher::ChaCha8).set_address(&key(3), Some(address(77))));
}
