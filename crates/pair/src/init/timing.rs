//! Derives etcd's heartbeat and election timeout from the round trip between its members and their disk latency. The
//! validator cannot vote while etcd elects a leader, so the timeout is as short as network and disks allow.

use std::{
    fs::{self, File},
    io::{self, Write},
    net::{IpAddr, TcpStream, ToSocketAddrs, UdpSocket},
    path::Path,
    time::{Duration, Instant},
};

/// The election timeout of a new etcd cluster, and how it was derived.
#[derive(Debug)]
pub struct Timing {
    /// etcd waits for one to two times this long before it replaces a silent leader.
    pub election_ms: u64,
    basis: String,
}

impl Timing {
    /// Derives etcd's timing from network and disk latency. If this machine is one of `hosts`, it measures the disk
    /// under `folder`, and also the round trip unless `round_trip_ms` is given.
    pub fn choose(round_trip_ms: Option<u64>, hosts: &[&str], folder: &Path) -> Self {
        let is_member = hosts.iter().any(|host| is_this_machine(host));
        let measure = || hosts.iter().map(|host| round_trip(host)).collect::<Option<Vec<u64>>>()?.into_iter().max();
        match round_trip_ms.or_else(|| is_member.then(measure).flatten()) {
            Some(round_trip_ms) => Self::new(round_trip_ms, is_member.then(|| sync_time(folder).ok()).flatten()),
            None => Self {
                election_ms: UNMEASURED_MS,
                basis: "the round trip between the machines could not be measured from here; with --round-trip, a \
                        dead machine is replaced sooner"
                    .to_owned(),
            },
        }
    }

    /// Computes an etcd election timeout that allows for two round trips, slow disk writes and a TCP retransmission.
    fn new(round_trip_ms: u64, sync_ms: Option<u64>) -> Self {
        let needed = BASE_MS + round_trip_ms * 5 / 2 + 4 * sync_ms.unwrap_or(0).saturating_sub(FAST_SYNC_MS);
        let disk = sync_ms.map_or(String::new(), |ms| format!(", and a synced write takes {ms} ms here"));
        let basis = format!("the machines are {round_trip_ms} ms apart{disk}");
        Self { election_ms: ((needed + 25) / 50 * 50).min(ELECTION_MAX_MS), basis }
    }

    /// Returns the interval of the etcd leader's heartbeat.
    pub fn heartbeat_ms(&self) -> u64 {
        self.election_ms / 10
    }

    /// Describes etcd's timing for the report of `pair init`.
    pub fn describe(&self) -> String {
        format!("etcd's election timeout: {} ms, because {}", self.election_ms, self.basis)
    }
}

fn is_this_machine(host: &str) -> bool {
    let name = || fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match host.parse::<IpAddr>() {
        Ok(address) => UdpSocket::bind((address, 0)).is_ok(),
        Err(_) => host.split('.').next() == name().trim().split('.').next(),
    }
}

/// Measures the round trip to `host` in ms, as the fastest of three TCP connection attempts, accepted or refused.
fn round_trip(host: &str) -> Option<u64> {
    let address = (host, PEER_PORT).to_socket_addrs().ok()?.next()?;
    let handshake = |_| {
        let began = Instant::now();
        match TcpStream::connect_timeout(&address, HANDSHAKE_MAX) {
            Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => None,
            _ => Some(millis(began.elapsed())),
        }
    };
    (0..3).map_while(handshake).min()
}

/// Returns the median time of a small synced write, in milliseconds.
fn sync_time(folder: &Path) -> io::Result<u64> {
    let path = folder.join("disk-test");
    let mut file = File::create(&path)?;
    fs::remove_file(path)?;
    let mut times = [0; 9];
    for time in &mut times {
        let began = Instant::now();
        file.write_all(&[0; 2_048])?;
        file.sync_data()?;
        *time = millis(began.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

const BASE_MS: u64 = 400;
/// The fsync latency that etcd recommends as a limit. A slower disk gets a longer election timeout.
const FAST_SYNC_MS: u64 = 10;
/// etcd's election timeout if the round trip between its members is unknown. It suits round trips up to 320 ms.
const UNMEASURED_MS: u64 = 1_200;
/// The longest election timeout. etcd waits up to twice this, which must fit into the --etcd-write-timeout of 5 s.
const ELECTION_MAX_MS: u64 = 2_000;
const HANDSHAKE_MAX: Duration = Duration::from_secs(1);
const PEER_PORT: u16 = 2_380;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_timeout_grows_with_the_distance_and_with_a_slow_disk() {
        let cases = [(0, None), (1, Some(8)), (80, None), (82, Some(2)), (160, None), (0, Some(60)), (1_000, None)];
        assert_eq!(cases.map(|(ms, disk)| Timing::new(ms, disk).election_ms), [400, 400, 600, 600, 800, 600, 2_000]);
    }

    #[test]
    fn only_a_machine_of_the_pair_measures() {
        let folder = tempfile::tempdir().unwrap();
        let choose = |given, host| Timing::choose(given, &[host], folder.path());
        assert!(choose(None, "127.0.0.1").describe().contains("ms apart, and a synced write takes"));
        assert_eq!([None, Some(80)].map(|given| choose(given, "192.0.2.1").election_ms), [1_200, 600]);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
