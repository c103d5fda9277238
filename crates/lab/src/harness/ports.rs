//! Reserves ports so that concurrent tests do not collide, and assigns them to a cluster's nodes.

use {
    super::etcd,
    std::{
        io,
        net::{Ipv4Addr, TcpListener, UdpSocket},
    },
    tandem_env::exit::Failure,
};

/// Consecutive blocks of 100 ports on 127.0.0.1, which are reserved until this value is dropped.
pub struct Ports {
    first: u16,
    /// A socket on the last port of each range of 100, as a lock against other tests that even a crash releases.
    _guards: Vec<UdpSocket>,
}

impl Ports {
    /// Reserves `hundreds` consecutive blocks of 100 free ports.
    pub fn take(hundreds: u16) -> Result<Self, Failure> {
        // Each process starts its search elsewhere, because recently freed ports may still get late datagrams.
        let begin = u16::try_from(std::process::id() % u32::from(HUNDREDS)).unwrap_or_default();
        (0..HUNDREDS)
            .map(|step| (begin + step) % HUNDREDS)
            .filter(|hundred| hundred + hundreds <= HUNDREDS)
            .find_map(|hundred| Self::at(FIRST + 100 * hundred, hundreds))
            .ok_or_else(|| Failure::failed(format!("no {hundreds} free hundreds of ports from {FIRST} on")))
    }

    fn at(first: u16, hundreds: u16) -> Option<Self> {
        let guard = |hundred: u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, first + 100 * hundred + GUARD)).ok();
        let guards: Vec<UdpSocket> = (0..hundreds).map(guard).collect::<Option<_>>()?;
        // Only the holder of the guard probes the other ports, which an unrelated program may be using.
        let is_free = |port: u16| {
            let address = (Ipv4Addr::LOCALHOST, port);
            port % 100 == GUARD || (UdpSocket::bind(address).is_ok() && TcpListener::bind(address).is_ok())
        };
        (first..first + 100 * hundreds).all(is_free).then_some(Self { first, _guards: guards })
    }

    /// Returns the first reserved port.
    pub fn first(&self) -> u16 {
        self.first
    }
}

/// The ports of one node. etcd has a test cluster's first 100 ports, and each node has one of the next hundreds.
#[derive(Clone, Copy)]
pub struct NodePorts {
    pub gossip: u16,
    pub first_dynamic: u16,
    pub last_dynamic: u16,
    /// The JSON-RPC port. WebSocket uses the next one.
    pub rpc: u16,
    pub dashboard: u16,
    pub grpc: u16,
}

impl NodePorts {
    /// Returns the ports of node `index` in a cluster whose ports begin at `base_port`.
    pub fn of(base_port: u16, index: u16) -> Self {
        let gossip = base_port + 100 * (index + 1);
        let (rpc, dashboard, grpc) = (gossip + 50, gossip + 60, gossip + 61);
        Self { gossip, first_dynamic: gossip + 1, last_dynamic: gossip + 40, rpc, dashboard, grpc }
    }
}

/// Checks before anything is started that the ports for a cluster of `nodes` validators are free.
pub fn check_ports(base_port: u16, nodes: u16) -> Result<(), Failure> {
    let taken = |port: u16, error: io::Error| {
        Failure::failed(format!("port {port} of 127.0.0.1 cannot be used: {error}"))
            .remedy("end what uses it, or choose other ports with --base-port")
    };
    let tcp = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(drop).map_err(|error| taken(port, error));
    let udp = |port: u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).map(drop).map_err(|error| taken(port, error));
    (0..etcd::MEMBERS).flat_map(|index| [base_port + index, base_port + etcd::PEER_PORTS + index]).try_for_each(tcp)?;
    for ports in (0..nodes).map(|index| NodePorts::of(base_port, index)) {
        [ports.gossip, ports.rpc, ports.rpc + 1, ports.dashboard].into_iter().try_for_each(tcp)?;
        udp(ports.gossip)?;
    }
    Ok(())
}

/// The lowest port for tests: above those of `validator dev` and the fault tests, and below ephemeral ports (32768).
const FIRST: u16 = 20_000;
const HUNDREDS: u16 = 120;
const GUARD: u16 = 99;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_gets_what_somebody_has() {
        let ours = Ports::take(2).expect("free ports");
        for first in [ours.first(), ours.first() + 100] {
            assert!(Ports::at(first, 1).is_none(), "{first} is ours");
        }
        let first = ours.first();
        drop(ours);
        assert!(Ports::at(first, 2).is_some(), "and free again");
        let _used = TcpListener::bind((Ipv4Addr::LOCALHOST, first + 7)).expect("a free port");
        assert!(Ports::at(first, 1).is_none(), "somebody who asked nobody");
    }
}
