//! Runs the port check on loopback against real ip echo servers, and against faulty ones.

use {
    super::*,
    crate::{
        Packet, QuicServer, QuicServerOptions, Stake, TpuIdentity, UdpOptions, UdpPort, arrivals::PROBE,
        ip_echo::IpEchoServer, quic_server::QuicServerSetup, spawn_receiver,
    },
    std::{
        io::{Read, Write},
        net::{Ipv4Addr, TcpListener, UdpSocket},
        sync::atomic::AtomicBool,
    },
    tandem_types::Keypair,
    tandem_wire::ip_echo::REQUEST_BYTES,
};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A mock node with five UDP ports, so that probing them all takes more than one ip echo request.
struct Node {
    check: PortCheck,
    packets: crossbeam_channel::Receiver<Packet>,
    stop: Arc<AtomicBool>,
    servers: Vec<IpEchoServer>,
    runtime: tokio::runtime::Runtime,
}

impl Node {
    fn start(bind: IpAddr) -> Self {
        let ((sender, packets), stop) = (crossbeam_channel::bounded(100), Arc::<AtomicBool>::default());
        let targets = ["gossip", "shreds", "repair", "serve repair", "votes"].map(|purpose| {
            let port = UdpPort::bind(SocketAddr::new(bind, 0), &UdpOptions::big()).unwrap();
            spawn_receiver(&port, purpose, sender.clone(), stop.clone(), Arc::default()).unwrap();
            UdpTarget { port: port.local_addr().port(), purpose, arrivals: Arrivals::find(port.local_addr()).unwrap() }
        });
        let check = PortCheck {
            bind,
            announced: SocketAddr::new(bind, targets[0].port),
            shreds: Some(targets[1].arrivals.clone()),
            targets: targets.to_vec(),
            entrypoints: Vec::new(),
            peers: Vec::new(),
            same_address: None,
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self { check, packets, stop, servers: Vec::new(), runtime }
    }

    fn echo_server(&mut self) -> SocketAddr {
        let listener = TcpListener::bind((LOOPBACK, 0)).unwrap();
        let server = IpEchoServer::spawn(self.runtime.handle(), listener, 8, || None, Arc::default()).unwrap();
        let address = server.local_addr();
        self.servers.push(server);
        address
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

/// Starts a server that reports `seen` as the caller's address, and loses all probes of its first `lost` requests.
fn faulty_server(seen: IpAddr, lost: usize) -> SocketAddr {
    let listener = TcpListener::bind((LOOPBACK, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for (number, mut stream) in listener.incoming().flatten().enumerate() {
            let mut bytes = [0; REQUEST_BYTES];
            stream.read_exact(&mut bytes).unwrap();
            let socket = UdpSocket::bind((LOOPBACK, 0)).unwrap();
            for port in Request::decode(&bytes).unwrap().udp_ports {
                if port != 0 && number >= lost {
                    socket.send_to(&PROBE, (LOOPBACK, port)).unwrap();
                }
            }
            stream.write_all(&Response { address: seen, shred_version: None }.encode()).unwrap();
        }
    });
    address
}

/// Returns a socket that holds a TCP port without listening, so that connections to the port are refused.
fn refusing_port() -> (socket2::Socket, SocketAddr) {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::new(LOOPBACK, 0).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (socket, address)
}

fn all_open(prober: SocketAddr) -> Outcome {
    Outcome::Probed { closed: Vec::new(), probers: vec![prober] }
}

#[test]
fn probes_are_seen_on_udp_and_quic_sockets_and_other_packets_pass() {
    let mut node = Node::start(LOOPBACK);
    let socket = UdpSocket::bind((LOOPBACK, 0)).unwrap();
    let local = socket.local_addr().unwrap();
    assert!(Arrivals::find(local).is_none(), "nothing reads this socket yet");
    let setup = QuicServerSetup {
        socket,
        identity: TpuIdentity::new(&Keypair::new()),
        stakes: Arc::new(|_| Stake::default()),
        out: crossbeam_channel::bounded(1).0.into(),
        options: QuicServerOptions::agave(),
        counters: Arc::default(),
    };
    let _quic = QuicServer::spawn(node.runtime.handle(), setup).unwrap();
    let arrivals = Arrivals::find(local).unwrap();
    node.check.targets.push(UdpTarget { port: local.port(), purpose: "transactions", arrivals });
    let entrypoint = node.echo_server();
    node.check.entrypoints = vec![entrypoint];
    assert_eq!(node.check.probe_udp(), all_open(entrypoint));

    UdpSocket::bind((LOOPBACK, 0)).unwrap().send_to(&[0, 0], node.check.announced).unwrap();
    assert_eq!(node.packets.recv_timeout(Duration::from_secs(10)).unwrap().bytes, [0, 0]);
}

#[test]
fn a_spot_check_names_a_closed_port_only_with_evidence() {
    let mut node = Node::start(LOOPBACK);
    let (honest, mute) = (node.echo_server(), faulty_server(LOOPBACK, usize::MAX));
    let elsewhere = faulty_server(Ipv4Addr::new(192, 0, 2, 1).into(), usize::MAX);
    let (_held, refusing) = refusing_port();
    for peers in [vec![], vec![honest], vec![mute], vec![refusing, elsewhere], vec![mute, honest]] {
        node.check.peers = peers;
        assert_eq!(node.check.spot_check(), Vec::<String>::new(), "{:?}", node.check.peers);
    }
    let sink = UdpSocket::bind((LOOPBACK, 0)).unwrap();
    node.check.targets[4].port = sink.local_addr().unwrap().port();
    node.check.peers = vec![refusing, honest];
    assert_eq!(node.check.spot_check(), [format!("UDP {} (votes)", node.check.targets[4].port)]);
}

#[test]
fn a_port_that_no_probe_reaches_is_named() {
    let mut node = Node::start(LOOPBACK);
    let sink = UdpSocket::bind((LOOPBACK, 0)).unwrap();
    let (port, entrypoint) = (sink.local_addr().unwrap().port(), node.echo_server());
    node.check.targets[4].port = port;
    node.check.entrypoints = vec![entrypoint];
    let closed = vec![format!("UDP {port} (votes)")];
    assert_eq!(node.check.probe_udp(), Outcome::Probed { closed, probers: vec![entrypoint] });
}

#[test]
fn lost_probes_are_repeated() {
    let mut node = Node::start(LOOPBACK);
    let lossy = faulty_server(LOOPBACK, 7);
    node.check.entrypoints = vec![lossy];
    assert_eq!(node.check.probe_udp(), all_open(lossy));
}

#[test]
fn a_broken_entrypoint_is_no_evidence_and_a_peer_is_asked_instead() {
    let mut node = Node::start(LOOPBACK);
    assert!(matches!(node.check.probe_udp(), Outcome::NotChecked(_)));
    let (_socket, refusing) = refusing_port();
    node.check.entrypoints = vec![refusing, faulty_server(LOOPBACK, usize::MAX)];
    let outcome = node.check.probe_udp();
    assert!(matches!(&outcome, Outcome::NotChecked(reason) if reason.contains("no probe from")), "{outcome:?}");
    let peer = node.echo_server();
    node.check.peers = vec![peer];
    assert_eq!(node.check.probe_udp(), all_open(peer));
}

#[test]
fn most_probers_decide_and_a_tie_means_closed() {
    let mut node = Node::start(LOOPBACK);
    node.check.targets.truncate(2);
    let closed = |results: &[[bool; 2]]| {
        let results = results.iter().map(|reached| (node.check.announced, reached.to_vec())).collect();
        match node.check.judge_ports(results) {
            Outcome::Probed { closed, .. } => closed.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(closed(&[[true, false], [true, true], [true, true]]), 0);
    assert_eq!(closed(&[[true, false], [true, true]]), 1);
    assert_eq!(closed(&[[false, false], [false, false]]), 2);
    assert_eq!(closed(&[[false, false], [true, true], [false, false]]), 2);
}

#[test]
fn tcp_ports_are_open_closed_or_unknown() {
    let mut node = Node::start(LOOPBACK);
    let (prober, (_socket, refusing)) = (node.echo_server(), refusing_port());
    let listener = TcpListener::bind((LOOPBACK, 0)).unwrap();
    let open = listener.local_addr().unwrap().port();
    assert_eq!(node.check.probe_tcp(open, &[prober]), Some(true));
    assert_eq!(node.check.probe_tcp(refusing.port(), &[prober]), Some(false));
    assert_eq!(node.check.probe_tcp(open, &[refusing]), None);
}

#[test]
fn an_address_that_leads_to_another_node_is_wrong() {
    let mut node = Node::start(LOOPBACK);
    let other = UdpSocket::bind(("127.0.0.2", node.check.announced.port())).unwrap();
    node.check.announced = other.local_addr().unwrap();
    node.check.same_address = Some(("Primary".to_owned(), node.check.announced.port()));
    node.check.entrypoints = vec![node.echo_server()];
    let Outcome::WrongAddress(evidence) = node.check.probe_udp() else { panic!("the address was accepted") };
    for part in ["announces 127.0.0.2", "sees it at 127.0.0.1", "node Primary"] {
        assert!(evidence.contains(part), "{evidence}");
    }
}

#[test]
fn address_translation_is_not_a_wrong_address() {
    // With 1:1 NAT the prober sees the announced address, which a second validator on the host may share.
    let mut node = Node::start(LOOPBACK);
    let (own, translated) = (node.check.announced, IpAddr::from([127, 0, 0, 2]));
    let entrypoint = faulty_server(translated, 0);
    node.check.announced.set_ip(translated);
    node.check.same_address = Some(("Neighbour".to_owned(), own.port() - 1));
    node.check.entrypoints = vec![entrypoint];
    assert_eq!(node.check.probe_udp(), all_open(entrypoint));

    // Outgoing traffic may use another address, as long as shreds arrive at the announced one.
    node.check.announced = own;
    let (socket, shreds) = (UdpSocket::bind((LOOPBACK, 0)).unwrap(), node.check.targets[1].port);
    let check = &node.check;
    let outcome = thread::scope(|scope| {
        let round = scope.spawn(|| check.probe_udp());
        while !round.is_finished() {
            socket.send_to(b"shred", (LOOPBACK, shreds)).unwrap();
            thread::sleep(Duration::from_millis(5));
        }
        round.join().unwrap()
    });
    assert!(matches!(outcome, Outcome::OtherRoute(_)), "{outcome:?}");
}
