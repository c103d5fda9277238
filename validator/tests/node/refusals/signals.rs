//! Tests how the node handles signals from scripts, terminals and init systems.

use super::*;

const OWNER_RELEASED: &str = "released";

/// Sends any signal to the node, including real-time signals.
fn signal(node: &Process, signal: libc::c_int) {
    let pid = i32::try_from(node.pid()).unwrap();
    // SAFETY: kill has no memory effects; the process is our child and not reaped yet.
    assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
}

/// Returns whether the vote store shows the identity as released.
fn is_released(bench: &Bench) -> bool {
    let shown = bench.json("-l @ledger tower show -i @i.json");
    shown["owner"][OWNER_RELEASED].as_bool().unwrap_or_else(|| panic!("{shown}"))
}

#[test]
fn usr1_and_hup_reopen_the_log_and_the_rest_is_nothing_to_a_node() {
    let bench = bench();
    let mut node = bench.start("--log @node.log");
    node.wait_until("it confirms blocks", || confirmed(&bench) > Some(1));
    // Like logrotate, rename the log and then send the signal.
    for (number, (name, rotate)) in [("USR1", libc::SIGUSR1), ("HUP", libc::SIGHUP)].into_iter().enumerate() {
        let old = bench.path(&format!("node.log.{number}"));
        fs::rename(bench.path("node.log"), &old).unwrap();
        signal(&node, rotate);
        let log = || fs::read_to_string(bench.path("node.log")).unwrap_or_default();
        node.wait_until("it writes a new log", || log().contains(name));
        let size = fs::metadata(&old).unwrap().len();
        let before = confirmed(&bench);
        node.wait_until("it confirms more blocks", || confirmed(&bench) > before);
        assert_eq!(fs::metadata(&old).unwrap().len(), size, "nothing more goes into the old one");
    }
    let others = [
        libc::SIGUSR2,
        libc::SIGALRM,
        libc::SIGVTALRM,
        libc::SIGPROF,
        libc::SIGIO,
        libc::SIGSTKFLT,
        libc::SIGXFSZ,
        libc::SIGPIPE,
        libc::SIGRTMIN(),
        libc::SIGRTMAX(),
    ];
    for other in others {
        signal(&node, other);
        thread::sleep(Duration::from_millis(50));
        node.still_runs();
    }
    let before = confirmed(&bench);
    node.wait_until("it confirms more blocks", || confirmed(&bench) > before);
}

#[test]
fn signals_that_end_the_node_release_the_identity_first() {
    let bench = bench();
    for ending in [libc::SIGQUIT, libc::SIGTERM, libc::SIGINT, libc::SIGXCPU, libc::SIGPWR] {
        let before = confirmed(&bench);
        let mut node = bench.start("");
        node.wait_until("it votes", || {
            confirmed(&bench) > before.or(Some(1)) && role(&bench).as_deref() == Some("ACTIVE")
        });
        signal(&node, ending);
        assert_eq!(node.ends(ENDS_WITHIN), Some(0), "signal {ending}");
        assert!(is_released(&bench), "signal {ending}");
    }
}

#[test]
fn a_node_that_has_just_begun_ends_in_order() {
    ends_in_order_and_begins_again(&bench());
}

#[test]
fn under_tower_bft_too() {
    ends_in_order_and_begins_again(&tower_bft_bench());
}

/// Signals a node to stop at many points of its startup. Each exit must be clean, and the node must start again.
#[track_caller]
fn ends_in_order_and_begins_again(bench: &Bench) {
    for ms in [0, 3, 10, 30, 60, 100, 150, 200, 300, 400, 500, 700] {
        for sent in [libc::SIGTERM, libc::SIGQUIT] {
            let mut node = bench.start("");
            let pid = node.pid();
            node.wait_until("main begins", || is_held(pid, libc::SIGTERM));
            thread::sleep(Duration::from_millis(ms));
            signal(&node, sent);
            assert_eq!(node.ends(ENDS_WITHIN), Some(0), "signal {sent} after {ms} ms");
        }
    }
    // SIGUSR1 and SIGHUP must not kill a node that has only just started.
    let mut node = bench.start("");
    let pid = node.pid();
    node.wait_until("main begins", || is_held(pid, libc::SIGTERM));
    for other in [libc::SIGUSR1, libc::SIGHUP] {
        signal(&node, other);
    }
    node.wait_until("it confirms blocks", || confirmed(bench) > Some(1));
}

/// Returns whether the process has blocked `signal`, which shows that the validator has entered `main`.
fn is_held(pid: u32, signal: libc::c_int) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigBlk:")).unwrap_or("0");
    u64::from_str_radix(mask.trim(), 16).unwrap() & 1 << (signal - 1) != 0
}
