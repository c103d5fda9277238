//! What bad input gets, from outside: one line on standard error that names the file or address, the reason and the remedy, the
//! exit status that says which kind it is, and all of it within seconds. A node that runs goes on whatever is thrown at it.

mod alone;
mod alpenglow;
mod damage;
mod far_vote;
mod files;
mod full_disk;
mod hostile;
mod late_account;
mod log_reader;
mod released;
mod signals;
mod snapshots;
mod start;
mod torn;
mod towers;

use {
    std::{
        fs,
        net::{SocketAddr, TcpListener, UdpSocket},
        path::Path,
        process::{Command, Output, Stdio},
        thread,
        time::{Duration, Instant},
    },
    tandem_lab::harness::{Bench, Process, Signal, process},
};

const FAILED: i32 = 1;
const USAGE: i32 = 2;
const REFUSED: i32 = 5;
const CANNOT_FOLLOW: i32 = 11;
const STORE_LOST: i32 = 8;

/// Everything a start can be refused for is known by then, an etcd that never answers included.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);
/// How long a node may take to end in order.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

fn empty_bench() -> Bench {
    Bench::new(env!("CARGO_BIN_EXE_validator"))
}

fn bench() -> Bench {
    let bench = empty_bench();
    bench.make_genesis("ledger", "");
    bench
}

fn tower_bft_bench() -> Bench {
    let bench = empty_bench();
    bench.make_genesis("ledger", "--tower-bft");
    bench
}

/// The start ends by itself with this status, soon, and says all of `parts` in its only line.
#[track_caller]
fn refuses(bench: &Bench, more: &str, status: i32, parts: &[&str]) -> String {
    let command = bench.validator(more);
    let shown = format!("{command:?}");
    let started = Instant::now();
    let output = ends(command);
    let took = started.elapsed();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(status), "{shown}: {error}");
    assert!(took < REFUSED_WITHIN, "{took:?}: {error}");
    assert_eq!(error.lines().count(), 1, "one line: {error}");
    assert!(error.starts_with("error: "), "{error}");
    for part in parts {
        assert!(error.contains(part), "{error:?} lacks {part:?}");
    }
    assert!(output.stdout.is_empty());
    println!("{status} after {took:?}: {}", error.trim_end());
    error
}

/// Waits for the end, but not for ever: a start that is not refused would run on.
#[track_caller]
fn ends(command: Command) -> Output {
    process::run(command, 3 * REFUSED_WITHIN).unwrap()
}

/// The newest slot that the node says is confirmed.
fn confirmed(bench: &Bench) -> Option<u64> {
    bench.status().map(|status| status.confirmed)
}

fn role(bench: &Bench) -> Option<String> {
    bench.status().map(|status| status.role)
}

fn last_vote(bench: &Bench) -> Option<u64> {
    bench.status().and_then(|status| status.last_vote)
}

fn counter(bench: &Bench, name: &str) -> Option<u64> {
    bench.status().and_then(|status| status.counters.get(name).copied())
}

fn name(path: &Path) -> String {
    path.display().to_string()
}
