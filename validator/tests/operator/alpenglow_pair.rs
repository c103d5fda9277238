//! What operators ask of a running pair under Alpenglow. Every question is put, whatever came of those before, and in words that older versions know too.

use {
    super::*,
    serde_json::json,
    std::thread,
    tandem_admin::{client::AdminClient, status::NodeStatus},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{
        Genesis, Ports, Signal, active,
        cluster::{self, Cluster, PRIMARY, SECONDARY},
        process, until,
    },
};

type Question = fn(&mut Pair) -> Result<(), Failure>;

const QUESTIONS: [(&str, Question); 7] = [
    ("the admission ticket", ticket),
    ("failover recover", recover),
    ("doctor", doctor),
    ("a hold", hold),
    ("what was promised", promised),
    ("a voter that stutters", stutter),
    ("--require-tower", required),
];
const LIMIT: Duration = Duration::from_secs(60);

struct Pair {
    cluster: Cluster,
    store: Vec<String>,
}

#[test]
fn both_machines_of_a_pair_answer_for_its_votes() {
    if !etcd::is_installed("both_machines_of_a_pair_answer_for_its_ballots") {
        return;
    }
    let (folder, ports, etcd) = (tempfile::tempdir().unwrap(), Ports::take(5).unwrap(), etcd::Etcd::alone(1).unwrap());
    let plan = cluster::Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: Vec::new(),
        genesis: Genesis::Alpenglow,
        makes_snapshots: false,
    };
    let mut pair = Pair { cluster: Cluster::prepare(plan).unwrap(), store: etcd.flags() };
    pair.cluster.start_all().unwrap();
    pair.votes_on(PRIMARY, 24).unwrap();
    let ask = |(name, question): &(&str, Question)| question(&mut pair).err().map(|why| format!("{name}: {why}"));
    let wrong: Vec<String> = QUESTIONS.iter().filter_map(ask).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

impl Pair {
    /// On both machines a command prints JSON of which this holds. `+` stands for the pair's store and identity.
    fn both_say(&self, line: &str, holds: impl Fn(&Value) -> bool) -> Result<(), Failure> {
        [PRIMARY, SECONDARY].into_iter().try_for_each(|index| {
            let mut command = self.cluster.command(index);
            for word in line.split(' ') {
                match word {
                    "+" => command.args(&self.store).arg("-i").arg(self.cluster.keys.join("validator-keypair.json")),
                    word => command.arg(word),
                };
            }
            command.args(["--output", "json"]);
            let said = process::output(command, LIMIT)?;
            let is_so = serde_json::from_str(&said).is_ok_and(|said| holds(&said));
            is_so.then_some(()).ok_or_else(|| Failure::failed(format!("`{line}` says {said}")))
        })
    }

    fn votes_on(&mut self, index: usize, slots: u64) -> Result<(), Failure> {
        let tip = self.cluster.wait_for(index, "become ACTIVE", LIMIT, active)?.tip;
        self.cluster
            .wait_for(index, "voted", LIMIT, |status: &NodeStatus| status.last_vote > Some(tip + slots))
            .map(drop)
    }
}

fn ticket(pair: &mut Pair) -> Result<(), Failure> {
    [PRIMARY, SECONDARY].into_iter().try_for_each(|index| {
        let mut client = AdminClient::connect(&pair.cluster.nodes[index].ledger)?;
        let said: Value = client.call("validatorAdmissionTicketStatus", json!([]))?;
        let is_in = said["in_current_epoch_vat"] == true && said["current_epoch_vote_accounts"] == 3;
        is_in.then_some(()).ok_or_else(|| Failure::failed(said))
    })
}

fn recover(pair: &mut Pair) -> Result<(), Failure> {
    pair.both_say("failover recover", |said| said["advice"][0].as_str().is_some_and(|it| it.starts_with("nothing")))
}

fn doctor(pair: &mut Pair) -> Result<(), Failure> {
    let is_well = |found: &Value| found["subject"] == "ballots" && found["verdict"] == "ok";
    pair.both_say("doctor", |said| said["findings"].as_array().is_some_and(|findings| findings.iter().any(is_well)))
}

/// The pair runs without `--failover auto`, and the hold must show all the same.
fn hold(pair: &mut Pair) -> Result<(), Failure> {
    let has = |said: &Value, subject: &str, verdict: &str| {
        let mut findings = said["findings"].as_array().into_iter().flatten();
        findings.any(|found| {
            found["subject"].as_str().is_some_and(|it| it.starts_with(subject)) && found["verdict"] == verdict
        })
    };
    pair.both_say("failover hold on --for 1h", |said| said["held"] == true)?;
    let is_complete = |said: &Value| {
        let has_others = has(said, "address of", "ok") && has(said, "store round trip", "ok");
        has(said, "failover held", "warn") && has(said, "standby", "fail") && has_others
    };
    for index in [PRIMARY, SECONDARY] {
        until("pair check fails and names the hold", LIMIT, &mut [], || {
            let mut command = pair.cluster.command(index);
            command.args(["pair", "check", "--output", "json"]);
            let ended = process::run(command, LIMIT).map_err(|failure| failure.to_string())?;
            let said: Value = serde_json::from_slice(&ended.stdout).unwrap_or_default();
            (ended.status.code() == Some(1) && is_complete(&said)).then_some(()).ok_or_else(|| said.to_string())
        })?;
    }
    pair.both_say("failover hold off", |said| said["held"] == false)
}

fn promised(pair: &mut Pair) -> Result<(), Failure> {
    pair.both_say("tower show +", |said| said["lastVote"].as_u64() > Some(24))?;
    pair.both_say("failover status", |said| said["store"]["last_vote"].as_u64() > Some(24))
}

/// The other machine sees it in the chain: votes that came too late for the certificate, and those that are missing when the voter has ended.
fn stutter(pair: &mut Pair) -> Result<(), Failure> {
    let cluster = &pair.cluster;
    let fates = || {
        cluster
            .status(SECONDARY)
            .ok()
            .and_then(|status| status.standing)
            .map(|standing| standing.recent)
            .unwrap_or_default()
    };
    until("late votes are told", LIMIT, &mut [], || {
        for (signal, ms) in [(Signal::STOP, 150), (Signal::CONT, 250)].repeat(8) {
            cluster.signal(PRIMARY, signal);
            thread::sleep(Duration::from_millis(ms));
        }
        (fates().in_reward > 0).then_some(()).ok_or_else(|| format!("{:?}", fates()))
    })?;
    let before = fates().lost;
    cluster.signal(PRIMARY, Signal::TERM);
    until("missing votes are told", LIMIT, &mut [], || {
        (fates().lost > before + 4).then_some(()).ok_or_else(|| format!("{:?}", fates()))
    })
}

fn required(pair: &mut Pair) -> Result<(), Failure> {
    pair.cluster.signal(PRIMARY, Signal::TERM);
    pair.cluster.gone(PRIMARY, &[Status::Done], LIMIT)?;
    pair.cluster.nodes[PRIMARY].changes.insert("--require-tower", None);
    pair.cluster.start(PRIMARY)?;
    pair.votes_on(PRIMARY, 1)?;
    pair.cluster.set_identity(SECONDARY, "validator-keypair", &["--require-tower"])?;
    pair.votes_on(SECONDARY, 1)?;
    pair.cluster.gone(PRIMARY, &[Status::Fenced], LIMIT)
}
