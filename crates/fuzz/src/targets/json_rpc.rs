//! Fuzzes JSON-RPC over HTTP and WebSocket, against a real server that serves a short test blockchain.
//!
//! An input that begins with a capital letter is sent as raw HTTP. Any other input is the body of a request.

use {
    crate::{
        Target,
        fixtures::{CHAIN, KEYPAIR, RUNTIME, pubkey, repository_file, repository_path, transfer},
    },
    arc_swap::ArcSwap,
    base64::{Engine, prelude::BASE64_STANDARD},
    futures_util::{SinkExt, StreamExt},
    http_body_util::{BodyExt, Full},
    hyper::{Request, body::Bytes, client::conn::http1},
    hyper_util::rt::TokioIo,
    serde_json::Value,
    std::{
        net::SocketAddr,
        sync::{Arc, LazyLock},
        time::Duration,
    },
    tandem_chain::ChainView,
    tandem_rpc::{AccountIndex, Context, Files, Health, PubsubConfig, RpcServer, Scans},
    tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
        sync::broadcast,
    },
};

pub static TARGET: Target = Target { name: "json_rpc", check, seeds, heap_bytes_max: 200_000_000 };

static SERVER: LazyLock<(SocketAddr, RpcServer)> = LazyLock::new(start);

fn check(input: &[u8]) -> bool {
    let address = SERVER.0;
    RUNTIME.block_on(async {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        // Closing with a reset keeps millions of connections from using up the machine's ports.
        socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
        match str::from_utf8(input) {
            _ if input.first().is_some_and(u8::is_ascii_uppercase) => send_raw(stream, input).await,
            Ok(text) if text.contains("ubscribe") && text.len() <= 4_096 => send_on_websocket(stream, text).await,
            _ => post(stream, input).await,
        }
    })
}

async fn send_raw(stream: TcpStream, input: &[u8]) -> bool {
    let ((reader, mut writer), mut output) = (stream.into_split(), Vec::new());
    let write = async move {
        let _may_be_closed = writer.write_all(input).await;
        // The server drops a request once its client has closed, so it first gets some turns.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
    };
    let mut reader = reader.take(1 << 20);
    let _may_be_reset = tokio::join!(write, reader.read_to_end(&mut output));
    assert!(output.is_empty() || output.starts_with(b"HTTP/1."), "{}", output.escape_ascii());
    !output.starts_with(b"HTTP/1.1 4")
}

async fn post(stream: TcpStream, body: &[u8]) -> bool {
    let body = &body[..body.len().min(REQUEST_BYTES_MAX)];
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = Request::post("/").header("content-type", "application/json");
    let response = sender.send_request(request.body(Full::new(Bytes::copy_from_slice(body))).unwrap()).await.unwrap();
    let status = response.status();
    // A batch may have a response of any size, and this client's memory counts too.
    let text = http_body_util::Limited::new(response.into_body(), 4 << 20).collect().await;
    connection.abort();
    assert_eq!(status, if str::from_utf8(body).is_ok() { 200 } else { 400 });
    let text = text.inspect_err(|error| assert!(error.is::<http_body_util::LengthLimitError>(), "{error}"));
    status == 200 && text.is_ok_and(|text| check_response(&text.to_bytes()))
}

async fn send_on_websocket(stream: TcpStream, text: &str) -> bool {
    let (mut socket, _) = tokio_tungstenite::client_async("ws://localhost/", stream).await.unwrap();
    socket.send(text.into()).await.unwrap();
    // A notification gets no response. The empty message always gets one.
    socket.send("".into()).await.unwrap();
    check_response(&socket.next().await.unwrap().unwrap().into_data())
}

/// Asserts that the response is valid JSON-RPC, and returns whether every call succeeded.
fn check_response(text: &[u8]) -> bool {
    if text.is_empty() {
        return false;
    }
    let response: Value = serde_json::from_slice(text).unwrap();
    let responses = response.as_array().map_or(std::slice::from_ref(&response), Vec::as_slice);
    for one in responses {
        assert!(one.get("id").is_some() && one.get("result").is_some() != one["error"]["code"].is_i64(), "{one}");
    }
    responses.iter().all(|one| one.get("result").is_some())
}

fn start() -> (SocketAddr, RpcServer) {
    let (root, files) = (&CHAIN.root, repository_path("crates/snapshot/testdata"));
    let view = ChainView { processed: root.clone(), confirmed: root.clone(), finalized: root.clone() };
    let context = Context {
        chain: Arc::new(ArcSwap::from_pointee(view)),
        nodes: Arc::default(),
        identity: Arc::new(ArcSwap::from_pointee(pubkey(2))),
        genesis_hash: CHAIN.genesis.hash,
        shred_version: CHAIN.genesis.shred_version,
        feature_set: 7,
        history: CHAIN.history.clone(),
        transaction_history: true,
        highest_shred: Box::new(|| 33),
        health: Arc::new(|| Health::Ok),
        is_serving: Arc::new(|| true),
        verdict: Arc::new(|| ("ok", false)),
        metrics: Arc::new(String::new),
        submit: Box::new(|_| Ok(())),
        events: broadcast::Sender::new(1),
        arrivals: broadcast::Sender::new(1),
        votes: broadcast::Sender::new(1),
        pubsub: PubsubConfig { blocks: true, votes: true },
        account_index: AccountIndex::default(),
        files: Files { ledger: files.clone(), archives: files },
        scans: Scans::new(16 << 20),
        limits: tandem_rpc::Limits::DEFAULT,
        faucet: Some(KEYPAIR.insecure_clone()),
    };
    // The server needs two adjacent ports, so each process has a loopback address of its own.
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let address = SocketAddr::from(([127, 64 | high, middle, low], 21_710));
    (address, RUNTIME.block_on(RpcServer::start(address, 1_000, context)).unwrap())
}

fn seeds() -> Vec<Vec<u8>> {
    let transaction = transfer(7, CHAIN.root.last_blockhash());
    let values = [
        ("IDENTITY", pubkey(2).to_string()),
        ("VOTE", pubkey(3).to_string()),
        ("STAKE", pubkey(4).to_string()),
        ("MINT", pubkey(10).to_string()),
        ("HOLDING", pubkey(11).to_string()),
        ("PROGRAM", "Stake11111111111111111111111111111111111111".to_owned()),
        ("SIGNATURE", CHAIN.last_signature.to_string()),
        ("MESSAGE", BASE64_STANDARD.encode(transaction.message.serialize())),
        ("TRANSACTION", BASE64_STANDARD.encode(wincode::serialize(&transaction).unwrap())),
    ];
    let calls = String::from_utf8(repository_file("crates/fuzz/testdata/rpc-calls.txt")).unwrap();
    let calls =
        values.iter().fold(calls, |calls, (name, value)| calls.replace(&format!("${name}"), &format!("{value:?}")));
    let request = |(method, params)| format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","params":{params}}}"#);
    let mut seeds = Vec::from_iter(calls.lines().map(|line| request(line.split_once(' ').unwrap())));
    let (body, post) = (request(("getSlot", "[]")), "POST / HTTP/1.1\r\ncontent-type: application/json\r\n");
    seeds.extend([
        format!("[{body},{body}]"),
        format!("{post}content-length: {}\r\n\r\n{body}GET /health HTTP/1.1\r\n\r\n", body.len()),
        format!("{post}transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len()),
        "GET /genesis.tar.bz2 HTTP/1.1\r\nrange: bytes=10-\r\n\r\n".to_owned(),
        "HEAD /snapshot.tar.bz2 HTTP/1.1\r\norigin: null\r\n\r\n".to_owned(),
    ]);
    seeds.into_iter().map(String::into_bytes).collect()
}

const REQUEST_BYTES_MAX: usize = 50 * 1024;
