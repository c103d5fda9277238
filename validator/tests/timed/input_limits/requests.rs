//! Tests input limits on TCP ports and on the admin socket.

use {
    super::{DASHBOARD, Node, PAIR, RPC, TIME_MAX, WEBSOCKET, wait_until},
    serde_json::{Value, json},
    std::{
        io::{BufRead, BufReader, ErrorKind, Read, Write},
        net::TcpStream,
        os::unix::net::UnixStream,
    },
    tandem_etcd::PairTls,
    tandem_types::Pubkey,
    tokio_rustls::rustls::{ClientConnection, StreamOwned},
    tungstenite::WebSocket,
};

pub fn json_rpc(node: &Node) {
    let status = |body: &str| first_line(post(node, body));
    node.measure("accepted: a JSON-RPC request of 50 KiB, and 100 clients at once", || {
        assert_eq!(status(&padded("getSlot", 50 << 10)), OK);
        let clients = Vec::from_iter((0..100).map(|_| post(node, &padded("getSlot", 1_000))));
        clients.iter().for_each(|client| assert_eq!(first_line(client), OK));
        clients
    });
    node.measure("refused: JSON-RPC requests of 50 KiB + 1 and of 64 MiB, and 50,000 nested arrays", || {
        for bytes in [(50 << 10) + 1, 64 << 20] {
            assert_eq!(status(&padded("getSlot", bytes)), "HTTP/1.1 413 Payload Too Large");
        }
        assert!(body_start(&post(node, &"[".repeat(50_000))).contains("-32700"));
    });
}

pub fn unread_responses(node: &Node) {
    let keys = vec!["SysvarS1otHistory11111111111111111111111111"; 100];
    let large = request("getMultipleAccounts", json!([keys, {"encoding": "base64"}]));
    let batch = json!(vec![&large; 10]).to_string();
    node.measure("refused: 16 unread JSON-RPC responses of 175 MB each", || {
        let clients = Vec::from_iter((0..16).map(|_| post(node, &batch)));
        assert!(clients.iter().filter(|client| body_start(client).contains("-32603")).count() > 0);
        clients
    });
    node.measure("accepted: a JSON-RPC response of 17 MB, after those clients have left", || {
        wait_until("the whole response arrives", || {
            let mut lines = BufReader::new(post(node, &large.to_string())).lines().map(Result::unwrap);
            lines.find(|line| line.starts_with('{')).unwrap().len() > 17_000_000
        });
    });
}

pub fn websocket(node: &Node) {
    let mut socket = tungstenite::client("ws://localhost/", connect(node, WEBSOCKET)).unwrap().0;
    let call = |socket: &mut WebSocket<TcpStream>, text: String| -> Value {
        socket.send(text.into()).unwrap();
        serde_json::from_slice(&socket.read().unwrap().into_data()).unwrap()
    };
    let subscription = || request("accountSubscribe", json!([Pubkey::new_unique().to_string()])).to_string();
    node.measure("accepted: a WebSocket message of 4 KiB, and 3,000 subscriptions", || {
        assert!(call(&mut socket, padded("getVersion", 4_096))["result"].is_object());
        (0..3_000).for_each(|_| assert!(call(&mut socket, subscription())["result"].is_u64()));
    });
    node.measure("refused: a WebSocket message of 4 KiB + 1, and a frame of 1 TiB", || {
        socket.send(padded("getVersion", 4_097).into()).unwrap();
        assert!(is_closed(socket.get_ref()));
        let mut socket = tungstenite::client("ws://localhost/", connect(node, WEBSOCKET)).unwrap().0;
        let frame_header = [&[0x81, 0xff][..], &(1_u64 << 40).to_be_bytes(), &[0; 4]].concat();
        socket.get_mut().write_all(&frame_header).unwrap();
        assert!(is_closed(socket.get_ref()));
    });
}

pub fn admin_socket(node: &Node) {
    let call = |bytes: usize| -> Value {
        let mut stream = UnixStream::connect(node.bench.path("ledger/admin.rpc")).unwrap();
        stream.set_read_timeout(Some(TIME_MAX)).unwrap();
        stream.set_write_timeout(Some(TIME_MAX)).unwrap();
        let _may_be_closed = stream.write_all(padded("pid", bytes).as_bytes());
        serde_json::from_str(&first_line(stream)).unwrap()
    };
    node.measure("accepted: an admin request of 128 KiB", || assert_eq!(call(128 << 10)["result"], node.process.pid()));
    // The server checks the limit after each read of up to 4 KiB.
    node.measure("refused: admin requests of 132 KiB and of 64 MiB", || {
        [132 << 10, 64 << 20].map(|bytes| assert_eq!(call(bytes)["error"]["code"], -32700))
    });
}

pub fn idle_connections(node: &Node) {
    node.measure("refused: 100 idle connections to the dashboard, which still serves its page", || {
        beside_idle_connections(node, DASHBOARD, 32, |stream| get(stream, "/"))
    });
    node.measure("refused: 100 idle connections to the pair's port, which still serves the genesis", || {
        let tls = PairTls::of(&node.etcd.options()).unwrap().client().unwrap();
        let client = ClientConnection::new(tls, node.address(PAIR).ip().into()).unwrap();
        beside_idle_connections(node, PAIR, 4, |stream| get(StreamOwned::new(client, stream), "/genesis.tar.bz2"))
    });
}

fn beside_idle_connections(
    node: &Node,
    port: u16,
    limit: usize,
    get: impl FnOnce(TcpStream) -> String,
) -> Vec<TcpStream> {
    let idle = Vec::from_iter((0..100).map(|_| connect(node, port)));
    assert_eq!(get(connect(node, port)), OK);
    idle.iter().for_each(|stream| stream.set_nonblocking(true).unwrap());
    let open = idle.iter().filter(|stream| !is_closed(stream)).count();
    assert!(open <= limit, "{open} idle connections are open");
    idle
}

fn request(method: &str, params: Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
}

/// Returns a JSON-RPC request that is padded with spaces to `bytes`.
fn padded(method: &str, bytes: usize) -> String {
    let text = request(method, json!([])).to_string();
    format!("{{{}{}", " ".repeat(bytes - text.len()), &text[1..])
}

fn connect(node: &Node, port: u16) -> TcpStream {
    let stream = TcpStream::connect(node.address(port)).unwrap();
    stream.set_read_timeout(Some(TIME_MAX)).unwrap();
    stream.set_write_timeout(Some(TIME_MAX)).unwrap();
    stream
}

fn post(node: &Node, body: &str) -> TcpStream {
    let (mut stream, length) = (connect(node, RPC), body.len());
    let text = format!("POST / HTTP/1.1\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}");
    let _may_be_closed = stream.write_all(text.as_bytes());
    stream
}

fn get(mut stream: impl Read + Write, path: &str) -> String {
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").as_bytes()).unwrap();
    first_line(stream)
}

fn first_line(stream: impl Read) -> String {
    BufReader::new(stream).lines().next().unwrap().unwrap()
}

/// Reads a JSON-RPC response up to its first `}`, which is enough to tell an error from a result.
fn body_start(stream: &TcpStream) -> String {
    String::from_utf8(BufReader::new(stream).split(b'}').next().unwrap().unwrap()).unwrap()
}

fn is_closed(mut stream: &TcpStream) -> bool {
    stream.read(&mut [0]).map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |bytes| bytes == 0)
}

const OK: &str = "HTTP/1.1 200 OK";
