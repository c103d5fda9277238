//! Sets up `--two-cities` for the fault tests: the primary and etcd member 0 are in one simulated city, the secondary
//! and member 1 in another, and member 2 in a third. Only etcd traffic between cities is delayed.

use {
    super::lab::FIRST_MEMBER,
    crate::harness::{
        cities::{Cities, PAIR_CITIES, Relays},
        etcd::{self, Etcd},
        network::{Line, Network},
    },
    std::time::Duration,
    tandem_env::exit::Failure,
};

/// A running etcd, and how each machine of the failover pair reaches it.
pub struct Store {
    pub etcd: Etcd,
    /// The TCP relays that delay etcd's traffic if network namespaces are not available.
    pub relays: Option<Relays>,
    /// The etcd flags for each node of the failover pair, by node index. They list the nearest etcd member first.
    pub node_flags: Vec<(usize, Vec<String>)>,
}

impl Store {
    /// Starts etcd with `round_trip` between its members, delayed by `network` if there is one, or else by TCP relays.
    pub fn start(plan: etcd::Plan, network: Option<&Network>, round_trip: Duration) -> Result<Self, Failure> {
        if round_trip.is_zero() {
            return Ok(Self { etcd: Etcd::start(plan)?, relays: None, node_flags: Vec::new() });
        }
        let Some(network) = network else {
            let cities = Cities::start(plan, round_trip)?;
            let node_flags = PAIR_CITIES.map(|(node, city)| (node, cities.store_flags(city))).to_vec();
            let (etcd, relays) = cities.into_parts();
            return Ok(Self { etcd, relays: Some(relays), node_flags });
        };
        let etcd = Etcd::start(plan)?;
        for (from, to) in slow_lines() {
            network.set_line(from, to, Line { delay: round_trip / 2, ..Line::default() })?;
        }
        let nearest_first = |(node, city): (usize, usize)| {
            let mut endpoints = etcd.endpoints.clone();
            endpoints[..=city].rotate_right(1);
            (node, etcd.flags_with(&endpoints))
        };
        let node_flags = PAIR_CITIES.map(nearest_first).to_vec();
        Ok(Self { etcd, relays: None, node_flags })
    }
}

/// Returns the (from, to) host pairs to delay: both directions between an etcd member and a host in another city.
fn slow_lines() -> Vec<(usize, usize)> {
    let members = (0..usize::from(etcd::MEMBERS)).map(|city| (FIRST_MEMBER + city, city));
    let hosts: Vec<(usize, usize)> = members.chain(PAIR_CITIES).collect();
    let mut lines = Vec::new();
    for &(from, from_city) in &hosts {
        let remote = hosts.iter().filter(|(to, to_city)| *to_city != from_city && from.max(*to) >= FIRST_MEMBER);
        lines.extend(remote.map(|(to, _)| (from, *to)));
    }
    lines
}

/// The round trip between the cities with `--two-cities`.
pub const ROUND_TRIP: Duration = Duration::from_millis(80);

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::harness::cluster::{PRIMARY, SECONDARY},
    };

    #[test]
    fn only_the_member_in_its_own_city_is_near_a_host() {
        let lines = slow_lines();
        let far_from =
            |host: usize| -> Vec<usize> { lines.iter().filter(|(from, _)| *from == host).map(|(_, to)| *to).collect() };
        let [first, second, third] = [0, 1, 2].map(|member| FIRST_MEMBER + member);
        assert_eq!(far_from(PRIMARY), [second, third]);
        assert_eq!(far_from(SECONDARY), [first, third]);
        assert_eq!(far_from(third), [first, second, PRIMARY, SECONDARY]);
        assert!(lines.iter().all(|(from, to)| lines.contains(&(*to, *from))));
    }
}
