//! Tests one node's RPC with real clients from `ci/interop`: the `solana` CLI, web3.js, @solana/kit and solana-py.

use {
    crate::{VALIDATOR, VOTER_A},
    std::{
        path::{Path, PathBuf},
        process::Command,
        time::Duration,
    },
    tandem_env::exit::Failure,
    tandem_lab::harness::{
        Cluster, ClusterSpec, Stake,
        agave::{Agave, write_memo_program},
        http_get,
        javascript::JavaScript,
        process,
    },
};

#[test]
fn the_solana_cli_needs_agave() -> Result<(), Failure> {
    run_the_cli(spec(), "alpenglow")
}

#[test]
fn the_solana_cli_under_tower_bft_needs_agave() -> Result<(), Failure> {
    run_the_cli(spec().tower_bft(), "tower-bft")
}

fn run_the_cli(spec: ClusterSpec, consensus: &str) -> Result<(), Failure> {
    let (agave, cluster) = (Agave::find()?, healthy_node(spec)?);
    let (node, memo) = (cluster.node(VOTER_A), cluster.dir.join("memo.so"));
    write_memo_program(&memo)?;
    let mut script = Command::new(interop("cli.sh"));
    script
        .arg(agave.folder)
        .args([node.url(), node.identity.to_string(), node.vote_account.to_string()])
        .arg(memo)
        .arg(consensus);
    run(script)?;
    cluster.finish()
}

#[test]
fn web3_js_and_kit_needs_nodejs() -> Result<(), Failure> {
    let cluster = healthy_node(spec())?;
    for (client, script) in [("web3", "transfer.mjs"), ("kit", "wallet.mjs")] {
        let mut script = JavaScript::install(&cluster.dir.join(client), &[interop(client)])?.command(script);
        script.arg(cluster.node(VOTER_A).url());
        run(script)?;
    }
    cluster.finish()
}

#[test]
fn solana_py() -> Result<(), Failure> {
    let cluster = healthy_node(spec())?;
    let environment = cluster.dir.join("python");
    let (mut create, mut install) = (Command::new("python3"), Command::new(environment.join("bin/pip")));
    create.args(["-m", "venv"]).arg(&environment);
    install.args(["install", "--quiet", "--disable-pip-version-check", "--no-compile", "-r"]);
    install.arg(interop("python/requirements.txt"));
    let mut wallet = Command::new(environment.join("bin/python"));
    wallet.arg(interop("python/wallet.py")).arg(cluster.node(VOTER_A).url());
    [create, install, wallet].into_iter().try_for_each(run)?;
    cluster.finish()
}

fn spec() -> ClusterSpec {
    ClusterSpec::new(VALIDATOR).voter(VOTER_A, Stake::percent(100))
}

fn healthy_node(spec: ClusterSpec) -> Result<Cluster, Failure> {
    let mut cluster = spec.start()?;
    cluster.until("the node is healthy", |cluster| {
        Ok(http_get(cluster.node(VOTER_A).rpc_address, "/health").ok().filter(|health| health == "ok"))
    })?;
    Ok(cluster)
}

fn run(command: Command) -> Result<(), Failure> {
    let output = process::run(command, Duration::from_secs(400))?;
    println!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    output.status.success().then_some(()).ok_or_else(|| Failure::failed(format!("it ended with {}", output.status)))
}

fn interop(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../ci/interop").join(path)
}
