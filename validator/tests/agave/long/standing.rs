//! Tests the warnings that a vote account will be excluded from Alpenglow voting, with one failover pair for each of
//! four causes. Both machines must warn before that epoch and suggest a fix, and Prometheus must raise the alert.

use {
    super::solana,
    crate::{AGAVE, spec},
    serde_json::{Value, json},
    std::{collections::BTreeSet, fs, path::Path, process::Command},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Cluster, NodeSpec, Process, Stake, http_get},
    tandem_status::admission::AdmissionReport,
    tandem_types::Pubkey,
};

/// Each failover pair's name, and text that its warning must contain in the reason and in the remedy.
const PAIRS: [(&str, &str, &str); 4] = [
    ("poor", "SOL, and needs", "solana transfer"),
    ("keyless", "has no BLS key", "vote-authorize-voter-checked"),
    ("same-identity", "names the same identity", "vote-update-validator"),
    ("same-key", "has the same BLS key", "vote-authorize-voter-checked"),
];
const KEYLESS: &str = PAIRS[1].0;
const EPOCH_SLOTS: u64 = 128;
/// The feature gate without which the CLI creates vote accounts that have no BLS key.
const INITIALIZE_V2: Pubkey = Pubkey::from_str_const("VoteAccount1nitia1izeV211111111111111111111");

#[test]
fn both_machines_warn_before_their_votes_stop_counting() -> Result<(), Failure> {
    let mut cluster = start()?;
    let _prometheus = start_prometheus(&cluster)?;
    for (pair, machine) in machines() {
        let standing = cluster.wait(machine.as_str(), "its standing", |it| it.standing.is_some())?.standing.unwrap();
        assert!(pair.0 == KEYLESS || standing.uncounted_from.is_none(), "{machine} complains early: {standing:?}");
    }

    // A change in an epoch's last slots costs from the next epoch on, before anybody could be told.
    let slot = cluster.node(AGAVE).finalized_slot()?;
    cluster.wait_for_finalized((slot + 1).next_multiple_of(EPOCH_SLOTS) + 2)?;
    let balance: Value =
        cluster.node(AGAVE).call("getBalance", json!([cluster.node("poor").vote_account.to_string()]))?;
    let surplus = (balance["value"].as_u64().unwrap() - 700_000_000) as f64 / 1e9;
    cli(
        &cluster,
        &format!(
            "withdraw-from-vote-account --authorized-withdrawer poor-identity.json poor-vote.json faucet.json {surplus}"
        ),
    );
    cli(&cluster, "vote-update-validator first-vote.json same-identity-identity.json first-identity.json");
    cli(&cluster, "vote-authorize-voter-checked second-vote.json second-identity.json same-key-identity.json");

    // All machines are watched at once and their first warning is kept, because an epoch is over in half a minute.
    let mut warnings: Vec<Option<AdmissionReport>> = vec![None; 2 * PAIRS.len()];
    cluster.until("every machine says why its votes will not count", |cluster| {
        for (((_, reason, _), machine), warning) in machines().zip(&mut warnings).filter(|(_, it)| it.is_none()) {
            let standing = cluster.status(machine.as_str())?.standing;
            *warning = standing.filter(|it| it.reason.as_ref().is_some_and(|message| message.contains(reason)));
        }
        Ok(warnings.iter().all(Option::is_some).then_some(()))
    })?;
    let mut last_epoch = 0;
    for (((pair, _, remedy), machine), warning) in machines().zip(warnings.into_iter().flatten()) {
        println!(
            "{machine}: epoch {}, uncounted from {:?}: {:?}",
            warning.epoch, warning.uncounted_from, warning.reason
        );
        assert!(warning.remedy.as_ref().is_some_and(|message| message.contains(remedy)), "{warning:?}");
        assert!(pair == KEYLESS || warning.uncounted_from > Some(warning.epoch), "it warns too late");
        last_epoch = last_epoch.max(warning.uncounted_from.unwrap());
    }
    cluster.until("the alert fires for every machine", |it| Ok((firing(it) == 2 * PAIRS.len()).then_some(())))?;

    // agave does not admit the first two. It does not show that it gives the other two no rank.
    cluster.wait_for_finalized(last_epoch * EPOCH_SLOTS)?;
    for (pair, ..) in &PAIRS[..2] {
        assert_ne!(cluster.vote_account_of(*pair)?["epochVoteAccount"], true, "agave counts the votes of {pair}");
    }
    cluster.finish()
}

fn start() -> Result<Cluster, Failure> {
    let stake = Stake::sol(200);
    let mut spec = spec().epoch_slots(EPOCH_SLOTS).inactive_gates(&[INITIALIZE_V2]).agave(AGAVE, Stake::sol(10_000));
    for (pair, ..) in PAIRS {
        let primary = NodeSpec::voter(pair, stake);
        let primary = if pair == KEYLESS { primary.without_stake() } else { primary };
        let standby = NodeSpec::standby(&format!("{pair}-standby"), pair).flags("--no-check-vote-account");
        spec = spec.node(primary.etcd().starts_later()).node(standby.etcd().starts_later());
    }
    let mut cluster = spec.absent("first", stake).absent("second", stake).start()?;
    cluster.wait_for_finalized(5)?;
    cli(
        &cluster,
        "create-vote-account keyless-vote.json keyless-identity.json faucet.json --allow-unsafe-authorized-withdrawer",
    );
    cli(&cluster, "create-stake-account keyless-stake.json 200");
    cli(&cluster, "delegate-stake --force keyless-stake.json keyless-vote.json");
    machines().try_for_each(|(_, machine)| cluster.start(machine.as_str()))?;
    Ok(cluster)
}

/// Returns each machine's row of `PAIRS` and its name.
fn machines() -> impl Iterator<Item = ((&'static str, &'static str, &'static str), String)> {
    PAIRS.into_iter().flat_map(|pair| [(pair, pair.0.to_owned()), (pair, format!("{}-standby", pair.0))])
}

fn cli(cluster: &Cluster, line: &str) {
    let output = solana(&cluster.keys, cluster.node(AGAVE).rpc_address, line);
    assert!(output.status.success(), "solana {line}: {}", String::from_utf8_lossy(&output.stderr));
}

fn start_prometheus(cluster: &Cluster) -> Result<Process, Failure> {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/prometheus/tandem.rules.yml");
    let targets = Vec::from_iter(cluster.nodes[1..].iter().map(|node| node.rpc_address.to_string()));
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": [rules],
        "scrape_configs": [{ "job_name": "tandem", "static_configs": [{ "targets": targets }] }],
    });
    fs::write(cluster.dir.join("prometheus.yml"), config.to_string()).unwrap();
    let mut command = Command::new("prometheus");
    command.current_dir(&cluster.dir).args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]);
    command.arg(format!("--web.listen-address=127.0.0.1:{}", cluster.spare_port(0)));
    Process::spawn("prometheus", command, &cluster.dir.join("prometheus.log"))
}

fn firing(cluster: &Cluster) -> usize {
    let page = http_get(([127, 0, 0, 1], cluster.spare_port(0)).into(), "/api/v1/alerts").unwrap_or_default();
    let page: Value = serde_json::from_str(&page).unwrap_or_default();
    let alerts = page["data"]["alerts"].as_array().into_iter().flatten();
    let firing = alerts.filter(|it| it["state"] == "firing" && it["labels"]["alertname"] == "TandemVotesDoNotCount");
    BTreeSet::from_iter(firing.map(|alert| alert["labels"]["instance"].as_str())).len()
}
