//! An agave cluster migrates from Tower BFT to Alpenglow, as the public ones did. Tandem starts from a later snapshot
//! and follows across an epoch boundary. Then Tandem takes the identity and leads, and agave follows.

use {
    super::copy_snapshots,
    crate::{AGAVE, TANDEM, spec},
    std::{fs, thread, time::Duration},
    tandem_env::exit::Failure,
    tandem_genesis::ALPENGLOW,
    tandem_lab::harness::{Cluster, NodeSpec, Stake, until},
};

const LEADER: &str = "tandem-leader";
const FOLLOWER: &str = "agave-follower";

#[test]
fn tandem_follows_and_leads_a_cluster_that_has_migrated_to_alpenglow() -> Result<(), Failure> {
    // The change comes 5,000 slots after its gate. In a slot of less than 100 ms, agave makes no Alpenglow block.
    let spec = spec().tower_bft().slow_slots().genesis_flags("--ticks-per-slot 16").epoch_slots(256);
    let spec = spec.account(ALPENGLOW, solana_sdk_ids::feature::ID, &[0; 9]);
    let agave = NodeSpec::voter(AGAVE, Stake::percent(100)).agave().log_filter("agave_votor_messages=info");
    let spec = spec.node(agave.flags("--full-snapshot-interval-slots 400 --snapshot-interval-slots 100"));
    let later = [NodeSpec::follower(TANDEM), NodeSpec::standby(LEADER, AGAVE), NodeSpec::follower(FOLLOWER).agave()];
    let mut cluster = later.into_iter().fold(spec, |spec, node| spec.node(node.starts_later())).start()?;
    until("the cluster switches to Alpenglow", Duration::from_secs(1_200), &mut [], || {
        thread::sleep(Duration::from_secs(1));
        cluster.node(AGAVE).read_log().contains("Alpenglow enabled!").then_some(()).ok_or_else(String::new)
    })?;
    let last_of_tower = *cluster.node(AGAVE).bank_hashes().keys().last().unwrap();

    // Votes of both kinds earn rewards in the epoch of the change, so Tandem is to see that epoch's end.
    cluster.until("there is a snapshot of after the change", |cluster| {
        thread::sleep(Duration::from_secs(1));
        Ok(copy_snapshots(&cluster.node(AGAVE).ledger, &cluster.node(TANDEM).ledger).filter(|it| *it > last_of_tower))
    })?;
    cluster.start(TANDEM)?;
    follows(&mut cluster, AGAVE, TANDEM)?;
    [TANDEM, AGAVE].into_iter().try_for_each(|node| cluster.stop(node))?;

    cluster.text(
        TANDEM,
        "vote-history import --take-from-owner -i @agave-identity.json --vote-account @agave-vote.json agave",
    )?;
    let [of_agave, of_tandem] = [AGAVE, TANDEM].map(|node| cluster.node(node).ledger.clone());
    for file in fs::read_dir(&of_agave).unwrap().flatten() {
        if ["tower", "vote_history"].iter().any(|start| file.file_name().to_string_lossy().starts_with(start)) {
            fs::remove_file(file.path()).unwrap();
        }
    }
    let (key, entrypoint) = (cluster.key_path("agave-identity"), cluster.node(LEADER).gossip());
    let leader = cluster.node_mut(LEADER);
    (leader.ledger, leader.entrypoint) = (of_tandem, None);
    leader.changes.insert("--identity", Some(key.display().to_string()));
    let follower = cluster.node_mut(FOLLOWER);
    (follower.ledger, follower.entrypoint) = (of_agave, Some(entrypoint));
    [LEADER, FOLLOWER].into_iter().try_for_each(|node| cluster.start(node))?;
    follows(&mut cluster, LEADER, FOLLOWER)?;
    println!("Tower BFT ended at slot {last_of_tower}");
    cluster.finish()
}

fn follows(cluster: &mut Cluster, leader: &str, follower: &str) -> Result<(), Failure> {
    cluster.until(&format!("{follower} has 300 bank hashes of {leader}"), |cluster| {
        thread::sleep(Duration::from_secs(1));
        Ok((cluster.equal_banks(leader, follower).unwrap() >= 300).then_some(()))
    })
}
