//! Tandem takes bundles from an engine that is built on Jito's generated code, and agave 4.4.0 replays its blocks.

use {
    super::{landed_in, validator},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    std::{fs, io::Write, net::TcpStream, path::Path, process::Command, thread, time::Duration},
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::{
        block_engine::{searcher, tip_programs},
        harness::{
            Ports, Process,
            agave::{Agave, GenesisPlan},
            ports::NodePorts,
            process, status, until,
        },
    },
};

const LIMIT: Duration = Duration::from_secs(240);

/// Installs jito-ts into `folder` and starts the engine, which takes bundles as lines on the port after `port`.
fn start_engine(folder: &Path, port: u16) -> (Process, TcpStream) {
    for name in ["package.json", "package-lock.json", "engine.mjs"] {
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/interop/jito").join(name), folder.join(name))
            .unwrap();
    }
    let mut install = Command::new("npm");
    install.args(["ci", "--ignore-scripts", "--silent"]).current_dir(folder);
    process::output(install, LIMIT).unwrap();
    let mut command = Command::new("node");
    command.arg(folder.join("engine.mjs")).args([port.to_string(), tip_programs::BUILDER.to_string()]);
    let mut engine = Process::spawn("engine", command, &folder.join("engine.log")).unwrap();
    let connect = || TcpStream::connect(("127.0.0.1", port + 1)).map_err(|error| error.to_string());
    let feed = until("the engine listens", LIMIT, &mut [&mut engine], connect).unwrap();
    (engine, feed)
}

#[test]
fn bundles_from_jitos_code_land_whole_and_agave_finalizes_them() {
    let Some(agave) = Agave::unpack().unwrap().filter(|_| Command::new("npm").arg("--version").output().is_ok()) else {
        return println!("skipped: this needs npm, and the agave binaries in ../shared/peer");
    };
    let (folder, reserved) = (tempfile::tempdir().unwrap(), Ports::take(3).unwrap());
    let (path, ports) = (|name: &str| folder.path().join(name), [0, 1].map(|n| NodePorts::of(reserved.first(), n)));
    // Neither finalizes a block without the other, so a finalized block has the same bank hash in both.
    let validators = &[("agave", 5_500_000_000_000), ("tandem", 4_500_000_000_000)];
    let plan = GenesisPlan { validators, inactive_gates: &[agave_feature_set::alpenglow_fast_leader_handover::ID] };
    let flags = tip_programs::genesis_flags(&path("programs")).unwrap();
    agave.make_genesis_with(&flags, &plan, &path("keys"), &path("agave")).unwrap();
    fs::create_dir(path("tandem")).unwrap();
    fs::copy(path("agave/genesis.bin"), path("tandem/genesis.bin")).unwrap();
    let (mut engine, mut feed) = start_engine(folder.path(), reserved.first());
    let mut peer = agave.start("agave", &path("keys"), &path("agave"), ports[0], &path("agave.log")).unwrap();
    let rpc = RpcClient::new(([127, 0, 0, 1], ports[0].rpc).into());
    let answers = || rpc.call::<Value>("getVersion", json!([])).map_err(|error| error.to_string());
    until("agave answers", LIMIT, &mut [&mut peer], answers).unwrap();

    let mut command = Command::new(validator());
    let flags = format!(
        "--ledger tandem --identity keys/tandem-identity.json --vote-account keys/tandem-vote.json --no-snapshot-fetch \
         --bind-address 127.0.0.1 --entrypoint 127.0.0.1:{} --gossip-port {} --dynamic-port-range {}-{}",
        ports[0].gossip, ports[1].gossip, ports[1].first_dynamic, ports[1].last_dynamic
    );
    command.current_dir(folder.path()).args(flags.split(' '));
    command.args(tip_programs::validator_flags(&format!("http://127.0.0.1:{}", reserved.first())));
    let mut tandem = Process::spawn("tandem", command, &path("tandem.log")).unwrap();

    let faucet = tandem_identity::read_keypair_file(&path("keys/faucet.json")).unwrap();
    let (mut good, mut failing) = (Vec::new(), Vec::new());
    until("100 bundles have landed", LIMIT, &mut [&mut engine, &mut peer, &mut tandem], || {
        thread::sleep(Duration::from_millis(100));
        let blockhash = searcher::blockhash(&rpc).ok_or_else(String::new)?;
        for (list, position) in [(&mut failing, Some(good.len() % 3)), (&mut good, None)] {
            let bundle = searcher::bundle(&faucet, blockhash, position);
            writeln!(
                feed,
                "{}",
                Vec::from_iter(bundle.transactions.iter().map(|tx| BASE64_STANDARD.encode(tx))).join(" ")
            )
            .unwrap();
            list.push(bundle);
        }
        let landed = status(&path("tandem")).map_err(|failure| failure.what)?.earnings.total.bundles_landed;
        if landed >= 100 { Ok(()) } else { Err(format!("{landed}")) }
    })
    .unwrap();
    let slots: Vec<u64> = good.iter().filter_map(|bundle| landed_in(&rpc, bundle)).collect();
    assert!(failing.iter().all(|bundle| landed_in(&rpc, bundle).is_none()));
    let leader = |slot: u64| rpc.call::<Value>("getSlotLeaders", json!([slot, 1])).unwrap();
    let in_first_slot = slots.iter().filter(|slot| **slot % 4 == 0 && leader(**slot - 1) != leader(**slot)).count();
    println!(
        "agave has finalized {} bundles, {in_first_slot} of them in the first slot after its own window",
        slots.len()
    );
    println!("none of {} bundles with a failing transaction is on the chain; {}", failing.len(), engine.log().trim());
    assert!(slots.len() >= 50 && in_first_slot > 0);
    assert_eq!(engine.log().matches("login").count(), 1);
    peer.kill();
}
