//! Tests transaction forwarding, with agave as an RPC node, as the leader that Tandem forwards to, and as a forwarder.

use {
    crate::{AGAVE, TANDEM, number, spec},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    solana_system_transaction::transfer,
    std::{fs, net::SocketAddr, time::Duration},
    tandem_env::exit::Failure,
    tandem_lab::harness::{Cluster, ClusterSpec, Sender, Stake, Traffic, landed_slots, standing_by},
    tandem_types::{Keypair, Signer},
};

fn beside_agave() -> ClusterSpec {
    spec().epoch_slots(8_192).inactive_gates(&[agave_feature_set::alpenglow_fast_leader_handover::ID])
}

/// Sends transfers through agave's RPC while `meanwhile` runs. Returns the share of their fees that Tandem earned.
fn earned_share(
    cluster: &mut Cluster,
    meanwhile: impl FnOnce(&mut Cluster) -> Result<(), Failure>,
) -> Result<f64, Failure> {
    let (rpc, faucet, first) = (cluster.rpc(AGAVE), cluster.keypair("faucet")?, cluster.reference().tip()?);
    let traffic = Traffic::start(cluster.rpc(AGAVE), Duration::from_millis(20), move |blockhash, number| {
        let transaction = transfer(&faucet, &faucet.pubkey(), number, blockhash);
        let options = json!({ "encoding": "base64", "skipPreflight": true, "maxRetries": 0 });
        let encoded = BASE64_STANDARD.encode(bincode::serialize(&transaction).unwrap());
        rpc.call::<String>("sendTransaction", json!([encoded, options])).unwrap();
        transaction.signatures[0]
    });
    meanwhile(cluster)?;
    let sent = traffic.stop();
    cluster.wait_for_next_window("primary")?;
    let (landed, observer) =
        (landed_slots(&cluster.rpc(AGAVE), &sent)?.iter().flatten().count(), cluster.observer(AGAVE));
    let fees_of = |slot: &u64| {
        let block = cluster
            .reference()
            .call::<Value>("getBlock", json!([slot, { "transactionDetails": "none" }]))
            .unwrap_or_default();
        let rewards = block["rewards"].as_array().into_iter().flatten().filter(|reward| reward["rewardType"] == "Fee");
        rewards.map(|reward| reward["lamports"].as_u64().unwrap()).sum::<u64>()
    };
    let fees: u64 = observer.leader_slots(first..observer.finalized_slot()?)?.iter().map(fees_of).sum();
    println!("{landed} of {} landed, and the pair earned {fees} lamports", sent.len());
    assert!(landed * 100 >= sent.len() * 99);
    Ok(fees as f64 / (2_500 * sent.len()) as f64)
}

#[test]
fn an_rpc_node_keeps_one_address_through_handovers() -> Result<(), Failure> {
    let spec = beside_agave().agave(AGAVE, Stake::percent(65)).pair(Stake::percent(35));
    let mut cluster = spec.pair_flags("--on-identity-loss standby --failback sticky").prepare()?;
    let peer = cluster.node("primary").tpu().to_string();
    // agave 4.4.0 sends to as many addresses as its leader count says, and to its peers first. The count is 0 unless
    // it is also told to send to leaders, so these flags make it send to the peer and nowhere else.
    let flags = "--rpc-send-transaction-also-leader --rpc-send-leader-count 1 --rpc-send-transaction-tpu-peer";
    cluster.node_mut(AGAVE).flags.extend(flags.split(' ').map(str::to_owned).chain([peer]));
    cluster.start_all()?;
    let quiet = earned_share(&mut cluster, |cluster| cluster.wait_for_finalized(cluster.reference().tip()? + 50))?;
    assert!(quiet > 0.97, "agave has kept transactions for its own blocks");
    let busy = earned_share(&mut cluster, |cluster| {
        for next in ["secondary", "primary"].into_iter().cycle().take(number("TANDEM_TEST_HANDOVERS", 20) as usize) {
            cluster.wait(next, "stood by", standing_by)?;
            cluster.wait_for_finalized(cluster.reference().tip()? + 7)?;
            cluster.take_over(next)?;
        }
        Ok(())
    })?;
    println!("with handovers the pair earned {:.1} % of what it earned without", 100.0 * busy / quiet);
    assert!(busy >= 0.97 * quiet);
    cluster.finish()
}

#[test]
fn as_many_forwarded_transactions_land_as_through_agave() -> Result<(), Failure> {
    let (provider, overrides) = (Keypair::new(), tempfile::NamedTempFile::new().unwrap());
    fs::write(overrides.path(), format!("staked_map_id:\n  {}: 1000000000000000\n", provider.pubkey())).unwrap();
    let spec = beside_agave()
        .agave(AGAVE, Stake::percent(94))
        .voter(TANDEM, Stake::percent(3))
        .agave("forwarder", Stake::percent(3));
    let flag = format!("--staked-nodes-overrides {}", overrides.path().display());
    let mut cluster =
        spec.with(TANDEM, |node| node.flags(&flag)).with("forwarder", |node| node.flags(&flag)).start()?;
    cluster.wait_for_finalized(cluster.reference().tip()? + 60)?;
    let nodes: Vec<Value> = cluster.reference().call("getClusterNodes", json!([]))?;
    let ports: [SocketAddr; 2] = [TANDEM, "forwarder"].map(|name| {
        let node = nodes.iter().find(|node| node["pubkey"] == cluster.node(name).identity.to_string()).unwrap();
        node["tpuQuic"].as_str().unwrap().parse().unwrap()
    });
    let (sender, faucet) = (Sender::new(&provider)?, cluster.keypair("faucet")?);
    let traffic = Traffic::start(cluster.rpc(AGAVE), Duration::from_millis(20), move |blockhash, number| {
        [0, 1].map(|at| sender.send(ports[at], &transfer(&faucet, &faucet.pubkey(), 2 * number + at as u64, blockhash)))
    });
    cluster.wait_for_finalized(cluster.reference().tip()? + 80)?;
    let sent = traffic.stop();
    cluster.wait_for_finalized(cluster.reference().tip()? + 16)?;
    let landed =
        |at: usize| landed_slots(&cluster.rpc(AGAVE), &Vec::from_iter(sent.iter().map(|both| both[at]))).unwrap();
    let [ours, agaves] = [0, 1].map(|at| landed(at).iter().flatten().count());
    println!("of {} each, {ours} landed through Tandem and {agaves} through agave", sent.len());
    assert!(
        ours >= agaves
            && ours * 100 >= sent.len() * 95
            && cluster.node(TANDEM).counter("tandem_forwarded_to_leaders_total")? > 0
    );
    cluster.finish()
}
