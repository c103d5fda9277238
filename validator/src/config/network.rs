//! Resolves and validates the node's addresses and ports.

use {
    crate::args::{PublicArgs, RunArgs},
    std::{
        io,
        net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs},
        thread,
        time::{Duration, Instant},
    },
    tandem_env::{exit::Failure, machine::total_memory},
    tandem_node::config::{Network, PortRange, PublicAddresses, PubsubConfig},
};

pub struct Addresses {
    pub sockets: IpAddr,
    pub rpc: IpAddr,
    pub metrics: IpAddr,
}

/// Returns the bind addresses, resolving host names through DNS.
pub fn addresses(args: &RunArgs) -> Result<Addresses, Failure> {
    let first = args.bind_address.first().map_or("0.0.0.0", String::as_str);
    let sockets = ipv4("--bind-address", first)?;
    let rpc = match &args.rpc_bind_address {
        Some(text) => host("--rpc-bind-address", text)?,
        None if args.private_rpc => LOCALHOST,
        None => sockets,
    };
    let metrics = match &args.metrics_bind_address {
        Some(text) => host("--metrics-bind-address", text)?,
        None => sockets,
    };
    Ok(Addresses { sockets, rpc, metrics })
}

/// Returns the RPC address if it may expose `getProgramAccounts` to the internet. `bound` is its bind address.
pub fn public_scan_address(args: &RunArgs, bound: IpAddr) -> Option<String> {
    let port = args.rpc_port.filter(|_| !args.has_minimal_rpc_api())?;
    let is_exposed = match bound.to_canonical() {
        _ if bound.is_unspecified() => true,
        // VPNs use the shared address space, 100.64.0.0/10.
        IpAddr::V4(v4) => is_public(v4.into()) && !matches!(v4.octets(), [100, 64..128, ..]),
        IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local()),
    };
    is_exposed.then(|| SocketAddr::new(bound, port).to_string()).or_else(|| args.public.public_rpc_address.clone())
}

/// The warning for an RPC port on which the public can start account scans.
pub const OPEN_SCANS: &str =
    "anyone who reaches it can call getProgramAccounts and other methods that scan all accounts, which slows the node";
pub const OPEN_SCANS_REMEDY: &str = "on a voting node, use --minimal-rpc-api without --full-rpc-api, or use \
                                     --private-rpc and bind JSON-RPC to 127.0.0.1";

/// Resolves host names and checks the ports. Also returns warnings for the log.
pub fn read(args: &RunArgs) -> Result<(Network, Vec<String>), Failure> {
    let Addresses { sockets: bind, rpc, metrics } = addresses(args)?;
    // After a boot DNS may come up later than this process.
    let (entrypoints, mut warnings) = retry_dns(|| entrypoints_once(&args.entrypoint))?;
    if let Some(address) = public_scan_address(args, rpc) {
        warnings.push(format!("JSON-RPC is open at {address}: {OPEN_SCANS}; {OPEN_SCANS_REMEDY}"));
    }
    let announce = match &args.gossip_host {
        Some(text) => Some(ipv4("--gossip-host", text)?),
        None if !bind.is_unspecified() => Some(bind),
        // The first node of a local cluster has no entrypoint to learn its public address from.
        None if entrypoints.is_empty() => Some(LOCALHOST),
        None => None,
    };
    if announce.is_some_and(|host| host.is_unspecified() || host.is_multicast()) {
        return Err(Failure::usage("--gossip-host: nobody can send to that address")
            .remedy("give the address other nodes reach this one by"));
    }
    let is_private_cluster = match announce {
        Some(address) => !is_public(address),
        None => entrypoints.iter().all(|entrypoint| !is_public(entrypoint.ip())),
    };
    let rpc = args.rpc_port.map(|port| SocketAddr::new(rpc, port));
    check_port("--gossip-port", args.gossip_port, 0)?;
    check_port("--rpc-port", args.rpc_port, 1)?;
    check_port("--dashboard-port", args.dashboard_port, 0)?;
    check_metrics_port(args)?;
    if let (Some(gossip), Some(rpc)) = (args.gossip_port, args.rpc_port)
        && (gossip == rpc || (gossip == rpc + 1 && !args.has_minimal_rpc_api()))
    {
        return Err(Failure::usage(format!("--gossip-port {gossip} and --rpc-port {rpc} collide: both listen on TCP"))
            .remedy("choose another --rpc-port (it takes that port and the next)"));
    }
    let (rpc_limits, of_limits) = super::rpc_limits::read(&args.rpc_limits, total_memory().unwrap_or_default());
    let network = Network {
        bind,
        announce,
        gossip_port: args.gossip_port,
        ports: port_range(&args.dynamic_port_range)?,
        entrypoints,
        rpc,
        minimal_rpc_api: args.has_minimal_rpc_api(),
        metrics: args.metrics_port.map(|port| SocketAddr::new(metrics, port)),
        dashboard: args.dashboard_port.map(|port| SocketAddr::new(args.dashboard_bind_address, port)),
        announce_rpc: !args.private_rpc,
        rpc_limits,
        pubsub: PubsubConfig {
            blocks: args.rpc_pubsub_enable_block_subscription,
            votes: args.rpc_pubsub_enable_vote_subscription,
        },
        // A node with a private address can only have peers with private addresses.
        allow_private_addresses: args.allow_private_addr || is_private_cluster,
        check_ports: !args.no_port_check,
        public: public(&args.public)?,
        pair: args.pair_address.as_ref().map(|text| socket("--pair-address", text)).transpose()?,
    };
    Ok((network, [warnings, of_limits].concat()))
}

/// Resolves the gossip entrypoints, and warns of each that fails. If all fail, it returns a DNS timeout if there was
/// one, so that the caller retries.
fn entrypoints_once(texts: &[String]) -> Result<(Vec<SocketAddr>, Vec<String>), ResolveError> {
    let (mut found, mut lost) = (Vec::new(), Vec::new());
    for text in texts {
        match socket_once("--entrypoint", text) {
            Ok(address) => found.push(address),
            Err(wrong @ ResolveError::Wrong(_)) => return Err(wrong),
            Err(unknown) => lost.push(unknown),
        }
    }
    if found.is_empty() && !lost.is_empty() {
        let late = lost.iter().position(|unknown| matches!(unknown, ResolveError::Late(_)));
        return Err(lost.swap_remove(late.unwrap_or(0)));
    }
    let warning = |unknown: ResolveError| format!("{}; the other entrypoints are enough", unknown.failure().what);
    Ok((found, lost.into_iter().map(warning).collect()))
}

fn public(args: &PublicArgs) -> Result<PublicAddresses, Failure> {
    let read = |flag, text: &Option<String>| text.as_ref().map(|text| socket(flag, text)).transpose();
    Ok(PublicAddresses {
        rpc: read("--public-rpc-address", &args.public_rpc_address)?,
        tpu: read("--public-tpu-address", &args.public_tpu_address)?,
        tpu_forwards: read("--public-tpu-forwards-address", &args.public_tpu_forwards_address)?,
        tvu: read("--public-tvu-address", &args.public_tvu_address)?,
    })
}

fn port_range(text: &str) -> Result<PortRange, Failure> {
    let wrong = |reason: &str| {
        Failure::usage(format!("--dynamic-port-range {text}: {reason}"))
            .remedy("write it as 8000-8020, both ends included")
    };
    let (first, last) = text.split_once('-').ok_or_else(|| wrong("it is not FROM-TO"))?;
    let port = |text: &str| text.trim().parse().map_err(|_| wrong("a port is a number from 1 to 65535"));
    let range = PortRange { first: port(first)?, last: port(last)? };
    if range.first == 0 {
        return Err(wrong("port 0 is no port"));
    }
    if range.first > range.last {
        return Err(wrong("it ends before it begins"));
    }
    if range.last - range.first < PORTS_MIN - 1 {
        return Err(wrong("it is too small: a node needs 16 ports"));
    }
    Ok(range)
}

enum ResolveError {
    /// The host name or address is malformed.
    Wrong(Failure),
    /// The host has no IPv4 address.
    Unknown(Failure),
    /// DNS does not answer.
    Late(Failure),
}

impl ResolveError {
    fn of(flag: &str, text: &str, error: &io::Error, remedy: &str) -> Self {
        let what = format!("{flag} {text}: {error}");
        // These are the C libraries' texts for `EAI_AGAIN`. The standard library exposes no error code.
        match error.to_string().contains("Temporary failure") || error.to_string().contains("Try again") {
            true => Self::Late(
                Failure::failed(what).remedy("bring up this machine's DNS, or give an address in place of the name"),
            ),
            false => Self::Unknown(Failure::usage(what).remedy(remedy)),
        }
    }

    fn failure(self) -> Failure {
        match self {
            Self::Wrong(failure) | Self::Unknown(failure) | Self::Late(failure) => failure,
        }
    }
}

/// Retries `ask` while DNS does not answer. After `DNS_WAIT`, it fails with an exit status that lets systemd restart.
fn retry_dns<T>(ask: impl Fn() -> Result<T, ResolveError>) -> Result<T, Failure> {
    let started = Instant::now();
    loop {
        match ask() {
            Ok(found) => return Ok(found),
            Err(ResolveError::Late(failure)) if started.elapsed() < DNS_WAIT => {
                if started.elapsed() < DNS_EVERY {
                    eprintln!("waiting for DNS: {}", failure.what);
                }
                thread::sleep(DNS_EVERY);
            }
            Err(unresolved) => return Err(unresolved.failure()),
        }
    }
}

/// Resolves `HOST:PORT` to an IPv4 socket address.
fn socket(flag: &str, text: &str) -> Result<SocketAddr, Failure> {
    retry_dns(|| socket_once(flag, text))
}

fn socket_once(flag: &str, text: &str) -> Result<SocketAddr, ResolveError> {
    let remedy = "give HOST:PORT, as other nodes reach it";
    let wrong = |reason: &str| ResolveError::Wrong(Failure::usage(format!("{flag} {text}: {reason}")).remedy(remedy));
    let (_, port) = text.rsplit_once(':').ok_or_else(|| wrong("it has no port"))?;
    if port.parse::<u16>().ok().is_none_or(|port| port == 0) {
        return Err(wrong("its port is not a number from 1 to 65535"));
    }
    let mut found = text.to_socket_addrs().map_err(|error| ResolveError::of(flag, text, &error, remedy))?;
    found.find(SocketAddr::is_ipv4).ok_or_else(|| {
        let what = format!("{flag} {text}: it has no IPv4 address, and gossip supports only IPv4");
        ResolveError::Unknown(Failure::usage(what).remedy(remedy))
    })
}

fn ipv4(flag: &str, text: &str) -> Result<IpAddr, Failure> {
    let address = host(flag, text)?;
    if address.is_ipv4() {
        return Ok(address);
    }
    Err(Failure::usage(format!("{flag} {address}: gossip supports only IPv4")).remedy("give an IPv4 address"))
}

/// Parses an IP address, or resolves a host name.
fn host(flag: &str, text: &str) -> Result<IpAddr, Failure> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let remedy = "give an address, or a name that has one";
    retry_dns(|| {
        let mut found = (text, 0).to_socket_addrs().map_err(|error| ResolveError::of(flag, text, &error, remedy))?;
        let found = found.find(SocketAddr::is_ipv4).map(|found| found.ip());
        found.ok_or_else(|| {
            ResolveError::Wrong(Failure::usage(format!("{flag} {text}: it has no IPv4 address")).remedy(remedy))
        })
    })
}

/// Checks that `port` and the `more` ports after it are valid.
fn check_port(flag: &str, port: Option<u16>, more: u16) -> Result<(), Failure> {
    match port {
        Some(port) if port == 0 || port.checked_add(more).is_none() => {
            Err(Failure::usage(format!("{flag} {port}: not a port that can be used"))
                .remedy(format!("choose one from 1 to {}", u16::MAX - more)))
        }
        Some(_) | None => Ok(()),
    }
}

fn check_metrics_port(args: &RunArgs) -> Result<(), Failure> {
    check_port("--metrics-port", args.metrics_port, 0)?;
    let Some(port) = args.metrics_port else { return Ok(()) };
    let websocket = args.rpc_port.filter(|_| !args.has_minimal_rpc_api()).and_then(|port| port.checked_add(1));
    let others = [
        ("--gossip-port", args.gossip_port),
        ("--rpc-port", args.rpc_port),
        ("WebSocket, which listens on the port after --rpc-port", websocket),
        ("--dashboard-port", args.dashboard_port),
    ];
    match others.iter().find(|(_, other)| *other == Some(port)) {
        Some((user, _)) => Err(Failure::usage(format!("--metrics-port {port} is already used by {user}"))
            .remedy("choose another --metrics-port")),
        None => Ok(()),
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => !(v4.is_loopback() || v4.is_private() || v4.is_link_local() || v4.is_unspecified()),
        IpAddr::V6(_) => false,
    }
}

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The fewest ports in `--dynamic-port-range`: enough for gossip, turbine, repair, TPU and QUIC, with some to spare.
const PORTS_MIN: u16 = 16;
const DNS_WAIT: Duration = Duration::from_secs(20);
const DNS_EVERY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use {super::*, std::cell::Cell, tandem_env::exit::Status};

    /// A DNS lookup that gets no answer is retried, because after a boot DNS may come up later than the validator.
    #[test]
    fn dns_that_does_not_answer_yet_is_asked_again() {
        let message = |words: &str| {
            let error = io::Error::other(format!("failed to lookup address information: {words}"));
            ResolveError::of("--entrypoint", "e.example:8001", &error, "give HOST:PORT")
        };
        let late = "Temporary failure in name resolution";
        let asked = Cell::new(0);
        let found = retry_dns(|| {
            asked.set(asked.get() + 1);
            if asked.get() == 1 { Err(message(late)) } else { Ok(asked.get()) }
        });
        assert_eq!(found.unwrap(), 2);
        // systemd restarts the validator after `Failed`, but not after `Usage`.
        assert_eq!(message(late).failure().status, Status::Failed);
        let unknown = retry_dns(|| Err::<(), _>(message("Name or service not known")));
        assert_eq!(unknown.unwrap_err().status, Status::Usage);
    }
}
