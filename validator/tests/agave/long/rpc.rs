//! agave and Tandem follow the same cluster, and get the same JSON-RPC and WebSocket requests (`ci/interop/rpc`).
//! With `RPC_DIFFERENCES=FILE`, every difference is written to that file in full.

use {
    super::web3_scripts,
    crate::{AGAVE, TANDEM, interop, spec},
    serde_json::Value,
    std::{fs, time::Duration},
    tandem_env::exit::Failure,
    tandem_lab::harness::{NodeSpec, Stake, process},
};

const ORACLE: &str = "oracle";
const EVERYTHING: &str = "--enable-extended-tx-metadata-storage --rpc-pubsub-enable-block-subscription \
    --rpc-pubsub-enable-vote-subscription";

/// Compares our RPC responses with agave's. It uses Tower BFT, where commitments differ and votes are transactions.
#[test]
fn json_rpc_and_websocket_answer_as_agave_does_needs_nodejs() -> Result<(), Failure> {
    let reference = include_str!("../../../../docs/reference/rpc.md");
    let explained: Vec<Value> = serde_json::from_slice(&fs::read(interop("rpc/explained.json")).unwrap()).unwrap();
    for why in explained.iter().map(|difference| difference["why"].as_str().unwrap()) {
        assert!(reference.contains(why), "docs/reference/rpc.md does not say: {why}");
    }

    let spec = spec().tower_bft().slow_slots().epoch_slots(64).agave(AGAVE, Stake::percent(100));
    let spec = spec.node(NodeSpec::follower(ORACLE).agave().flags(EVERYTHING));
    let mut cluster = spec.node(NodeSpec::follower(TANDEM).flags(EVERYTHING).flags("--full-rpc-api")).start()?;
    let mut compare = web3_scripts(&cluster)?.command("compare.mjs");
    // The script kills the leader, so that both followers stand still at the same block.
    let leader = cluster.node_mut(AGAVE).process.take().unwrap();
    compare.args([ORACLE, TANDEM, AGAVE].map(|node| cluster.node(node).url()));
    compare.arg(leader.pid().to_string()).arg(&cluster.keys);
    let output = process::run(compare, Duration::from_secs(900))?;
    println!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    cluster.finish()
}
