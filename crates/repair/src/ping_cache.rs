//! Tracks which requesters have answered a ping, so that a forged source address cannot make us flood its owner. It
//! follows solana-gossip-4.4.0/src/ping_pong.rs:PingCache, with the constants of serve_repair.rs.

use {
    rand::Rng,
    rand_chacha::ChaChaRng,
    std::{collections::BTreeMap, net::SocketAddr, time::Duration},
    tandem_types::{Hash, MonoTime, Pubkey},
    tandem_wire::ping::{Pong, pong_hash, token_of},
};

type Node = (Pubkey, SocketAddr);

/// Pinged and verified nodes, in separate maps so that a flood of unverified nodes cannot evict verified ones.
#[derive(Default)]
pub(crate) struct PingCache {
    waiting: BTreeMap<Node, (MonoTime, Hash)>,
    proven: BTreeMap<Node, MonoTime>,
}

pub(crate) struct Check {
    pub proven: bool,
    /// The random bytes for the token of a ping, if the caller should send one.
    pub ping: Option<[u8; 8]>,
}

impl PingCache {
    pub(crate) fn check(&mut self, rng: &mut ChaChaRng, now: MonoTime, node: Node) -> Check {
        let age = self.proven.get(&node).map(|at| now.since(*at));
        let proven = age.is_some_and(|age| age <= TTL);
        if !proven {
            self.proven.remove(&node);
        }
        // Ping again well before the pong expires, so that a regular requester is never refused.
        let wanted = !proven || age.is_some_and(|age| age > TTL / 4);
        let allowed = self.waiting.get(&node).is_none_or(|(at, _)| now.since(*at) >= PING_AGAIN_AFTER);
        let ping = (wanted && allowed).then(|| {
            let drawn = rng.random();
            insert_bounded(&mut self.waiting, rng, node, (now, pong_hash(&token_of(drawn))));
            drawn
        });
        Check { proven, ping }
    }

    /// Marks the sender as verified and returns true if `pong` matches our last ping. The caller checks the signature.
    pub(crate) fn receive(&mut self, rng: &mut ChaChaRng, now: MonoTime, pong: &Pong, from: SocketAddr) -> bool {
        let node = (pong.from, from);
        let answers = self.waiting.get(&node).is_some_and(|(_, hash)| *hash == pong.hash);
        if answers {
            self.waiting.remove(&node);
            insert_bounded(&mut self.proven, rng, node, now);
        }
        answers
    }
}

/// Inserts an entry. A full map evicts a random one, so that an attacker cannot choose the victim.
fn insert_bounded<V>(map: &mut BTreeMap<Node, V>, rng: &mut ChaChaRng, node: Node, value: V) {
    if map.len() >= CAPACITY && !map.contains_key(&node) {
        let place = (Pubkey::new_from_array(rng.random()), node.1);
        let victim = map.range(place..).next().or_else(|| map.first_key_value()).map(|(victim, _)| *victim);
        victim.map(|victim| map.remove(&victim));
    }
    map.insert(node, value);
}

/// The time for which a pong is valid. These three constants are `REPAIR_PING_CACHE_*` in agave's serve_repair.rs.
const TTL: Duration = Duration::from_secs(1280);
const PING_AGAIN_AFTER: Duration = Duration::from_secs(2);
const CAPACITY: usize = 65_536;

#[cfg(test)]
mod tests {
    use {super::*, rand::SeedableRng, tandem_types::Signature};

    #[test]
    fn proof_is_the_right_pong_from_the_right_place_in_time() {
        let (mut pings, mut rng) = (PingCache::default(), ChaChaRng::from_seed([1; 32]));
        let at = |seconds: u64| MonoTime::from_millis(seconds * 1000);
        let (key, here, there) = (Pubkey::new_unique(), ([1, 2, 3, 4], 5).into(), ([1, 2, 3, 4], 6).into());
        let pong =
            |token: [u8; 8]| Pong { from: key, hash: pong_hash(&token_of(token)), signature: Signature::default() };

        let first = pings.check(&mut rng, at(0), (key, here));
        let token = first.ping.expect("a stranger is pinged");
        assert!(!first.proven);
        assert!(pings.check(&mut rng, at(1), (key, here)).ping.is_none(), "not again within two seconds");
        let token = pings.check(&mut rng, at(2), (key, here)).ping.map_or(token, |again| again);
        assert!(!pings.receive(&mut rng, at(2), &pong([9; 8]), here));
        assert!(!pings.receive(&mut rng, at(2), &pong(token), there));
        assert!(pings.receive(&mut rng, at(2), &pong(token), here));
        assert!(!pings.receive(&mut rng, at(2), &pong(token), here), "once");
        let check = pings.check(&mut rng, at(300), (key, here));
        assert!(check.proven && check.ping.is_none());
        let check = pings.check(&mut rng, at(400), (key, here));
        assert!(check.proven && check.ping.is_some(), "renewed while it holds");
        assert!(!pings.check(&mut rng, at(1283), (key, here)).proven);
    }

    #[test]
    fn strangers_cannot_displace_the_proven_nor_grow_the_table() {
        let (mut pings, mut rng) = (PingCache::default(), ChaChaRng::from_seed([1; 32]));
        let (friend, addr): (Pubkey, SocketAddr) = (Pubkey::new_unique(), ([1, 2, 3, 4], 5).into());
        let token = pings.check(&mut rng, MonoTime::ZERO, (friend, addr)).ping.unwrap();
        let pong = Pong { from: friend, hash: pong_hash(&token_of(token)), signature: Signature::default() };
        assert!(pings.receive(&mut rng, MonoTime::ZERO, &pong, addr));
        for _ in 0..CAPACITY + 1000 {
            let stranger = Pubkey::new_from_array(rng.random());
            pings.check(&mut rng, MonoTime::ZERO, (stranger, addr));
        }
        assert_eq!(pings.waiting.len(), CAPACITY);
        assert!(pings.check(&mut rng, MonoTime::ZERO, (friend, addr)).proven);
    }
}
