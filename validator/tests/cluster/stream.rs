//! Tests the gRPC stream with real Yellowstone clients, against a single node and a failover pair behind HAProxy.

mod mirror;

use {
    crate::{BOTH, PRIMARY, SECONDARY, VALIDATOR, VOTER_A, voter_and_pair},
    mirror::Mirror,
    solana_system_transaction::transfer,
    std::{fs, path::Path, process::Command, time::Duration},
    tandem_env::exit::Failure,
    tandem_lab::harness::{
        Cluster, ClusterSpec, Sender, Stake, Traffic, http_get, javascript::JavaScript, pki::Pki, process,
    },
    tandem_types::{Keypair, Pubkey, Signature, Signer},
    yellowstone_grpc_proto::geyser::CommitmentLevel::{Finalized, Processed},
};

fn start_pair(spec: ClusterSpec) -> Result<Cluster, Failure> {
    let mut cluster = spec.pair_flags("--on-identity-loss standby --failback sticky --grpc-memory 200MiB").prepare()?;
    for machine in BOTH {
        let node = cluster.node_mut(machine);
        node.changes.insert("--grpc-port", Some(node.ports.grpc.to_string()));
    }
    cluster.start_all().map(|()| cluster)
}

/// Sends transfers to both validators. Every second transfer fails, because it leaves too little for rent.
fn send_transfers(cluster: &Cluster) -> Result<Traffic<[Signature; 2]>, Failure> {
    let (sender, faucet) = (Sender::new(&Keypair::new())?, cluster.keypair("faucet")?);
    let tpus = [PRIMARY, VOTER_A].map(|node| cluster.node(node).tpu());
    Ok(Traffic::start(cluster.rpc(VOTER_A), Duration::from_millis(50), move |blockhash, number| {
        let lamports = if number % 2 == 0 { 1 } else { 1_000_000 };
        tpus.map(|tpu| sender.send(tpu, &transfer(&faucet, &Pubkey::new_unique(), lamports, blockhash)))
    }))
}

fn wait_until_serving(cluster: &mut Cluster, serving: &str) -> Result<(), Failure> {
    cluster.until("only one machine serves", |cluster| {
        let serves =
            |machine| http_get(cluster.node(machine).rpc_address, "/health?role=serving").is_ok_and(|it| it == "ok");
        Ok(BOTH.iter().all(|machine| serves(*machine) == (*machine == serving)).then_some(()))
    })
}

fn mirror_both_machines(spec: ClusterSpec) -> Result<(), Failure> {
    let mut cluster = start_pair(spec.epoch_slots(32))?;
    wait_until_serving(&mut cluster, SECONDARY)?;
    let traffic = send_transfers(&cluster)?;
    let live = Mirror::start(&cluster, cluster.node(PRIMARY).ports.grpc, Processed)?;
    let whole = Mirror::start(&cluster, cluster.node(SECONDARY).ports.grpc, Finalized)?;
    cluster.wait_for_next_window(PRIMARY)?;
    let last = cluster.reference().finalized_slot()?.max(36);
    let (live, whole) = (live.finish(&mut cluster, VOTER_A, last)?, whole.finish(&mut cluster, VOTER_A, last)?);
    traffic.stop();
    for (slot, block) in whole.blocks.range(..last) {
        let other = &live.blocks[slot];
        assert_eq!((&block.writes, &block.transactions), (&other.writes, &other.transactions), "slot {slot}");
    }
    let transactions = || whole.blocks.values().flat_map(|block| &block.transactions);
    let failed = transactions().filter(|it| it.meta.as_ref().unwrap().err.is_some()).count();
    assert!(failed > 0 && failed < transactions().count());
    assert!(whole.blocks.values().flat_map(|block| &block.writes).any(|write| write.txn_signature.is_some()));
    println!("{} banks were cleared and {} replaced", live.cleared_banks, live.replaced_banks);
    assert_eq!((live.pauses.len(), whole.pauses.len()), (0, 0));
    assert_eq!(cluster.node(PRIMARY).counter("tandem_stream_gaps_total")?, 0);
    cluster.take_over(SECONDARY)?;
    wait_until_serving(&mut cluster, PRIMARY)?;
    cluster.finish()
}

#[test]
fn both_machines_stream_the_same_writes_which_give_the_bank_hashes() -> Result<(), Failure> {
    mirror_both_machines(voter_and_pair())
}

#[test]
fn the_npm_client_over_tls_with_the_plugins_file_needs_nodejs() -> Result<(), Failure> {
    let spec = ClusterSpec::new(VALIDATOR).voter(VOTER_A, Stake::percent(100));
    let mut cluster = spec.with(VOTER_A, |node| node.flags("--account-index program-id spl-token-owner")).prepare()?;
    let (pki, port, file) =
        (Pki::create(&cluster.dir.join("grpc"))?, cluster.spare_port(0), cluster.dir.join("geyser.json"));
    let tls = serde_json::json!({ "cert_path": pki.server.cert, "key_path": pki.server.key });
    let grpc = serde_json::json!({ "address": format!("127.0.0.1:{port}"), "x_token": "secret", "tls_config": tls });
    fs::write(&file, serde_json::json!({ "libpath": "libyellowstone_grpc_geyser.so", "grpc": grpc }).to_string())
        .unwrap();
    cluster.node_mut(VOTER_A).changes.insert("--geyser-plugin-config", Some(file.display().to_string()));
    cluster.start_all()?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../ci/interop/yellowstone");
    let mut script = JavaScript::install(&cluster.dir.join("npm"), &[source])?.command("subscribe.mjs");
    script.args([format!("https://127.0.0.1:{port}"), "secret".to_owned(), cluster.node(VOTER_A).url()]);
    script.arg(cluster.keypair("faucet")?.pubkey().to_string()).env("SSL_CERT_FILE", &pki.ca);
    println!("{}", process::output(script, Duration::from_secs(120))?);
    cluster.stop(VOTER_A)?;
    assert!(cluster.json(VOTER_A, "ledger check-accounts")?["index_entries"].as_u64() > Some(100));
    cluster.finish()
}

mod long {
    use {super::*, serde_json::json, tandem_admin::rpc_client::RpcClient, tandem_lab::harness::standing_by};

    #[test]
    fn the_stream_under_tower_bft() -> Result<(), Failure> {
        mirror_both_machines(voter_and_pair().tower_bft())
    }

    /// Starts HAProxy with the configuration from the operator's manual, in which only the addresses are replaced.
    fn start_haproxy(cluster: &Cluster) -> Result<process::Process, Failure> {
        let mut config = include_str!("../../../packaging/haproxy/tandem.cfg").to_owned();
        let [one, two] = BOTH.map(|machine| cluster.node(machine).ports);
        let (grpc, rpc) = (cluster.spare_port(0), cluster.spare_port(1));
        for (host, ports) in
            [("127.0.0.1", [grpc, rpc]), ("10.0.0.1", [one.grpc, one.rpc]), ("10.0.0.2", [two.grpc, two.rpc])]
        {
            for (usual, port) in [10_000, 8_899].into_iter().zip(ports) {
                config = config.replace(&format!("{host}:{usual}"), &format!("127.0.0.1:{port}"));
            }
        }
        fs::write(cluster.dir.join("haproxy.cfg"), config).unwrap();
        let mut command = Command::new("/usr/sbin/haproxy");
        command.arg("-db").arg("-f").arg(cluster.dir.join("haproxy.cfg"));
        process::Process::spawn("haproxy", command, &cluster.dir.join("haproxy.log"))
    }

    /// Waits until the gRPC client is connected to `machine`, and has received a block since it last reconnected.
    fn wait_for_client(cluster: &mut Cluster, mirror: &Mirror, machine: &str) -> Result<(), Failure> {
        cluster.until("the client is on the machine", |cluster| {
            drop(mirror.seen());
            Ok((cluster.node(machine).counter("tandem_grpc_subscribers")? == 1).then_some(()))
        })?;
        let blocks = mirror.seen().blocks.len();
        cluster.until("the client gets blocks", |_| Ok((mirror.seen().blocks.len() > blocks).then_some(())))
    }

    fn run(handovers: usize, kills: usize) -> Result<(), Failure> {
        let mut cluster = start_pair(voter_and_pair())?;
        wait_until_serving(&mut cluster, SECONDARY)?;
        let (_haproxy, traffic) = (start_haproxy(&cluster)?, send_transfers(&cluster)?);
        let rpc = RpcClient::new(([127, 0, 0, 1], cluster.spare_port(1)).into());
        let identity = cluster.status(SECONDARY)?.identity;
        cluster.until("HAProxy sends JSON-RPC to the standby", |_| {
            Ok(rpc.call::<serde_json::Value>("getIdentity", json!([])).ok().filter(|it| it["identity"] == identity))
        })?;
        std::thread::sleep(Duration::from_secs(1));
        let (mirror, [mut owner, mut standby]) = (Mirror::start(&cluster, cluster.spare_port(0), Finalized)?, BOTH);
        for round in 0..handovers + kills {
            wait_for_client(&mut cluster, &mirror, standby)?;
            if round >= handovers && round % 2 == 0 {
                cluster.kill(standby);
                wait_for_client(&mut cluster, &mirror, owner)?;
                cluster.start(standby)?;
            } else {
                if round >= handovers {
                    cluster.kill(owner);
                }
                cluster.take_over(standby)?;
                (owner, standby) = (standby, owner);
                if round >= handovers {
                    cluster.start(standby)?;
                }
            }
            cluster.wait(standby, "stood by", standing_by)?;
        }
        wait_for_client(&mut cluster, &mirror, standby)?;
        let last = cluster.reference().finalized_slot()?;
        let mut seen = mirror.finish(&mut cluster, VOTER_A, last)?;
        traffic.stop();
        seen.pauses.sort();
        let (blocks, pauses, longest) = (seen.blocks.len(), seen.pauses.len(), seen.pauses[seen.pauses.len() - 1]);
        println!("{handovers} handovers and {kills} kills: none of {blocks} finalized blocks is missing");
        println!("{pauses} reconnects; the median pause is {:.0?}, the longest {longest:.0?}", seen.pauses[pauses / 2]);
        assert!(pauses >= handovers + kills && longest < Duration::from_secs(10));
        cluster.finish()
    }

    fn count(variable: &str, usual: usize) -> usize {
        std::env::var(variable).map_or(usual, |text| text.parse().unwrap())
    }

    #[test]
    fn a_client_behind_haproxy_misses_no_block_in_handovers() -> Result<(), Failure> {
        run(count("TANDEM_TEST_HANDOVERS", 100), 0)
    }

    #[test]
    fn a_client_behind_haproxy_misses_no_block_in_kills() -> Result<(), Failure> {
        run(0, count("TANDEM_TEST_KILLS", 20))
    }
}
