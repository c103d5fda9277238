//! Switches one identity between two machines with file stores, by the script that operators use with agave.

use {
    serde_json::{Value, json},
    std::{fs, path::PathBuf, process::Command, time::Duration},
    tandem_admin::{client::AdminClient, status::NodeStatus},
    tandem_bls::{Vote, VoteHistory, history_file_name},
    tandem_identity::{read_keypair_file, signed_history, write_keypair_file},
    tandem_lab::harness::{Bench, Process, Signal, etcd::Etcd, process, status},
    tandem_types::{BlockId, Hash, Keypair, Signer, Slot},
    tandem_wire::tower_file,
};

const FAILED: i32 = 1;
const REFUSED: i32 = 5;
const PATIENCE: Duration = Duration::from_secs(180);

/// A voter with nine tenths of the stake, and the machines `a` and `b` for the identity `@i.json`.
struct Machines {
    voter: Process,
    bench: Bench,
    identity: Keypair,
    file_name: String,
}

impl Machines {
    fn new(consensus: &str) -> Self {
        let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
        let stakes =
            "--bootstrap-validator-stake-lamports 1000000000000 --bootstrap-validator-stake-lamports 9000000000000";
        let voter = "--bootstrap-validator @voter.json @voter-vote.json @voter-stake.json";
        bench.make_genesis("voter", &format!("{consensus} {voter} {stakes}"));
        for machine in ["a", "b"] {
            fs::create_dir(bench.path(machine)).unwrap();
            fs::copy(bench.path("voter/genesis.bin"), bench.path(machine).join("genesis.bin")).unwrap();
            write_keypair_file(&Keypair::new(), &bench.path(&format!("{machine}.json"))).unwrap();
        }
        let flags = format!("-l @voter -i @voter.json --vote-account @voter-vote.json --gossip-port {}", bench.port(0));
        let voter = bench.spawn("voter.log", bench.validator(&format!("{flags} --rpc-port {}", bench.port(96))));
        let identity = read_keypair_file(&bench.path("i.json")).unwrap();
        let name = if consensus == "--alpenglow" { history_file_name } else { tower_file::file_name };
        Self { voter, bench, file_name: name(&identity.pubkey()), identity }
    }

    /// Starts a machine under the keypair `@<key>.json`.
    fn start(&self, machine: &str, key: &str, more: &str) -> Process {
        let port = |offset: u16| self.bench.port(if machine == "a" { 32 } else { 64 } + offset);
        let flags = format!(
            "-l @{machine} -i @{key}.json --authorized-voter @i.json --entrypoint 127.0.0.1:{} --gossip-port {} \
             --dynamic-port-range {}-{} --no-snapshot-fetch --release-log @{machine}.sent {more}",
            self.bench.port(0),
            port(0),
            port(1),
            port(30)
        );
        self.bench.spawn(&format!("{machine}.log"), self.bench.validator(&flags))
    }

    fn catch_up(&self, machine: &str, node: &mut Process) {
        node.wait_until("it has caught up", || self.status(machine).is_some_and(|status| status.caught_up));
    }

    /// Runs `set-identity` with the staked key, again if a busy machine has just fallen behind.
    fn claim(&self, machine: &str, flags: &str, node: &mut Process) -> (Option<i32>, String) {
        loop {
            self.catch_up(machine, node);
            let output = self.bench.run(&format!("set-identity -l @{machine} {flags} @i.json"));
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            if !error.contains("has not caught up") {
                return (output.status.code(), error);
            }
        }
    }

    #[track_caller]
    fn is_refused(&self, machine: &str, node: &mut Process, parts: &[&str]) {
        let (status, error) = self.claim(machine, "", node);
        assert!(status == Some(REFUSED) && parts.iter().all(|part| error.contains(part)), "{parts:?}: {error}");
    }

    fn status(&self, machine: &str) -> Option<NodeStatus> {
        status(&self.bench.path(machine)).ok()
    }

    fn file(&self, machine: &str) -> PathBuf {
        self.bench.path(machine).join(&self.file_name)
    }

    fn history(&self, machine: &str) -> VoteHistory {
        VoteHistory::read(&fs::read(self.file(machine)).unwrap(), &self.identity.pubkey()).unwrap()
    }

    fn stored(&self, machine: &str) -> Value {
        self.bench.json(&format!("vote-history show -l @{machine} -i @i.json"))
    }

    /// Waits until the machine has voted for so many more slots that the chain shows some of those votes.
    fn votes(&self, machine: &str, node: &mut Process) {
        node.wait_until("it is active", || self.status(machine).is_some_and(|status| status.role == "ACTIVE"));
        let mut goal = None;
        node.wait_until("it votes", || {
            self.status(machine).is_some_and(|status| status.last_vote > Some(*goal.get_or_insert(status.tip + 16)))
        });
        assert!(!self.file(machine).exists(), "a machine that votes has no file");
    }

    fn step_down(&self, machine: &str) {
        let report = self.bench.json(&format!("set-identity -l @{machine} @{machine}.json"));
        assert_eq!(report["vote_file"], self.file(machine).to_str().unwrap(), "{report}");
    }

    fn take_over(&self, machine: &str, node: &mut Process) {
        let (status, error) = self.claim(machine, "--require-tower", node);
        assert_eq!(status, Some(0), "{error}");
        self.votes(machine, node);
    }

    fn switch(&self, from: &str, to: &str, node: &mut Process) {
        self.step_down(from);
        fs::copy(self.file(from), self.file(to)).unwrap();
        self.take_over(to, node);
    }

    fn audit(mut self) {
        self.voter.still_runs();
        self.bench.text("audit --identity @i.json @a.sent @b.sent");
    }
}

fn switch_back_and_forth(consensus: &str) {
    let machines = Machines::new(consensus);
    let (mut a, mut b) = (machines.start("a", "i", ""), machines.start("b", "b", ""));
    machines.votes("a", &mut a);
    machines.catch_up("b", &mut b);
    assert_eq!(machines.status("b").unwrap().quarantine, None, "a spare without the history is not at fault");

    // A copy that was made before the last vote is refused, also once it is in the store. A second copy cures that.
    machines.bench.text("vote-history export -l @a -i @i.json @b/");
    machines.votes("a", &mut a);
    machines.is_refused("b", &mut b, &["older than the chain", "copy its file again"]);
    machines.bench.text(&format!("vote-history import -l @b {}", machines.file("b").display()));
    machines.is_refused("b", &mut b, &["older than the chain", "copy its vote history or tower file"]);
    machines.switch("a", "b", &mut b);
    a.wait_until("the outdated file is gone", || !machines.file("a").exists());
    let doctor = format!("doctor -l @a --url http://127.0.0.1:{}", machines.bench.port(96));
    a.wait_until("doctor sees the other machine's votes on the chain", || {
        String::from_utf8_lossy(&machines.bench.run(&doctor).stdout).contains("comes with the switch")
    });
    machines.switch("b", "a", &mut a);

    // The import goes through the running spare, and an export may replace the file of the step-down.
    machines.step_down("a");
    machines.bench.text("vote-history export -l @a -i @i.json @a/");
    let import = format!("vote-history import -l @b {}", machines.file("a").display());
    assert!(machines.bench.text(&import).contains("Imported"));
    assert!(machines.bench.text(&import).contains("nothing was written"));
    machines.take_over("b", &mut b);

    // A machine that dies leaves no file. Once it is back as a spare, the script's first line writes one.
    b.kill();
    assert!(!machines.file("b").exists());
    let mut b = machines.start("b", "b", "");
    machines.catch_up("b", &mut b);
    machines.switch("b", "a", &mut a);
    assert!(!a.log().contains("QUARANTINE") && !b.log().contains("QUARANTINE"), "{}{}", a.log(), b.log());
    b.still_runs();
    machines.audit();
}

#[test]
fn the_script_switches_in_both_directions() {
    switch_back_and_forth("--alpenglow");
}

#[test]
fn the_script_switches_in_both_directions_under_tower_bft() {
    switch_back_and_forth("--tower-bft");
}

#[test]
fn bad_files_are_refused_and_a_failed_write_says_not_to_switch() {
    let machines = Machines::new("--alpenglow");
    let Machines { bench, identity, .. } = &machines;
    let (mut a, mut b) = (machines.start("a", "i", ""), machines.start("b", "b", ""));
    machines.votes("a", &mut a);
    bench.text("vote-history export -l @a -i @i.json @a/");
    let outdated = fs::read(machines.file("a")).unwrap();
    a.wait_until("a file that appears while it votes is removed", || !machines.file("a").exists());
    machines.votes("a", &mut a);

    // Root may write everywhere, but cannot replace a folder by a file.
    fs::create_dir(machines.file("a")).unwrap();
    for _attempt in 0..2 {
        bench.fails("set-identity -l @a @a.json", FAILED, &["stopped voting", "cannot be written", "do not switch"]);
    }
    assert_eq!(machines.status("a").unwrap().role, "STANDBY");
    fs::remove_dir(machines.file("a")).unwrap();
    machines.step_down("a");
    let (good, history) = (fs::read(machines.file("a")).unwrap(), machines.history("a"));
    assert_eq!(json!(history.newest()), machines.stored("a")["lastVote"]);

    let stranger = Keypair::new();
    let notarizing = |slots: Vec<Slot>| {
        let block = BlockId(Hash::new_from_array([7; 32]));
        let votes = slots.iter().map(|&slot| (slot, vec![Vote::Notarize { slot, block }])).collect();
        signed_history(identity, &VoteHistory { node: identity.pubkey(), root: slots[0], votes })
    };
    machines.catch_up("b", &mut b);
    let tip = machines.status("b").unwrap().tip;
    let bad_files = [
        (Vec::new(), "cut off"),
        (good[..good.len() - 9].to_vec(), "cut off"),
        ([&good[..good.len() - 1], &[0xff]].concat(), "signature"),
        (signed_history(&stranger, &VoteHistory { node: stranger.pubkey(), ..history.clone() }), "signature"),
        (notarizing(vec![tip + 100_000]), "another chain"),
        (notarizing((tip - 16..tip + 8).collect()), "another chain"),
        (outdated, "older than the chain"),
    ];
    let empty = machines.stored("b");
    machines.is_refused("b", &mut b, &["no record", "copy vote_history-"]);
    for (bytes, cause) in bad_files {
        fs::write(machines.file("b"), &bytes).unwrap();
        machines.is_refused("b", &mut b, &[&machines.file_name, cause]);
        assert_eq!((machines.stored("b"), fs::read(machines.file("b")).unwrap()), (empty.clone(), bytes));
    }

    // The machine that has these votes refuses a file that contradicts them.
    let skip = |(slot, _): (&Slot, _)| (*slot, vec![Vote::Skip { slot: *slot }, Vote::Finalize { slot: *slot }]);
    let contradicting = VoteHistory { votes: history.votes.iter().map(skip).collect(), ..history.clone() };
    fs::write(machines.file("a"), signed_history(identity, &contradicting)).unwrap();
    machines.is_refused("a", &mut a, &["contradicts the vote store"]);
    bench.fails("vote-history export -l @a -i @i.json @a/", REFUSED, &["is there already"]);

    // Without any file, agave's flag lets the spare wait out the unknown votes.
    fs::remove_file(machines.file("b")).unwrap();
    let (status, error) = machines.claim("b", "--do-not-require-vote-history", &mut b);
    assert_eq!(status, Some(0), "{error}");
    machines.votes("b", &mut b);
    machines.audit();
}

#[test]
fn a_cleaned_ledger_folder_goes_on_from_the_file_of_an_orderly_stop() {
    let machines = Machines::new("--alpenglow");
    let clean = |keeps_file: bool| {
        let file = fs::read(machines.file("a")).unwrap();
        fs::remove_dir_all(machines.bench.path("a")).unwrap();
        fs::create_dir(machines.bench.path("a")).unwrap();
        fs::copy(machines.bench.path("b/genesis.bin"), machines.bench.path("a/genesis.bin")).unwrap();
        if keeps_file {
            fs::write(machines.file("a"), file).unwrap();
        }
    };
    let mut a = machines.start("a", "i", "");
    machines.votes("a", &mut a);
    a.signal(Signal::TERM);
    assert_eq!(a.ends(PATIENCE), Some(0));
    assert_eq!(json!(machines.history("a").newest()), machines.stored("a")["lastVote"]);

    clean(true);
    let mut a = machines.start("a", "i", "--require-tower");
    machines.votes("a", &mut a);
    machines.bench.text("exit -f --wait-for-exit -l @a");

    clean(false);
    let mut a = machines.start("a", "i", "--do-not-require-vote-history");
    a.wait_until("it waits out unknown votes", || {
        machines.status("a").is_some_and(|status| status.role == "RECOVERED")
    });
    machines.bench.text("audit --identity @i.json @a.sent");
}

#[test]
fn a_pair_removes_the_file_at_a_later_term_and_only_warns_of_bad_ones() {
    let (etcd, mut machines) = (Etcd::alone(1).unwrap(), Machines::new("--alpenglow"));
    machines.bench.store = etcd.flags();
    let (mut a, mut b) = (machines.start("a", "i", "+"), machines.start("b", "b", "+"));
    machines.votes("a", &mut a);
    machines.step_down("a");
    fs::write(machines.file("b"), b"damaged").unwrap();
    machines.take_over("b", &mut b);
    assert!(b.log().contains("is ignored: it is no vote history"), "{}", b.log());
    a.wait_until("the outdated file is gone", || !machines.file("a").exists());

    fs::create_dir(machines.file("b")).unwrap();
    let report = machines.bench.json("set-identity -l @b @b.json");
    assert!(report["warning"].as_str().unwrap().contains("cannot be written"), "{report}");
    machines.take_over("a", &mut a);
    machines.bench.text("exit -f --wait-for-exit -l @a");
    assert!(!machines.file("a").exists(), "a machine that has exited could not remove the file");

    // Leaving etcd needs no flag for the import.
    machines.bench.text("promises export -l @a + -i @i.json @out/");
    let import = machines.bench.run("promises import -l @a -i @i.json --vote-account @v.json @out");
    assert!(import.status.success() && String::from_utf8_lossy(&import.stderr).contains("warning"), "{import:?}");
    drop(b);
    let mut a = machines.start("a", "i", "--leave-etcd --require-tower");
    machines.votes("a", &mut a);
    machines.audit();
}

/// Starts a validator that has all the stake, and so leads every slot.
fn sole_leader() -> (Process, Bench) {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    bench.make_genesis("ledger", "");
    write_keypair_file(&Keypair::new(), &bench.path("unstaked.json")).unwrap();
    let mut node = bench.start(&format!("--rpc-port {} --snapshot-interval-slots 10000", bench.port(40)));
    node.wait_until("it votes", || bench.status().is_some_and(|status| status.last_vote > Some(8)));
    (node, bench)
}

#[test]
fn stepping_down_does_not_return_inside_a_leader_window() {
    let (mut node, bench) = sole_leader();
    let mut client = AdminClient::connect(&bench.path("ledger")).unwrap();
    assert_eq!(client.call::<Value>("isGeneratingSnapshots", json!([])).unwrap(), true);
    assert_eq!(client.call::<Value>("validatorAdmissionTicketStatus", json!([])).unwrap()["voting_enabled"], true);
    bench.text("manage-block-production -l @ledger --block-production-pacing-fill-time-millis 100");

    node.wait_until("a window has begun", || bench.status().is_some_and(|status| status.tip % 4 == 0));
    let report = bench.json("set-identity -l @ledger @unstaked.json");
    // A busy machine may miss the end of the window. The command then waits for the time of two windows.
    let is_complete = bench.status().unwrap().tip % 4 == 3;
    assert!(is_complete || report["ms"].as_f64() >= Some(1_600.0), "{report}\n{}", node.log());
}

#[test]
fn needs_agave_its_command_line_drives_the_node() {
    let (mut node, bench) = sole_leader();
    let agave = |line: &str| {
        let peer = PathBuf::from(std::env::var_os("TANDEM_PEER").expect("TANDEM_PEER names a build of agave"));
        let mut command = Command::new(peer.join("bin/agave-validator"));
        command.current_dir(bench.folder()).args(["--ledger", "ledger"]).args(line.split(' '));
        process::output(command, PATIENCE).unwrap_or_else(|failure| panic!("{line}: {failure}"));
    };
    agave("manage-block-production --block-production-pacing-fill-time-millis 100");
    agave("manage-block-production --block-production-pacing-fill-time-millis disabled");
    assert!(node.log().contains("changed by the admin method manageBlockProduction"), "{}", node.log());

    let file =
        bench.path("ledger").join(history_file_name(&read_keypair_file(&bench.path("i.json")).unwrap().pubkey()));
    agave("set-identity unstaked.json");
    assert!(file.is_file());
    node.wait_until("it may claim", || bench.status().is_some_and(|status| status.caught_up));
    agave("set-identity --require-tower i.json");
    assert!(!file.exists() && bench.status().unwrap().role == "ACTIVE");
}
