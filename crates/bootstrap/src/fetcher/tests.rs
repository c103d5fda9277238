//! Tests snapshot downloads from peers that gossip over UDP and serve over TCP. Most of the peers misbehave.

use {
    super::*,
    crate::gossip_spy::{Listener, TemporaryKey},
    std::{
        cell::Cell,
        io::{BufRead, BufReader, Write},
        net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    },
    tandem_env::unix_nanos,
    tandem_gossip::{Event, Gossip, Publication},
    tandem_identity::Keyring,
    tandem_types::{Keypair, Pubkey},
    tandem_wire::contact_info::{ContactInfo, SocketTag, Version},
};

#[derive(Clone, Copy, PartialEq)]
enum Port {
    Closed,
    Silent,
    HasDeleted,
    /// The server closes the connection after half of an archive.
    BreaksOff,
    Honest,
}

const FULL: Archive = Archive { snapshot: (1_000, Hash::new_from_array([1; 32])), base: None };
const INCREMENTAL: Archive = Archive { snapshot: (9_000, Hash::new_from_array([2; 32])), base: Some(1_000) };
const FALSE: Archive = Archive { snapshot: (50_000, Hash::new_from_array([3; 32])), base: None };

fn content(name: &str) -> Vec<u8> {
    name.as_bytes().repeat(50_000)
}

/// Starts a test server for snapshots under the URL path `folder`. A client that follows its redirects fails.
fn serve(port: Port, folder: &'static str, archives: Vec<Archive>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let answer = move |request: &str| {
        let name = request.split(' ').nth(1)?.strip_prefix(folder).filter(|_| port != Port::HasDeleted)?;
        if let Some(index) = ["snapshot.tar.bz2", "incremental-snapshot.tar.bz2"].iter().position(|it| *it == name) {
            let target = &archives.get(index)?.names()[1];
            return Some(format!("HTTP/1.1 303 \r\nlocation: http://a.invalid/{target}?key=1\r\n\r\n").into_bytes());
        }
        let bytes = archives.iter().any(|archive| archive.names()[1] == name).then(|| content(name))?;
        let first: usize =
            request.split("bytes=").nth(1).map_or(0, |it| it.split('-').next().unwrap().parse().unwrap());
        let (size, status) = (bytes.len(), if first == 0 { 200 } else { 206 });
        let range = format!("content-range: bytes {first}-{}/{size}", size - 1);
        let head = format!("HTTP/1.1 {status} \r\n{range}\r\ncontent-length: {}\r\n\r\n", size - first);
        let end = if port == Port::BreaksOff { size.min(first + size / 2 + 1) } else { size };
        Some([head.as_bytes(), &bytes[first..end]].concat())
    };
    match port {
        Port::Closed => {}
        Port::Silent => std::mem::forget(listener),
        _serving => drop(thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let request: String = lines.take_while(|line| !line.is_empty()).collect();
                let _ = stream.write_all(&answer(&request).unwrap_or_else(|| b"HTTP/1.1 404 \r\n\r\n".to_vec()));
            }
        })),
    }
    address
}

fn join(entrypoint: Option<SocketAddr>, port: Port, archives: Vec<Archive>) -> (Listener, SocketAddr, Pubkey) {
    let (socket, key) = (UdpSocket::bind("127.0.0.1:0").unwrap(), Keyring::new(Keypair::new()).node());
    let (address, identity) = (socket.local_addr().unwrap(), key.pubkey());
    let mut contact = ContactInfo::new(identity, unix_nanos() / 1_000, 7, Version::default());
    contact.set_socket(SocketTag::Gossip, address).unwrap();
    let (full, incremental) = (archives[0].snapshot, archives[1..].iter().map(|it| it.snapshot).collect());
    contact.set_socket(SocketTag::Rpc, serve(port, "/", archives)).unwrap();
    let gossip = Gossip::new(tandem_gossip::Config::new(Vec::from_iter(entrypoint), true), contact, random_seed());
    let events = vec![Event::Publish(Publication::SnapshotHashes { full, incremental })];
    (Listener::spawn(gossip, TemporaryKey(key), socket, events).unwrap(), address, identity)
}

#[derive(Default)]
struct FirstByte(Cell<Option<Instant>>);

impl Observer for FirstByte {
    fn downloading(&self, _: (&Path, &Path), _: u64, _: Option<u64>) {
        self.0.set(self.0.get().or(Some(Instant::now())));
    }

    fn full_archive_ended(&self) {}
}

/// Fetches a snapshot for a new node, and checks that only the real full and incremental archives were downloaded.
fn start(entrypoint: Option<SocketAddr>, rules: &FetchOptions) {
    let network = Network {
        bind: Ipv4Addr::LOCALHOST.into(),
        announce: Some(Ipv4Addr::LOCALHOST.into()),
        ports: 61_000..=65_000,
        gossip_port: None,
        entrypoints: Vec::from_iter(entrypoint),
        pair: Vec::new(),
        allow_private_addresses: true,
        shred_version: Some(7),
    };
    let (folder, runtime, began) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap(), Instant::now());
    let (listening, observer) = (GossipSpy::default(), FirstByte::default());
    let mut fetcher = Fetcher::new((&network, &listening), rules, &observer, &runtime);
    fetcher.fetch_snapshot(folder.path(), LocalState::default()).unwrap();
    println!("the first byte came after {:?}", observer.0.get().unwrap() - began);
    for [_, name] in [FULL.names(), INCREMENTAL.names()] {
        assert!(fs::read(folder.path().join(&name)).unwrap() == content(&name), "{name}");
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
}

#[test]
fn a_start_gets_the_known_validators_snapshot_among_peers_that_mostly_fail() {
    let (_known, entrypoint, identity) = join(None, Port::Closed, vec![FULL, INCREMENTAL]);
    let _liar = join(Some(entrypoint), Port::Honest, vec![FALSE]);
    let ports = [[Port::Closed; 5], [Port::Silent; 5]].concat().into_iter();
    let ports = ports.chain([Port::HasDeleted, Port::BreaksOff, Port::BreaksOff]);
    let _peers: Vec<_> = ports.map(|port| join(Some(entrypoint), port, vec![FULL, INCREMENTAL])).collect();
    start(
        Some(entrypoint),
        &FetchOptions { known_validators: vec![identity], local_age_max: 2_500, ..FetchOptions::default() },
    );
}

#[test]
fn a_url_is_enough_and_its_redirects_never_lead_to_another_host() {
    let url = |port| format!("http://{}/token/", serve(port, "/token/", vec![FULL, INCREMENTAL])).parse().unwrap();
    start(None, &FetchOptions { urls: vec![url(Port::Closed), url(Port::Honest)], ..FetchOptions::default() });
}
