//! A node that joins over a slow line, comes back after a time away, and loads an archive from a slow disk.

use {
    serde_json::{Value, json},
    solana_account::Account,
    std::{
        fs,
        io::{self, Read, Write},
        net::{TcpListener, TcpStream},
        path::Path,
        process::Command,
        thread,
        time::Duration,
    },
    tandem_admin::{client::AdminClient, startup::StartupReport},
    tandem_genesis::Genesis,
    tandem_lab::harness::{Bench, Process, status},
    tandem_snapshot::find_newest,
    tandem_types::{Keypair, Pubkey, Signer},
};

const ARCHIVE_BYTES: u64 = 9 << 20;
/// The server keeps three incremental snapshots, one for every ten slots.
const INCREMENT_KEPT_SLOTS: u64 = 30;
const APPLIED: &str = "applying an incremental snapshot to the accounts that are here";

/// Makes a genesis with a second validator, and with an account that does not compress.
fn make_genesis(bench: &Bench) {
    bench.text(
        "genesis -l @small --target-tick-duration 3125 --faucet-pubkey @f.json --bootstrap-validator @i.json @v.json @s.json \
         --bootstrap-validator @i2.json @v2.json @s2.json --bootstrap-validator-stake-lamports 99000000000000 \
         --bootstrap-validator-stake-lamports 1000000000000",
    );
    let mut config = Genesis::load(&bench.path("small")).expect("a genesis").config;
    let mut data = Vec::new();
    fs::File::open("/dev/urandom").and_then(|noise| noise.take(ARCHIVE_BYTES).read_to_end(&mut data)).expect("noise");
    config
        .accounts
        .insert(Keypair::new().pubkey(), Account { lamports: 1 << 40, data, ..Account::new(0, 0, &Pubkey::default()) });
    let genesis = Genesis::new(config).expect("a genesis");
    for ledger in ["ledger", "joiner"].map(|name| bench.path(name)) {
        fs::create_dir_all(&ledger).expect("a folder");
        genesis.write(&ledger).expect("written");
    }
}

/// Copies the first `ARCHIVE_BYTES` so slowly that the chain in `ledger` grows by `slots` meanwhile.
fn copy_slowly(mut from: impl Read, mut to: impl Write, ledger: &Path, slots: u64) -> io::Result<u64> {
    let tip = || status(ledger).map_or(0, |status| status.tip);
    let (first, pieces) = (tip(), slots / 2);
    for piece in 1..=pieces {
        if io::copy(&mut from.by_ref().take(ARCHIVE_BYTES / pieces), &mut to)? < ARCHIVE_BYTES / pieces {
            break;
        }
        while ledger.exists() && tip() < first + 2 * piece {
            thread::sleep(Duration::from_millis(50));
        }
    }
    io::copy(&mut from, &mut to)
}

/// Forwards HTTP, so that a full archive takes twice as long as an incremental one is kept.
fn slow_line(bench: &Bench, from: u16, to: u16) {
    let (listener, ledger) = (TcpListener::bind(("127.0.0.1", from)).expect("a port"), bench.path("ledger"));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(("127.0.0.1", to)) else { continue };
            let ledger = ledger.clone();
            thread::spawn(move || {
                thread::scope(|scope| {
                    scope.spawn(|| io::copy(&mut &client, &mut &server));
                    copy_slowly(&server, &client, &ledger, 2 * INCREMENT_KEPT_SLOTS)
                })
            });
        }
    });
}

#[test]
fn a_slow_download_ends_in_a_voting_node_and_later_starts_apply_increments() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    make_genesis(&bench);
    let [gossip, rpc, line, dashboard] = [31, 32, 35, 36].map(|number| bench.port(number));
    let serve = |full_interval: u64| {
        bench.start(&format!(
            "--gossip-port {gossip} --allow-private-addr --rpc-port {rpc} --public-rpc-address 127.0.0.1:{line} \
             --snapshot-interval-slots 10 --maximum-incremental-snapshots-to-retain 3 \
             --full-snapshot-interval-slots {full_interval}"
        ))
    };
    let mut server = serve(20);
    server.wait_until("it has a full snapshot", || server_has_full(&bench));
    stop(&mut server);
    let mut server = serve(1_000_000);
    server.wait_until("it runs again", || bench.status().is_some());
    slow_line(&bench, line, rpc);

    let (ledger, tip) = (bench.path("joiner"), || bench.status().map_or(0, |status| status.tip));
    let join = || {
        let flags = format!(
            "-l @joiner -i @i2.json --vote-account @v2.json --entrypoint 127.0.0.1:{gossip} --allow-private-addr \
             --bind-address 127.0.0.1 --dynamic-port-range {}-{} --dashboard-port {dashboard} --no-snapshots \
             --maximum-local-snapshot-age 10 --accounts @joiner/accounts --accounts @joiner/second-disk",
            bench.port(50),
            bench.port(80)
        );
        bench.spawn("joiner.log", bench.command(&flags))
    };
    let votes = |joiner: &mut Process| {
        let since = tip();
        joiner.wait_until("it votes", || status(&ledger).is_ok_and(|status| status.last_vote > Some(since)));
        stop(joiner);
        bench.text("-l @joiner ledger check-accounts");
        joiner.log()
    };

    let mut joiner = join();
    let has_forecast = |report: StartupReport| report.phase == "fetching the snapshot" && report.seconds_left.is_some();
    joiner.wait_until("it shows the download", || StartupReport::ask(&ledger).is_some_and(has_forecast));
    let mut page = TcpStream::connect(("127.0.0.1", dashboard)).expect("the dashboard");
    page.write_all(b"GET /pair.json HTTP/1.0\r\nhost: localhost\r\n\r\n").expect("asked");
    let answer = io::read_to_string(page).expect("an answer");
    assert!(answer.contains(" 503 ") && answer.contains("fetching the snapshot, "), "{answer}");
    let progress: Value =
        AdminClient::connect(&ledger).and_then(|mut node| node.call("startProgress", json!([]))).expect("asked");
    assert_eq!(progress, "LoadingLedger");
    bench.fails("-l @joiner set-identity @i.json", 1, &["still starting", "validator monitor"]);
    let log = votes(&mut joiner);
    assert!(log.contains("loading a snapshot while it is downloaded") && log.contains(APPLIED), "{log}");
    assert!(!log.contains("could not be loaded") && !log.contains("cannot be applied"), "{log}");

    // After a time away it needs no full archive, neither its own nor a new one.
    let (full, _) = find_newest(&ledger).expect("a folder").expect("an archive");
    fs::rename(&full, bench.path("full")).expect("moved");
    let left_at = tip();
    server.wait_until("the joiner is far behind", || tip() > left_at + 35);
    let log = votes(&mut join());
    assert!(log.contains(APPLIED) && !log.contains("cannot be applied") && !full.exists(), "{log}");

    // A pipe stands for a slow disk. The increment that was the newest before the load is old after it.
    fs::remove_dir_all(ledger.join("accounts")).expect("removed");
    assert!(Command::new("mkfifo").arg(&full).status().expect("mkfifo").success());
    let (archive, chain) = (fs::File::open(bench.path("full")).expect("the archive"), bench.path("ledger"));
    thread::spawn(move || copy_slowly(archive, fs::File::create(full)?, &chain, 30));
    let log = votes(&mut join());
    assert!(log.split_once("the snapshot is loaded").is_some_and(|(_, later)| later.contains(APPLIED)), "{log}");
}

fn server_has_full(bench: &Bench) -> bool {
    let has_written = |status: tandem_admin::status::NodeStatus| status.counters.contains_key("snapshots_written");
    bench.status().is_some_and(has_written) && matches!(find_newest(&bench.path("ledger")), Ok(Some(_)))
}

fn stop(node: &mut Process) {
    node.ask_to_end();
    assert_eq!(node.ends(Duration::from_secs(60)), Some(0), "{}", node.log_tail(20));
}
