//! Tests the errors of `doctor` and of a start when a real etcd's TLS setup does not match ours.

use {super::*, std::net::TcpStream, tandem_lab::harness::Process};

/// Makes NAME.key and NAME.pem. A certificate without an issuer signs itself.
fn issue(bench: &Bench, name: &str, curve: &str, issuer: Option<&str>) {
    let is_authority = if name.ends_with("ca") { "TRUE" } else { "FALSE" };
    let signer = issuer.map(|issuer| format!("-CA {issuer}.pem -CAkey {issuer}.key")).unwrap_or_default();
    let line = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key -out {name}.pem -days 90 \
         -subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:{is_authority} {signer}"
    );
    let output = Command::new("openssl").args(line.split_whitespace()).current_dir(bench.folder()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn start_etcd(bench: &Bench, port: u16, certificate: &str, trusted: &str) -> Process {
    let (client, peer) = (format!("https://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    let line = format!(
        "--data-dir etcd-{port} --listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer} \
         --initial-advertise-peer-urls {peer} --initial-cluster default={peer} --cert-file {certificate}.pem \
         --key-file {certificate}.key --client-cert-auth --trusted-ca-file {trusted}.pem"
    );
    let mut command = Command::new("etcd");
    command.args(line.split_whitespace()).current_dir(bench.folder());
    let mut process = bench.spawn("etcd.log", command);
    process.wait_until("etcd listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    process
}

#[test]
fn the_remedy_for_a_tls_fault_is_on_the_side_that_has_it() {
    let bench = bench();
    bench.make_genesis("ledger", "");
    issue(&bench, "ca", "P-256", None);
    for (name, curve, issuer) in [
        ("middle-ca", "P-256", "ca"),
        ("client", "P-256", "middle-ca"),
        ("good", "P-256", "ca"),
        ("p521", "P-521", "ca"),
        ("no-chain", "P-256", "middle-ca"),
    ] {
        issue(&bench, name, curve, Some(issuer));
    }
    let flags = |endpoint: String| {
        format!(
            "-l @ledger -i @i.json --tower-storage etcd --etcd-endpoint {endpoint} \
             --etcd-cacert-file @ca.pem --etcd-cert-file @client.pem --etcd-key-file @client.key"
        )
    };
    for (number, certificate, scheme, expected) in [
        (40, "good", "https", "has accepted it"),
        (42, "good", "http", "it speaks TLS: write https://"),
        (44, "p521", "https", "etcd's own key is P-521"),
        (46, "no-chain", "https", "etcd's --cert-file"),
    ] {
        let port = bench.port(number);
        let mut etcd = start_etcd(&bench, port, certificate, "middle-ca");
        let flags = flags(format!("{scheme}://127.0.0.1:{port}"));
        let doctor = || String::from_utf8(bench.run(&format!("doctor {flags}")).stdout).unwrap();
        etcd.wait_until(expected, || doctor().contains(expected));
        if number == 40 {
            assert!(!doctor().contains("FAIL  client certificate"));
        } else {
            bench.fails(&format!("vote-history show {flags}"), 8, &[expected]);
        }
    }
    bench.fails(&flags("https://127.0.0.1:2379/v3".into()), USAGE, &["leave the path out"]);
}
