//! Automatic failover under Alpenglow, with real processes and a real etcd: it fires when it should, and only then.

use {
    serde_json::{Value, json},
    std::{ops::RangeInclusive, process::Command, thread, time::Duration},
    tandem_admin::{problem::ProblemKind, status::NodeStatus},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{
        Genesis, Ports, Signal, active,
        cluster::{self, Cluster, PRIMARY, SECONDARY, VOTER_A, VOTER_B},
        etcd::{self, Etcd},
        process,
    },
};

const LIMIT: Duration = Duration::from_secs(90);

#[test]
fn automatic_failover_fires_when_it_should_and_only_then() -> Result<(), Failure> {
    if !etcd::is_installed("automatic_failover_fires_when_it_should_and_only_then") {
        return Ok(());
    }
    let (folder, ports, etcd) = (tempfile::tempdir().expect("a folder"), Ports::take(5)?, Etcd::alone(1)?);
    let mut cluster = Cluster::prepare(cluster::Plan {
        program: env!("CARGO_BIN_EXE_validator").into(),
        dir: folder.path().to_owned(),
        base_port: ports.first(),
        pair_flags: etcd.flags(),
        places: Vec::new(),
        genesis: Genesis::Alpenglow,
        makes_snapshots: false,
    })?;
    for machine in [PRIMARY, SECONDARY] {
        let changes = &mut cluster.nodes[machine].changes;
        changes.insert("--failover", Some("auto".to_owned()));
        changes.insert("--on-identity-loss", Some("standby".to_owned()));
        // A pause of etcd on a busy machine must not end the owner.
        changes.insert("--etcd-write-timeout", Some("20000".to_owned()));
    }
    cluster.start_all()?;
    an_owner_whose_votes_do_not_land_hands_over(&mut cluster)?;
    pauses_of_etcd_promote_nobody(&mut cluster, &etcd)?;
    a_hold_shows_on_both_machines(&mut cluster)?;
    an_operators_step_down_holds_the_standby_back(&mut cluster)?;
    an_owner_that_gives_up_is_replaced(&mut cluster)
}

fn an_owner_whose_votes_do_not_land_hands_over(cluster: &mut Cluster) -> Result<(), Failure> {
    wait_until_watching(cluster, SECONDARY)?;
    let Ok(firewall) = VoteFirewall::around_primary(cluster) else {
        println!("skipped: an owner whose votes do not land (it needs root and nft)");
        return Ok(());
    };
    // The hold keeps the unhealthy owner in place while its health is checked.
    run(cluster, PRIMARY, "failover hold on")?;
    cluster.wait_for(PRIMARY, "noticed its lost votes", LIMIT, |status| has(status, ProblemKind::VotesNotLanding))?;
    let health = cluster.rpc(PRIMARY).call::<Value>("getHealth", json!([]));
    assert!(health.is_err(), "{health:?}");
    run(cluster, PRIMARY, "failover hold off")?;
    wait_for_votes(cluster, SECONDARY)?;
    let primary = cluster.wait_for(PRIMARY, "stood by", LIMIT, |status| status.role == "STANDBY")?;
    assert!(has(&primary, ProblemKind::VotesNotLanding), "it must not look fit: {:?}", primary.problems);
    let history = run(cluster, SECONDARY, "failover history")?;
    assert!(history.contains("asked for the identity (automatic: the owner's votes or blocks"), "{history}");
    drop(firewall);
    Ok(())
}

fn pauses_of_etcd_promote_nobody(cluster: &mut Cluster, etcd: &Etcd) -> Result<(), Failure> {
    let (owner, standby) = roles(cluster)?;
    let before = wait_until_watching(cluster, standby)?.failover.promotions_left;
    for pause in [500, 1_000, 1_000, 1_000, 2_000, 4_000] {
        etcd.signal(0, Signal::STOP);
        thread::sleep(Duration::from_millis(pause));
        etcd.signal(0, Signal::CONT);
        wait_for_votes(cluster, owner)?;
        assert_eq!(cluster.status(standby)?.failover.promotions_left, before, "after a pause of {pause} ms");
    }
    Ok(())
}

fn a_hold_shows_on_both_machines(cluster: &mut Cluster) -> Result<(), Failure> {
    for (command, is_held) in [("failover hold on --for 1h", true), ("failover hold off", false)] {
        run(cluster, PRIMARY, command)?;
        for machine in [PRIMARY, SECONDARY] {
            cluster.wait_for(machine, command, LIMIT, |status| has(status, ProblemKind::FailoverHeld) == is_held)?;
        }
    }
    Ok(())
}

fn an_operators_step_down_holds_the_standby_back(cluster: &mut Cluster) -> Result<(), Failure> {
    let (owner, standby) = roles(cluster)?;
    let spare = cluster.keys.join("spare.json");
    tandem_identity::write_keypair_file(&tandem_types::Keypair::new(), &spare).map_err(Failure::failed)?;
    cluster.set_identity(owner, "spare", &[])?;
    let is_left_alone = |status: &NodeStatus| outlook(status).contains("an operator released it");
    let tip = cluster.wait_for(standby, "seen the operator's release", LIMIT, is_left_alone)?.tip;
    cluster.wait_for(standby, "gone on standing by", LIMIT, |status| is_left_alone(status) && status.tip > tip + 10)?;
    cluster.take_over(owner)?;
    wait_for_votes(cluster, owner)
}

fn an_owner_that_gives_up_is_replaced(cluster: &mut Cluster) -> Result<(), Failure> {
    let (owner, standby) = roles(cluster)?;
    // SIGTERM is also what a host that shuts down sends.
    cluster.signal(owner, Signal::TERM);
    cluster.gone(owner, &[Status::Done], LIMIT)?;
    wait_for_votes(cluster, standby)?;
    let history = run(cluster, standby, "failover history")?;
    for part in ["cause=failure; asked to stop by SIGTERM", "automatic: the owner gave up"] {
        assert!(history.contains(part), "{history} lacks {part}");
    }
    Ok(())
}

/// Returns the owner and the standby.
fn roles(cluster: &Cluster) -> Result<(usize, usize), Failure> {
    Ok(if active(&cluster.status(PRIMARY)?) { (PRIMARY, SECONDARY) } else { (SECONDARY, PRIMARY) })
}

/// Waits until the standby's hold-down is over.
fn wait_until_watching(cluster: &mut Cluster, standby: usize) -> Result<NodeStatus, Failure> {
    cluster.wait_for(standby, "seen the owner alive", LIMIT, |status| outlook(status).contains("the owner speaks"))
}

fn wait_for_votes(cluster: &mut Cluster, machine: usize) -> Result<(), Failure> {
    let tip = cluster.wait_for(machine, "become ACTIVE", LIMIT, active)?.tip;
    cluster.wait_for(machine, "voted", LIMIT, |status| active(status) && status.last_vote > Some(tip + 6)).map(drop)
}

fn outlook(status: &NodeStatus) -> &str {
    status.failover.outlook.as_deref().unwrap_or_default()
}

fn has(status: &NodeStatus, kind: ProblemKind) -> bool {
    status.problems.iter().any(|problem| problem.kind == kind.name())
}

fn run(cluster: &Cluster, machine: usize, line: &str) -> Result<String, Failure> {
    let mut command = cluster.command(machine);
    command.args(line.split(' '));
    process::output(command, LIMIT)
}

/// Drops the votes that this test's primary sends to this test's voters over loopback, until it is dropped itself.
struct VoteFirewall {
    table: String,
}

impl VoteFirewall {
    /// A node binds this many of its dynamic ports before the one from which it sends Alpenglow votes.
    const PORTS_BEFORE: u16 = 9;

    fn around_primary(cluster: &Cluster) -> Result<Self, Failure> {
        let range = |node: usize| cluster.nodes[node].ports.first_dynamic..=cluster.nodes[node].ports.last_dynamic;
        let text = |ports: RangeInclusive<u16>| format!("{}-{}", ports.start(), ports.end());
        // The entries expire, so that a test that is killed does not leave these ports blocked.
        let senders: Vec<String> =
            range(PRIMARY).skip(Self::PORTS_BEFORE.into()).map(|port| format!("{port} timeout 3m")).collect();
        let (senders, voter_a, voter_b) = (senders.join(", "), text(range(VOTER_A)), text(range(VOTER_B)));
        let table = format!("inet tandem_test_{}", std::process::id());
        nft(&format!(
            "add table {table}; \
             add set {table} senders {{ type inet_service; flags timeout; }}; \
             add element {table} senders {{ {senders} }}; \
             add chain {table} incoming {{ type filter hook input priority 0; }}; \
             add rule {table} incoming iifname lo udp sport @senders udp dport {{ {voter_a}, {voter_b} }} drop"
        ))?;
        Ok(Self { table })
    }
}

impl Drop for VoteFirewall {
    fn drop(&mut self) {
        if let Err(failure) = nft(&format!("delete table {}", self.table)) {
            println!("the test's firewall rule stays until it expires: {failure}");
        }
    }
}

fn nft(commands: &str) -> Result<(), Failure> {
    let mut command = Command::new("nft");
    command.arg(commands);
    process::output(command, LIMIT).map(drop)
}
