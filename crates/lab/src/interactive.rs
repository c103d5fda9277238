//! Runs the interactive part of `validator dev`: it prints commands to try, and reports what the local cluster does.

use {
    super::{
        block_engine::{searcher, server::Engine},
        harness::{
            cluster::{Cluster, PRIMARY, SECONDARY, VOTER_A},
            etcd::Etcd,
        },
        interrupt,
    },
    std::{process::Command, time::Duration},
    tandem_env::exit::Failure,
};

/// Prints example commands for an airdrop and a manual handover.
pub fn print_hints(cluster: &Cluster) {
    let (program, keypair) = (cluster.program.display(), cluster.keys.join("validator-keypair.json"));
    let (keypair, secondary) = (keypair.display(), cluster.nodes[SECONDARY].ledger.display());
    println!("\nwallets: solana --url http://{} airdrop 1", cluster.nodes[VOTER_A].rpc_address);
    println!("a handover by hand:");
    println!("  {program} --ledger {secondary} wait-for-restart-window --min-idle-time 0.02 --identity {keypair} \\");
    println!("    && {program} --ledger {secondary} set-identity {keypair}");
    println!("watch it: {program} --ledger {secondary} monitor");
    for machine in [PRIMARY, SECONDARY].map(|index| &cluster.nodes[index]) {
        println!("in a browser: http://{}:{}/ ({})", machine.place.ip, machine.ports.dashboard, machine.name);
        println!("Yellowstone gRPC: http://127.0.0.1:{} ({})", machine.ports.grpc, machine.name);
    }
    println!("logs and keys are in {}; press Ctrl-C to end\n", cluster.dir.display());
}

/// Prints where etcd's leader is, and for each member the command that makes it the leader.
pub fn print_store_hints(etcd: &Etcd, round_trip: Duration) -> Result<(), Failure> {
    const PLACES: [&str; 3] = ["beside the primary", "beside the secondary", "in the third city"];
    let leader = etcd.leader()?;
    println!("\nthe round trip between etcd's members is {} ms", round_trip.as_millis());
    println!("etcd's leader is member {leader}, {}; to move it to", PLACES[leader]);
    for (member, place) in PLACES.iter().enumerate() {
        println!("  member {member}, {place}:");
        println!("    {:?}", etcd.ctl_command(None, &["move-leader", &etcd.member_id(member)?]));
    }
    Ok(())
}

/// Prints the commands that show what the failover pair earns from the block engine.
pub fn print_engine_hints(cluster: &Cluster) {
    let (program, primary) = (cluster.program.display(), cluster.nodes[PRIMARY].ledger.display());
    println!("a block engine sends five bundles a second to the owner; some of them fail on purpose");
    println!("what its blocks have earned: {program} --ledger {primary} blocks\n");
}

/// Watches the cluster until Ctrl-C. Prints how to restart any node that exits, and sends bundles through `engine`.
pub fn watch(cluster: &mut Cluster, engine: Option<&Engine>) {
    let faucet = tandem_identity::read_keypair_file(&cluster.keys.join("faucet.json")).ok();
    while interrupt::pause(Duration::from_millis(200)).is_ok() {
        if let Some((engine, faucet)) = engine.zip(faucet.as_ref())
            && let Some(blockhash) = searcher::blockhash(&cluster.rpc(VOTER_A))
        {
            // A position beyond the bundle's three transactions fails none.
            engine.send(&searcher::bundle(faucet, blockhash, Some(rand::random_range(0..15))).transactions);
        }
        for index in 0..cluster.nodes.len() {
            let node = &mut cluster.nodes[index];
            let Some(status) = node.process.as_mut().and_then(|process| process.try_wait()) else { continue };
            node.process = None;
            println!("{} ended with {status}; the guide describes what a restart does. Start it with", node.name);
            let mut command = Command::new(&cluster.program);
            command.args(cluster.nodes[index].command_line());
            println!("  {command:?}");
        }
    }
}
