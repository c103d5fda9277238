//! Three etcd members in three cities, simulated with TCP relays and without root.
//!
//! Member 0 is beside the primary, member 1 is beside the secondary, and member 2 is in a third place. Each member
//! advertises a relay as its peer URL, and has a second relay for validators in other cities. All relays are on
//! 127.0.0.1, so the usual certificates are valid for them.

use {
    super::{
        cluster::{PRIMARY, SECONDARY},
        etcd::{self, Etcd, ProcessIds},
        relay::{Conditions, Relay},
    },
    std::{
        fs,
        net::{Ipv4Addr, SocketAddr},
        path::PathBuf,
        sync::Arc,
        time::Duration,
    },
    tandem_env::exit::Failure,
};

/// A running etcd whose members are a configurable round trip apart.
pub struct Cities {
    /// The etcd cluster. Its `endpoints` and `ctl` bypass the relays, so they have no simulated latency.
    pub etcd: Etcd,
    /// The TCP relays between the cities. They are dropped after `etcd`, whose members need them to shut down.
    relays: Relays,
}

/// The TCP relays that delay etcd's traffic between simulated cities. They must live as long as etcd runs.
pub struct Relays {
    conditions: Arc<Conditions>,
    clients: Vec<Relay>,
    _peers: Vec<Relay>,
}

impl Cities {
    /// Starts three members on loopback and returns when all of them answer. Any of them may be the leader.
    pub fn start(plan: etcd::Plan, round_trip: Duration) -> Result<Self, Failure> {
        let (etcd, relays) = Relays::start_with_etcd(plan)?;
        let cities = Self { etcd, relays };
        cities.set_round_trip(round_trip);
        Ok(cities)
    }

    /// Splits this into the etcd cluster and its TCP relays, which must live as long as etcd runs.
    pub fn into_parts(self) -> (Etcd, Relays) {
        (self.etcd, self.relays)
    }

    /// Returns etcd's URLs for a validator in `city`: first that city's member, then delaying relays to the others.
    pub fn endpoints(&self, city: usize) -> Vec<String> {
        let remote = self.relays.clients.iter().enumerate().filter(|(member, _)| *member != city);
        let remote = remote.map(|(_, relay)| self.etcd.plan().url_of(relay.address()));
        self.etcd.endpoints.get(city).cloned().into_iter().chain(remote).collect()
    }

    /// Returns all vote store flags for a validator in `city`.
    pub fn store_flags(&self, city: usize) -> Vec<String> {
        self.etcd.flags_with(&self.endpoints(city))
    }

    /// Changes the round trip between any two cities, also for open connections.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.relays.conditions.set_round_trip(round_trip);
    }

    /// Makes `member` the leader of etcd and waits until it is.
    pub fn move_leader(&self, member: usize) -> Result<(), Failure> {
        self.etcd.move_leader(member)
    }

    /// Returns the member that is the leader of etcd.
    pub fn leader(&self) -> Result<usize, Failure> {
        self.etcd.leader()
    }

    /// Blocks an etcd member's traffic with other cities. The validator in its city can still reach every member.
    pub fn cut_off(&self, member: usize) {
        self.relays.conditions.cut_off(member);
    }

    /// Reconnects all etcd members that were cut off. The simulated round trip stays as it is.
    pub fn heal(&self) {
        self.relays.conditions.heal();
    }
}

impl Relays {
    fn start_with_etcd(mut plan: etcd::Plan) -> Result<(Etcd, Self), Failure> {
        if plan.members != etcd::MEMBERS || !plan.places.is_empty() {
            return Err(Failure::failed("an etcd in three cities needs three members on loopback"));
        }
        let conditions = Arc::new(Conditions::default());
        let local = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let (mut clients, mut peers) = (Vec::new(), Vec::new());
        for index in 0..plan.members {
            let (member, pids) = (usize::from(index), plan.pids.clone());
            clients.push(Relay::start(local(plan.port + index), conditions.clone(), move |_| vec![member])?);
            // All members dial the same advertised URL, so only the owner of the socket tells who is calling.
            let ends = move |client| [member].into_iter().chain(dialing_member(&pids, client)).collect();
            peers.push(Relay::start(local(plan.port + etcd::PEER_PORTS + index), conditions.clone(), ends)?);
        }
        plan.advertised_peers = peers.iter().map(Relay::address).collect();
        Ok((Etcd::start(plan)?, Self { conditions, clients, _peers: peers }))
    }
}

/// Returns how much longer a planned handover may take when etcd's members are `round_trip` apart. A handover needs
/// about ten etcd writes, each of up to two round trips: one to etcd's leader, and one from there to a majority.
pub fn handover_delay(round_trip: Duration) -> Duration {
    10 * 2 * round_trip
}

/// Returns the index of the etcd member that opened the TCP connection from `client`, by searching /proc.
fn dialing_member(pids: &ProcessIds, client: SocketAddr) -> Option<usize> {
    let port = format!(":{:04X}", client.port());
    // The kernel may skip a row when the table changes while it is read, so a miss is tried again.
    (0..3).find_map(|_| {
        let table = fs::read_to_string("/proc/net/tcp").ok()?;
        let rows = table.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
        let sockets: Vec<PathBuf> = rows
            .filter(|row| row.len() > INODE_COLUMN && row[LOCAL_ADDRESS_COLUMN].ends_with(&port))
            .map(|row| format!("socket:[{}]", row[INODE_COLUMN]).into())
            .collect();
        let owns_socket = |pid: u32| {
            let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
            files.any(|file| fs::read_link(file.path()).is_ok_and(|target| sockets.contains(&target)))
        };
        pids.all().into_iter().find_map(|(member, pid)| owns_socket(pid).then_some(member))
    })
}

/// The number of the primary's simulated city, which is also the index of the etcd member there.
pub const PRIMARY_CITY: usize = 0;
/// The number of the secondary's simulated city, which is also the index of the etcd member there.
pub const SECONDARY_CITY: usize = 1;
pub const PAIR_CITIES: [(usize, usize); 2] = [(PRIMARY, PRIMARY_CITY), (SECONDARY, SECONDARY_CITY)];

const LOCAL_ADDRESS_COLUMN: usize = 1;
const INODE_COLUMN: usize = 9;

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::harness::{Ports, pki::Pki, until},
        std::time::Instant,
    };

    #[test]
    fn members_are_far_apart_and_can_be_cut_off() {
        let folder = tempfile::tempdir().unwrap();
        let ports = Ports::take(1).unwrap();
        let pki = Arc::new(Pki::create(folder.path()).unwrap());
        let round_trip = Duration::from_millis(200);
        let cities = Cities::start(etcd::Plan::new(folder.path(), ports.first(), Some(pki)), round_trip).unwrap();
        let endpoints = cities.endpoints(1);
        assert_eq!((endpoints.len(), &endpoints[0]), (3, &cities.etcd.endpoints[1]));
        assert!(endpoints[1..].iter().all(|remote| !cities.etcd.endpoints.contains(remote)));
        assert!(endpoints.iter().all(|endpoint| cities.store_flags(1).contains(endpoint)));

        cities.move_leader(1).unwrap();
        assert_eq!(cities.leader().unwrap(), 1);
        let started = Instant::now();
        cities.etcd.ctl(Some(0), &["put", "/key", "before"]).unwrap();
        assert!(started.elapsed() >= round_trip, "{:?}", started.elapsed());

        cities.set_round_trip(Duration::from_millis(10));
        cities.cut_off(1);
        let limit = Duration::from_secs(60);
        let elected = || cities.leader().ok().filter(|leader| *leader != 1).ok_or_else(String::new);
        until("another member leads", limit, &mut [], elected).unwrap();
        let write = || cities.etcd.ctl(Some(0), &["put", "/key", "after"]).map_err(|failure| failure.to_string());
        until("the majority accepts a write", limit, &mut [], write).unwrap();
        let local_value = || cities.etcd.ctl(Some(1), &["get", "--consistency=s", "--print-value-only", "/key"]);
        std::thread::sleep(Duration::from_millis(500));
        assert_eq!(local_value().unwrap(), "before\n", "the member that is cut off hears nothing");

        cities.heal();
        let caught_up = || local_value().ok().filter(|value| value == "after\n").ok_or_else(String::new);
        until("the member has caught up", limit, &mut [], caught_up).unwrap();
    }
}
