//! Tests the binary when the reader of its output stalls or closes the pipe.

use {super::*, std::os::fd::OwnedFd};

#[test]
fn a_log_reader_that_stops_reading_holds_nothing_up() {
    let bench = bench();
    // Standard error is a pipe that nobody reads, so writes block after 64 kB.
    let mut command = bench.validator("");
    command.env("RUST_LOG", "trace").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut node = Process::spawn_without_log("the validator", command).unwrap();
    node.wait_until("it confirms blocks", || confirmed(&bench) > Some(1));
    let contact = bench.json("-l @ledger contact-info");
    let gossip: SocketAddr = contact["gossip"].as_str().unwrap().parse().unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    node.wait_until("more is logged than the queue holds", || {
        // Each packet causes a log line.
        (0..2_000).for_each(|_| _ = socket.send_to(&[0xff; 40], gossip));
        counter(&bench, "log_lines_dropped") > Some(1_000)
    });
    for _ in 0..2 {
        let before = (confirmed(&bench), last_vote(&bench));
        node.wait_until("it votes and confirms", || confirmed(&bench) > before.0 && last_vote(&bench) > before.1);
    }
    node.signal(Signal::TERM);
    assert_eq!(node.ends(Duration::from_secs(15)), Some(0));
}

/// Runs the command with its output going to a closed pipe, and returns its exit status.
fn into_nothing(mut command: Command) -> Option<i32> {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let error: OwnedFd = writer.try_clone().unwrap().into();
    let out: OwnedFd = writer.into();
    command.stdin(Stdio::null()).stdout(Stdio::from(out)).stderr(Stdio::from(error));
    Process::spawn_without_log("the command", command).unwrap().ends(Duration::from_secs(60))
}

#[test]
fn a_closed_pipe_ends_no_command() {
    let bench = empty_bench();
    let genesis = "genesis -l @ledger --target-tick-duration 3125 --bootstrap-validator @i.json @v.json @s.json";
    assert_eq!(into_nothing(bench.command(genesis)), Some(0));
    assert!(bench.path("ledger/genesis.bin").exists());
    tandem_identity::write_keypair_file(&tandem_types::Keypair::new(), &bench.path("other.json")).unwrap();
    let mut node = bench.start(&format!("--rpc-port {}", bench.port(50)));
    node.wait_until("it leads", || role(&bench).as_deref() == Some("ACTIVE"));
    let code = |line: &str| into_nothing(bench.command(line));
    // `set-identity` works in both directions although its output is closed.
    for (key, now) in [("other", "STANDBY"), ("i", "ACTIVE")] {
        assert_eq!(code(&format!("-l @ledger set-identity @{key}.json")), Some(0));
        assert_eq!(role(&bench).as_deref(), Some(now), "{key}");
    }
    for line in [
        "-l @ledger monitor --once",
        // This command would otherwise print for ever.
        "-l @ledger monitor",
        "-l @ledger contact-info",
        "-l @ledger tower show -i @i.json",
        "-l @ledger tower show -i @i.json --output json",
        "-l @ledger wait-for-restart-window --min-idle-time 0 --max-delinquent-stake 90 --timeout 20 --skip-health-check",
        "-l @ledger authorized-voter add @i.json",
        "-l @ledger set-log-filter info",
        "--help",
        "--version",
    ] {
        let ended = code(line);
        assert!(ended == Some(0) || (ended == Some(6) && line.contains("wait-for")), "{line}: {ended:?}");
    }
    // A failure keeps its exit status although its message cannot be printed.
    assert_eq!(code(genesis), Some(REFUSED));
    assert_eq!(code("-l @nowhere monitor"), Some(FAILED));
    assert_eq!(code("-l @ledger exit --force"), Some(0));
}
