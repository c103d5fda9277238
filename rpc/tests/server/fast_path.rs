//! Tests that our fast HTTP handler answers JSON-RPC as hyper does, however a request is split into TCP writes.

use {
    crate::node::Node,
    std::{
        io::{Read, Write},
        net::TcpStream,
        thread,
        time::Duration,
    },
};

const SLOT: &str = r#"{"jsonrpc":"2.0","id":1,"method":"getSlot"}"#;

fn post(headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "POST / HTTP/1.1\r\nHost: node\r\nContent-Type: application/json\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    )
}

/// Sends each of `pieces` in its own TCP write, and returns all HTTP responses with their `date` headers blanked.
fn answers(node: &Node, pieces: &[&[u8]]) -> String {
    let mut stream = TcpStream::connect(node.address).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    for piece in pieces {
        // A request that is refused may end the connection before all of it is sent.
        let _ = stream.write_all(piece);
        thread::sleep(Duration::from_millis(20));
    }
    let mut answers = Vec::new();
    let _ = stream.read_to_end(&mut answers);
    let answers = String::from_utf8(answers).unwrap();
    let lines = answers.split_inclusive("\r\n");
    lines.map(|line| if line.starts_with("date: ") { "date\r\n" } else { line }).collect()
}

#[test]
fn the_answer_is_the_same_in_one_piece_and_in_several() {
    let node = Node::start();
    let last = post("Connection: close\r\n", SLOT);
    let batch = format!("[{SLOT},{SLOT}]");
    let requests = [
        post("", SLOT),
        post("Connection: keep-alive\r\n", &batch),
        post("", SLOT).repeat(3),
        post("", r#"{"jsonrpc":"2.0","method":"getSlot"}"#),
        post("", "{"),
        post("", ""),
        post("Expect: 100-continue\r\n", SLOT),
        post("Origin: http://wallet.example\r\n", SLOT),
        post("Content-Length: 1\r\n", SLOT),
        post("", &" ".repeat(60 * 1024)),
        post("", SLOT).replace("HTTP/1.1", "HTTP/1.0"),
        post("", SLOT).replace("application/json", "text/plain"),
        post("", SLOT).replace("POST / ", "GET /health "),
        "POST / HTTP/1.1\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"
            .to_owned(),
        "nothing that is HTTP\r\n\r\n".to_owned(),
    ];
    for request in requests {
        let all = format!("{request}{last}").into_bytes();
        let whole = answers(&node, &[&all]);
        let (first, rest) = all.split_at(1);
        assert_eq!(whole, answers(&node, &[first, rest]), "{request:.200}");
        assert!(whole.starts_with("HTTP/1."), "{whole}");
    }
}
