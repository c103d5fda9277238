//! Tests snapshot bootstrap over a slow network, after a long downtime, and from a slow disk.

use {
    serde_json::{Value, json},
    std::{
        fs,
        io::{self, Read, Write},
        net::{TcpListener, TcpStream},
        path::{Path, PathBuf},
        process::Command,
        thread,
        time::Duration,
    },
    tandem_admin::{client::AdminClient, startup::StartupReport},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Cluster, ClusterSpec, NodeSpec, Stake, status},
    tandem_snapshot::find_newest,
    tandem_types::Pubkey,
};

const ARCHIVE_BYTES: u64 = 9 << 20;
/// How many slots an incremental snapshot stays available: the serving node keeps three, and makes one every 10 slots.
const INCREMENT_KEPT_SLOTS: u64 = 30;
const APPLIED: &str = "applying an incremental snapshot to the accounts that are here";

/// Prepares a node that serves snapshots and one that downloads them. An account of random bytes makes them large.
fn prepare() -> Result<Cluster, Failure> {
    let server = NodeSpec::voter("server", Stake::percent(99))
        .flags("--snapshot-interval-slots 10 --maximum-incremental-snapshots-to-retain 3");
    let joiner = NodeSpec::voter("joiner", Stake::percent(1)).flags("--no-snapshots --maximum-local-snapshot-age 10");
    let mut cluster = ClusterSpec::new(crate::VALIDATOR).node(server).node(joiner.starts_later()).prepare()?;
    let mut account = solana_account::Account::new(1 << 40, 0, &Pubkey::default());
    fs::File::open("/dev/urandom").unwrap().take(ARCHIVE_BYTES).read_to_end(&mut account.data).unwrap();
    cluster.edit_genesis(|config| drop(config.accounts.insert(Pubkey::new_from_array([7; 32]), account)))?;
    let joiner = cluster.node_mut("joiner");
    joiner.fetches = true;
    joiner
        .flags
        .extend(["accounts", "second-disk"].map(|disk| format!("--accounts={}/{disk}", joiner.ledger.display())));
    Ok(cluster)
}

/// Relays a snapshot download so slowly that `ledger` grows by `slots` slots during its first `ARCHIVE_BYTES`.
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

/// Proxies HTTP so slowly that a full snapshot download takes twice as long as an incremental snapshot is kept.
fn slow_line(ledger: PathBuf, from: u16, to: u16) {
    let listener = TcpListener::bind(("127.0.0.1", from)).expect("a port");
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
fn a_slow_download_ends_in_a_voting_node_and_later_starts_apply_increments() -> Result<(), Failure> {
    let mut cluster = prepare()?;
    let [line, dashboard] = [0, 1].map(|number| cluster.spare_port(number));
    let [chain, ledger] = ["server", "joiner"].map(|node| cluster.node(node).ledger.clone());
    cluster.node_mut("joiner").changes.insert("--dashboard-port", Some(dashboard.to_string()));
    cluster.node_mut("server").changes.insert("--public-rpc-address", Some(format!("127.0.0.1:{line}")));
    for full_interval in [20, 1_000_000] {
        cluster.stop("server")?;
        cluster.node_mut("server").changes.insert("--full-snapshot-interval-slots", Some(full_interval.to_string()));
        cluster.join("server")?;
        cluster.until("there is a full snapshot", |_| find_newest(&chain).map_err(Failure::failed))?;
    }
    slow_line(chain.clone(), line, cluster.node("server").ports.rpc);

    cluster.start("joiner")?;
    let has_forecast =
        |report: &StartupReport| report.phase == "fetching the snapshot" && report.seconds_left.is_some();
    cluster.until("the joiner shows the download", |_| Ok(StartupReport::ask(&ledger).filter(has_forecast)))?;
    let mut page = TcpStream::connect(("127.0.0.1", dashboard)).expect("the dashboard");
    page.write_all(b"GET /pair.json HTTP/1.0\r\nhost: localhost\r\n\r\n").expect("asked");
    let answer = io::read_to_string(page).expect("an answer");
    assert!(answer.contains(" 503 ") && answer.contains("fetching the snapshot, "), "{answer}");
    let progress: Value =
        AdminClient::connect(&ledger).and_then(|mut node| node.call("startProgress", json!([]))).expect("asked");
    assert_eq!(progress, "LoadingLedger");
    cluster.fails("joiner", "set-identity @server-identity.json", 1, &["still starting", "validator monitor"])?;
    let log = vote_and_stop(&mut cluster)?;
    assert!(log.contains("loading a snapshot while it is downloaded") && log.contains(APPLIED), "{log}");
    assert!(!log.contains("could not be loaded") && !log.contains("cannot be applied"), "{log}");

    // After a time away it needs no full archive, neither its own nor a new one.
    let (full, _) = find_newest(&ledger).expect("a folder").expect("an archive");
    fs::rename(&full, cluster.dir.join("full")).expect("moved");
    let left_at = cluster.node("server").tip()?;
    cluster.wait("server", "left the joiner far behind", |status| status.tip > left_at + 35)?;
    cluster.start("joiner")?;
    let log = vote_and_stop(&mut cluster)?;
    assert!(log.contains(APPLIED) && !log.contains("cannot be applied") && !full.exists(), "{log}");

    // A pipe stands for a slow disk. The increment that was the newest before the load is old after it.
    fs::remove_dir_all(ledger.join("accounts")).expect("removed");
    assert!(Command::new("mkfifo").arg(&full).status().expect("mkfifo").success());
    let archive = fs::File::open(cluster.dir.join("full")).expect("the archive");
    thread::spawn(move || copy_slowly(archive, fs::File::create(full)?, &chain, 30));
    cluster.start("joiner")?;
    let log = vote_and_stop(&mut cluster)?;
    assert!(log.split_once("the snapshot is loaded").is_some_and(|(_, later)| later.contains(APPLIED)), "{log}");

    // Without a download, the blocks of a long load come from the shreds that it has stored meanwhile.
    fs::remove_dir_all(ledger.join("accounts")).expect("removed");
    let (archive, chain) =
        (fs::File::open(cluster.dir.join("full")).expect("the archive"), cluster.node("server").ledger.clone());
    let (full, _) = find_newest(&ledger).expect("a folder").expect("an archive");
    thread::spawn(move || copy_slowly(archive, fs::File::create(full)?, &chain, 40));
    cluster.node_mut("joiner").fetches = false;
    cluster.join("joiner")?;
    let counters = cluster.status("joiner")?.counters;
    assert!(counters["shreds_from_load"] > 10 * 64 && counters["footers_already_finalized"] > 0, "{counters:?}");
    cluster.finish()
}

/// Waits for a new vote of the node `joiner`, stops it, checks its accounts, and returns its log since the start.
fn vote_and_stop(cluster: &mut Cluster) -> Result<String, Failure> {
    let tip = cluster.node("server").tip()?;
    cluster.wait("joiner", "voted", |status| status.last_vote > Some(tip))?;
    cluster.stop("joiner")?;
    cluster.text("joiner", "ledger check-accounts")?;
    Ok(cluster.node("joiner").last_run_log())
}
