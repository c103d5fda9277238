//! Checks whether other nodes can reach this node, by asking their ip echo servers to send probes to its ports.
//!
//! A server that is asked is called a prober. It sends only to the address that the request came from, so its probes
//! count only if it sees this node at the announced address. Each UDP probe leaves from a new source port, so it does
//! not match a connection that a stateful firewall has recorded for this node's outgoing packets.

mod address;
mod report;
#[cfg(test)]
mod tests;

pub use report::{Report, Verdict};

use {
    crate::{
        arrivals::Arrivals,
        ip_echo::{self, IpEchoError},
    },
    address::{SeenAddress, is_local},
    std::{
        io::ErrorKind,
        net::{IpAddr, SocketAddr},
        sync::{Arc, atomic::Ordering::Relaxed},
        thread,
        time::Duration,
    },
    tandem_wire::ip_echo::{Request, Response},
};

/// A UDP port to probe.
#[derive(Clone, Debug)]
pub struct UdpTarget {
    pub port: u16,
    /// Says what the port is for, such as "shreds".
    pub purpose: &'static str,
    pub arrivals: Arc<Arrivals>,
}

impl UdpTarget {
    fn describe(&self) -> String {
        format!("UDP {} ({})", self.port, self.purpose)
    }
}

/// The input for checking that this node's ports are reachable: its addresses, and the peers that can probe them.
#[derive(Debug)]
pub struct PortCheck {
    pub bind: IpAddr,
    /// The gossip address that this node announces.
    pub announced: SocketAddr,
    /// The ports to probe. The gossip port is one of them.
    pub targets: Vec<UdpTarget>,
    /// The packet counters of the TVU port, if it is at the gossip IP address. Shreds there prove that address works.
    pub shreds: Option<Arc<Arrivals>>,
    /// The gossip addresses of the entrypoints, which are asked to probe our ports before any other peer.
    pub entrypoints: Vec<SocketAddr>,
    pub peers: Vec<SocketAddr>,
    /// The identity and the gossip port of another node that announces the same IP address.
    pub same_address: Option<(String, u16)>,
}

/// The result of probing the UDP ports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The ip echo servers `probers` sent probes to our announced address. `closed` lists the ports that got none.
    Probed { closed: Vec<String>, probers: Vec<SocketAddr> },
    /// The address that we announce in gossip does not lead to this machine. The text says how that was found.
    WrongAddress(String),
    /// Our announced address is right, but cannot be probed, because ip echo servers see us at another address.
    OtherRoute(String),
    /// The check could not tell whether the ports are reachable. The text says why.
    NotChecked(String),
}

impl PortCheck {
    /// Probes the UDP ports. It blocks for a few round trips if all are open, and for several seconds otherwise.
    pub fn probe_udp(&self) -> Outcome {
        let mut results: Vec<(SocketAddr, Vec<bool>)> = Vec::new();
        let (mut elsewhere, mut reason) =
            (Vec::new(), "no entrypoint or gossip peer on another machine is known".to_owned());
        for prober in self.probers() {
            let reached = match self.ask_address(prober) {
                Ok(seen) if seen == self.announced.ip() => self.send_probes(prober),
                Ok(seen) => {
                    let sighting = SeenAddress { prober, seen };
                    if let Some(evidence) = self.private_address_in_public_cluster(sighting) {
                        return Outcome::WrongAddress(evidence);
                    }
                    elsewhere.push(sighting);
                    if elsewhere.len() == OPINIONS {
                        break;
                    }
                    continue;
                }
                Err(error) => Err(error),
            };
            match reached {
                Ok(reached) => results.push((prober, reached)),
                Err(error) => reason = format!("no ip echo server answered; the last error was: {error}"),
            }
            if results.len() == OPINIONS || matches!(&results[..], [(_, reached)] if !reached.contains(&false)) {
                break;
            }
        }
        match (results.is_empty(), elsewhere.first()) {
            (false, _) => self.judge_ports(results),
            (true, Some(sighting)) => self.judge_address(*sighting),
            (true, None) => {
                self.address_taken_by_other_node().map_or(Outcome::NotChecked(reason), Outcome::WrongAddress)
            }
        }
    }

    /// Returns the UDP ports that ip echo probes fail to reach, or none if the check is inconclusive. It can run every
    /// few seconds, because it normally makes only two requests. It takes about two seconds if a port is closed.
    pub fn spot_check(&self) -> Vec<String> {
        let counts = || self.targets.iter().map(|target| target.arrivals.probes.load(Relaxed));
        let before: Vec<u64> = counts().collect();
        let missing = || {
            let unchanged = self.targets.iter().zip(counts().zip(&before)).filter(|(_, (now, before))| now == *before);
            unchanged.map(|(target, _)| target).collect::<Vec<&UdpTarget>>()
        };
        let mut probers = self.probers();
        let mut asked: Vec<SocketAddr> = Vec::new();
        while asked.len() < UDP_ATTEMPTS && !probers.is_empty() {
            let prober = probers.remove(0);
            let ports: Vec<u16> = missing().iter().map(|target| target.port).collect();
            if self.request_probes(prober, &ports).is_ok_and(|seen| seen == Some(self.announced.ip())) {
                asked.push(prober);
                probers.push(prober);
            }
            if wait_until(PROBE_WAIT, || missing().is_empty()) {
                return Vec::new();
            }
        }
        wait_until(LAST_PROBE_WAIT, || missing().is_empty());
        let closed = missing();
        // A single prober that delivers nothing may be unable to send.
        let can_send = closed.len() < self.targets.len() || asked.iter().any(|prober| *prober != asked[0]);
        let is_proven = asked.len() == UDP_ATTEMPTS && can_send;
        closed.into_iter().filter(|_| is_proven).map(UdpTarget::describe).collect()
    }

    /// Returns whether one of `probers` can connect to a TCP port, or `None` if they stop answering.
    pub fn probe_tcp(&self, port: u16, probers: &[SocketAddr]) -> Option<bool> {
        let request = Request { tcp_ports: [port, 0, 0, 0], ..Request::default() };
        let is_answering = |prober| ask_patiently(prober, self.source(), &Request::default()).is_ok();
        for prober in probers.iter().cycle().take(TCP_ATTEMPTS) {
            // A server that cannot connect hangs up without an answer. That is evidence only if the same server
            // answers a request without ports both before and afterwards.
            is_answering(*prober).then_some(())?;
            thread::sleep(BUSY_PAUSE);
            if ip_echo::ask(*prober, self.source(), &request).is_ok() {
                return Some(true);
            }
            is_answering(*prober).then_some(())?;
        }
        (!probers.is_empty()).then_some(false)
    }

    /// Returns the ip echo servers to ask for probes. Those on this machine are left out, because their probes would
    /// bypass its firewall, unless the whole cluster runs on loopback.
    fn probers(&self) -> Vec<SocketAddr> {
        let is_outside = |prober: &&SocketAddr| match self.announced.ip().is_loopback() {
            true => **prober != self.announced,
            false => !is_local(prober.ip()),
        };
        let mut probers: Vec<SocketAddr> = Vec::new();
        for prober in self.entrypoints.iter().chain(&self.peers).filter(is_outside) {
            if !probers.contains(prober) {
                probers.push(*prober);
            }
        }
        probers
    }

    /// Returns the source IP for ip echo requests. Probes go to that address, so it should be the one we announce.
    fn source(&self) -> Option<IpAddr> {
        match self.bind.is_unspecified() {
            true => Some(self.announced.ip()).filter(|ip| is_local(*ip)),
            false => Some(self.bind),
        }
    }

    fn ask_address(&self, prober: SocketAddr) -> Result<IpAddr, IpEchoError> {
        let ask = |source| ask_patiently(prober, source, &Request::default()).map(|response| response.address);
        match ask(self.source()) {
            // There may be no route from the source address. The default route then shows what to announce instead.
            Err(_) if self.source().is_some() => ask(None).map(|seen| ask(self.source()).unwrap_or(seen)),
            answer => answer,
        }
    }

    /// Asks the ip echo server `prober` to probe each UDP port, retrying silent ones. Returns which were reached.
    fn send_probes(&self, prober: SocketAddr) -> Result<Vec<bool>, IpEchoError> {
        let counts = || self.targets.iter().map(|target| target.arrivals.probes.load(Relaxed));
        let before: Vec<u64> = counts().collect();
        let reached = || counts().zip(&before).map(|(now, before)| now > *before).collect::<Vec<bool>>();
        let is_complete = || !reached().contains(&false);
        for _ in 0..UDP_ATTEMPTS {
            let missing = self.targets.iter().zip(reached()).filter(|(_, is_reached)| !is_reached);
            let missing: Vec<u16> = missing.map(|(target, _)| target.port).collect();
            self.request_probes(prober, &missing)?;
            wait_until(PROBE_WAIT, is_complete);
        }
        wait_until(LAST_PROBE_WAIT, is_complete);
        Ok(reached())
    }

    /// Asks `prober` to send one probe to each port. Returns the address that it sent them to, if there were any ports.
    fn request_probes(&self, prober: SocketAddr, ports: &[u16]) -> Result<Option<IpAddr>, IpEchoError> {
        let (mut request, mut seen) = (Request::default(), None);
        for ports in ports.chunks(request.udp_ports.len()) {
            request.udp_ports.fill(0);
            request.udp_ports[..ports.len()].copy_from_slice(ports);
            seen = Some(ask_patiently(prober, self.source(), &request)?.address);
        }
        Ok(seen)
    }

    /// Reports a port as closed if the probes of at least half of the working ip echo servers missed it. Half is enough
    /// because one of two servers may be our failover partner, which a firewall often admits when it blocks all others.
    fn judge_ports(&self, mut results: Vec<(SocketAddr, Vec<bool>)>) -> Outcome {
        let is_blank = |reached: &[bool]| !reached.contains(&true);
        let blank: Vec<SocketAddr> =
            results.iter().filter(|(_, reached)| is_blank(reached)).map(|(prober, _)| *prober).collect();
        if blank.len() == results.len()
            && let Some(evidence) = self.address_taken_by_other_node()
        {
            return Outcome::WrongAddress(evidence);
        }
        // A single prober that delivers nothing may be unable to send. Two of them point to this machine.
        if let [prober] = blank[..] {
            results.retain(|(_, reached)| !is_blank(reached));
            if results.is_empty() {
                return Outcome::NotChecked(format!(
                    "no probe from {prober} arrived, and no other node could be asked: either all UDP ports of this \
                     machine are closed, or that node cannot send probes"
                ));
            }
        }
        let is_closed =
            |index: usize| results.iter().filter(|(_, reached)| !reached[index]).count() * 2 >= results.len();
        let closed = self.targets.iter().enumerate().filter(|(index, _)| is_closed(*index));
        Outcome::Probed {
            closed: closed.map(|(_, target)| target.describe()).collect(),
            probers: results.iter().map(|(prober, _)| *prober).collect(),
        }
    }
}

/// Sends an ip echo request, and retries if the server hangs up because it still serves another request of ours.
fn ask_patiently(prober: SocketAddr, source: Option<IpAddr>, request: &Request) -> Result<Response, IpEchoError> {
    let is_busy = |error: &IpEchoError| match error {
        IpEchoError::Unreachable { source, .. } => {
            matches!(source.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
        }
        IpEchoError::Malformed { .. } => true,
        IpEchoError::Http { .. } => false,
    };
    for _ in 1..BUSY_ATTEMPTS {
        match ip_echo::ask(prober, source, request) {
            Err(error) if is_busy(&error) => thread::sleep(BUSY_PAUSE),
            answer => return answer,
        }
    }
    ip_echo::ask(prober, source, request)
}

/// Waits up to `limit` for `condition`. It counts polls, so time in which the process is paused does not count.
fn wait_until(limit: Duration, condition: impl Fn() -> bool) -> bool {
    for _ in 0..limit.as_millis() / POLL.as_millis() {
        if condition() {
            return true;
        }
        thread::sleep(POLL);
    }
    condition()
}

/// The number of ip echo servers that are consulted when the first one finds a fault.
const OPINIONS: usize = 3;
/// The probes sent to a silent UDP port. At 15 % packet loss, all six are lost about once in 90,000 checks.
const UDP_ATTEMPTS: usize = 6;
const TCP_ATTEMPTS: usize = 2;
const PROBE_WAIT: Duration = Duration::from_millis(200);
/// The wait after the last probe, which gives a socket's reader time to catch up on a busy machine.
const LAST_PROBE_WAIT: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(20);
/// How often a busy ip echo server is tried. That takes 6 s, because our previous request can occupy it for 5 s.
const BUSY_ATTEMPTS: usize = 30;
const BUSY_PAUSE: Duration = Duration::from_millis(200);
