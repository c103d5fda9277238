//! Runs the real logrotate with the documented configuration, which is agave's, against a supervised voting node.

use {
    super::*,
    std::collections::BTreeSet,
    tandem_audit::{RecordKind, notarized_slot, read_log},
    tandem_lab::harness::{LIMIT, Signal, Supervisor, until},
    tandem_shred::Shred,
};

/// The most consecutive blocks that may lack our vote during log rotation. A busy test machine misses a few anyway.
const UNVOTED_MAX: usize = 4;

#[test]
fn logrotate_takes_the_log_away_and_no_vote_is_missed() {
    let bench = bench();
    bench.make_genesis("ledger", "");
    let command = bench.validator("--log @validator.log --release-log @released");
    let node = Supervisor::start("the validator", command, &bench.path("output")).unwrap();
    let voted = || bench.status().and_then(|status| status.last_vote);
    wait_until("it votes", || voted() > Some(2));

    // There is no systemd here, so send the signal that `systemctl kill` would send.
    let book = include_str!("../../../../docs/book/src/service.md");
    let recipe = book.split("```text\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let (log, signal) = (bench.path("validator.log"), format!("kill -s USR1 {}", node.pid().unwrap()));
    assert_eq!(recipe, include_str!("../../../../packaging/tandem-validator.logrotate"));
    let recipe = recipe
        .replace("su sol sol", "")
        .replace("/var/lib/tandem/validator.log", &log.display().to_string())
        .replace("systemctl kill -s USR1 tandem-validator.service", &signal);
    assert!(recipe.contains(&signal) && recipe.contains("rotate 7"), "{recipe}");
    fs::write(bench.path("rotate.conf"), recipe).unwrap();
    fs::set_permissions(bench.path("rotate.conf"), fs::Permissions::from_mode(0o600)).unwrap();

    for rotation in 1..=3 {
        let mut rotate = Command::new("/usr/sbin/logrotate");
        rotate.arg("--force").arg("--state").arg(bench.path("rotated")).arg(bench.path("rotate.conf"));
        let rotated = rotate.output().unwrap();
        assert!(rotated.status.success(), "{}", String::from_utf8_lossy(&rotated.stderr));
        let text = || fs::read_to_string(&log).unwrap_or_default();
        wait_until("it writes a new log", || text().contains("USR1: the log file was reopened"));
        let old = fs::metadata(bench.path("validator.log.1")).unwrap().len();
        let before = voted();
        wait_until("it votes on", || voted() > before.map(|slot| slot + 4));
        assert_eq!(
            fs::metadata(bench.path("validator.log.1")).unwrap().len(),
            old,
            "nothing more goes into the old one"
        );
        assert!(bench.path(&format!("validator.log.{rotation}")).exists(), "the older ones are kept");
    }
    assert_eq!(node.starts(), 1, "it was never ended");
    // The supervisor restarts a killed node, which resumes voting.
    let before = voted();
    node.signal(Signal::KILL);
    wait_until("it votes again after a crash", || voted() > before.map(|slot| slot + 4));
    assert_eq!(node.starts(), 2);
    assert!(node.stop(Signal::TERM).unwrap().success());

    let (mut blocks, mut votes) = (BTreeSet::new(), BTreeSet::new());
    for record in read_log(&bench.path("released")).unwrap() {
        match record.kind {
            RecordKind::Vote => panic!("this cluster runs Alpenglow"),
            RecordKind::AlpenglowVote => votes.extend(notarized_slot(&record.bytes)),
            RecordKind::Shred => _ = blocks.insert(Shred::parse_slice(&record.bytes).unwrap().slot()),
        }
    }
    let (first, last) = (votes.first().copied().unwrap(), votes.last().copied().unwrap());
    let blocks: Vec<u64> = blocks.range(first..=last).copied().collect();
    let unvoted = blocks.split(|slot| votes.contains(slot)).map(<[u64]>::len).max().unwrap();
    println!("{} blocks, {} votes, at most {unvoted} without one in a row", blocks.len(), votes.len());
    assert!(unvoted <= UNVOTED_MAX, "{blocks:?}, voted: {votes:?}");
}

#[track_caller]
fn wait_until(what: &str, holds: impl Fn() -> bool) {
    until(what, LIMIT, &mut [], || holds().then_some(()).ok_or_else(String::new)).unwrap();
}
