//! `validator shadow` against a real agave 4.4.0 node under Alpenglow. It needs a quiet machine, so it runs by hand.
//!
//! `TANDEM_SHADOW_PEER` names the folder with the agave binaries that `shared/peer/setup.sh` prints.
//! `TANDEM_SHADOW_SLOTS` is the number of slots to compare, 1,000 by default.

use {
    super::cluster::{Cluster, Fault, GOSSIP_PORT, PATIENCE, RPC_PORT},
    std::{env, path::Path, process::Command},
    tandem_lab::harness::{Bench, Process, process},
};

#[test]
fn agave_is_followed_without_a_difference_and_a_planted_one_is_reported() {
    let Some(peer) = env::var_os("TANDEM_SHADOW_PEER") else {
        println!("skipped: set TANDEM_SHADOW_PEER to the folder of the agave binaries to shadow a real agave node");
        return;
    };
    let slots = env::var("TANDEM_SHADOW_SLOTS").map_or(1_000, |slots| slots.parse().expect("a number of slots"));
    let bench = super::bench();
    let node = start_agave(&bench, Path::new(&peer));
    let mut cluster = Cluster::with_snapshot(bench, node, "agave/genesis-ledger", "agave/keys/faucet.json");
    assert_eq!(cluster.follow("long", slots)["consensus"], "alpenglow");

    // The check of the planted difference needs a snapshot that is less than 512 slots old.
    cluster.follow("planted", 1);
    cluster.find_planted_difference("planted", Fault::FeeRates);
}

fn start_agave(bench: &Bench, peer: &Path) -> Process {
    let binaries = peer.join("bin-4.4.0");
    let mut genesis = Command::new(peer.join("peer-genesis.sh"));
    genesis.arg(bench.path("agave")).args(["1", SLOTS_PER_EPOCH]).env("PEER_BIN", &binaries).env("PEER_ALPENGLOW", "1");
    process::output(genesis, PATIENCE).unwrap();

    let (gossip, rpc, first, last) = (bench.port(GOSSIP_PORT), bench.port(RPC_PORT), bench.port(1), bench.port(57));
    let flags = format!(
        "--ledger genesis-ledger --identity keys/identity-0.json --vote-account keys/vote-0.json --log - \
         --bind-address 127.0.0.1 --rpc-bind-address 127.0.0.1 --allow-private-addr --full-rpc-api \
         --gossip-port {gossip} --rpc-port {rpc} --dynamic-port-range {first}-{last} \
         --no-wait-for-vote-to-start-leader --no-snapshot-fetch --no-genesis-fetch --no-xdp --no-port-check \
         --no-os-network-limits-test --no-poh-speed-test --tpu-max-connections-per-ipaddr-per-minute 1000 \
         --full-snapshot-interval-slots 50 --snapshot-interval-slots 25"
    );
    let mut agave = Command::new(binaries.join("agave-validator"));
    agave.args(flags.split_whitespace()).current_dir(bench.path("agave"));
    agave.env("LD_PRELOAD", peer.join("nofile_shim.so")).env("RUST_LOG", "warn").env_remove("SOLANA_METRICS_CONFIG");
    bench.spawn("agave.log", agave)
}

/// Short enough that 1,000 slots cross several epoch boundaries.
const SLOTS_PER_EPOCH: &str = "256";
