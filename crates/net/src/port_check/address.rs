//! Decides whether our announced IP address leads to this machine, when ip echo servers see us at another address.

use {
    super::{Outcome, PROBE_WAIT, PortCheck, UDP_ATTEMPTS, wait_until},
    crate::arrivals::PROBE,
    std::{
        net::{IpAddr, SocketAddr, UdpSocket},
        sync::atomic::Ordering::Relaxed,
        time::Duration,
    },
};

/// The address at which one ip echo server sees this node.
#[derive(Clone, Copy)]
pub(super) struct SeenAddress {
    pub prober: SocketAddr,
    pub seen: IpAddr,
}

impl PortCheck {
    /// Returns an error text if this node announces a private IP address, but a public entrypoint sees it at another.
    /// Peers on the same private network may then reach the node, but the rest of the cluster cannot.
    pub(super) fn private_address_in_public_cluster(
        &self,
        SeenAddress { prober, seen }: SeenAddress,
    ) -> Option<String> {
        let ip = self.announced.ip();
        (is_private(ip) && !is_private(prober.ip()) && self.entrypoints.contains(&prober)).then(|| {
            format!(
                "this node announces the private address {ip}, but the public entrypoint {prober} sees it at {seen}"
            )
        })
    }

    /// Decides whether our announced IP address is wrong, given that all ip echo servers see us at another one. It may
    /// still be right, because a machine can send from one address and receive at another.
    pub(super) fn judge_address(&self, SeenAddress { prober, seen }: SeenAddress) -> Outcome {
        let ip = self.announced.ip();
        let mismatch = format!("this node announces {ip}, but {prober} sees it at {seen}");
        let is_bound = self.source() == Some(ip);
        let is_ours = if is_bound { !is_private(ip) } else { self.own_probe_returns() };
        if is_ours || self.shreds_arrive() {
            return Outcome::OtherRoute(format!("{mismatch} and can send probes only there"));
        }
        Outcome::WrongAddress(match self.same_address.as_ref().filter(|_| !is_bound) {
            Some((other, _)) => format!("{mismatch}, and node {other} announces {ip} too"),
            None => format!("{mismatch}, and nothing that other nodes send to {ip} arrives here"),
        })
    }

    /// Returns an error text if another node announces our gossip IP address and port, and nothing sent there reaches
    /// us. The port must match too, because two validators on one host may share an IP address.
    pub(super) fn address_taken_by_other_node(&self) -> Option<String> {
        let announced = self.announced;
        let (other, _) = self.same_address.as_ref().filter(|(_, port)| *port == announced.port())?;
        let is_ours = is_local(announced.ip()) || self.own_probe_returns() || self.shreds_arrive();
        (!is_ours).then(|| {
            format!(
                "this node announces {announced}, but node {other} announces it too, this machine does not have that \
                 address, and nothing sent to it arrives here"
            )
        })
    }

    /// Sends probes to the announced gossip address, and returns true if one comes back to this node.
    fn own_probe_returns(&self) -> bool {
        let gossip = self.targets.iter().find(|target| target.port == self.announced.port());
        let (Some(gossip), Ok(socket)) = (gossip, UdpSocket::bind((self.bind, 0))) else { return false };
        let before = gossip.arrivals.probes.load(Relaxed);
        (0..UDP_ATTEMPTS).any(|_| {
            socket.send_to(&PROBE, self.announced).is_ok()
                && wait_until(PROBE_WAIT, || gossip.arrivals.probes.load(Relaxed) > before)
        })
    }

    /// Returns true if shreds are arriving. Turbine sends them only to the announced address.
    fn shreds_arrive(&self) -> bool {
        self.shreds.as_ref().is_some_and(|shreds| {
            let before = shreds.datagrams.load(Relaxed);
            wait_until(SHREDS_WAIT, || shreds.datagrams.load(Relaxed) >= before + SHREDS_MIN)
        })
    }
}

/// Returns whether `ip` belongs to this machine, by binding a UDP socket to it and connecting that, which sends
/// nothing. Binding alone proves nothing, because `net.ipv4.ip_nonlocal_bind` allows it for any address.
pub(super) fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect(socket.local_addr()?)).is_ok()
}

fn is_private(ip: IpAddr) -> bool {
    let IpAddr::V4(ip) = ip else { return false };
    // 100.64.0.0/10 is the shared address space of carrier-grade NAT and of many VPNs.
    let is_shared = matches!(ip.octets(), [100, 64..=127, _, _]);
    ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
}

/// How many TVU packets prove that Turbine reaches us: more than a few stray ones, fewer than an empty block has.
const SHREDS_MIN: u64 = 16;
/// How long to wait for shreds as proof of our address. It is longer than the silence of a skipped leader window.
const SHREDS_WAIT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_address_is_wrong_only_for_a_public_entrypoint() {
        let is_wrong = |announced: &str, entrypoint: &str| {
            let (announced, prober): (SocketAddr, SocketAddr) =
                (announced.parse().unwrap(), entrypoint.parse().unwrap());
            let check = PortCheck {
                bind: announced.ip(),
                announced,
                targets: Vec::new(),
                shreds: None,
                entrypoints: vec![prober],
                peers: Vec::new(),
                same_address: None,
            };
            check.private_address_in_public_cluster(SeenAddress { prober, seen: [192, 0, 2, 9].into() }).is_some()
        };
        assert!(is_wrong("10.0.0.2:8001", "192.0.2.1:8001"));
        assert!(is_wrong("100.64.0.2:8001", "192.0.2.1:8001"));
        assert!(!is_wrong("10.0.0.2:8001", "10.0.0.1:8001"));
        assert!(!is_wrong("192.0.2.2:8001", "192.0.2.1:8001"));
    }
}
