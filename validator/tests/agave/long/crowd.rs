//! Measures how soon Tandem and agave start downloading the right snapshot from the same set of gossip peers, of which
//! 70 % have dead RPC ports. `TANDEM_TEST_CROWDS` sets the number of peer sets.

use {
    crate::{AGAVE, TANDEM, number, spec},
    std::{
        fs,
        path::Path,
        thread,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_lab::harness::{LIMIT, NodeSpec, Stake, crowd::CrowdSpec, until},
    tandem_snapshot::find_highest,
};

const VOTER: &str = "voter";
/// How long the test waits for agave to start a snapshot download. It sometimes tries dead RPC ports for minutes.
const AGAVE_TIME_MAX: Duration = Duration::from_secs(45);

#[test]
fn both_clients_find_the_snapshot_in_a_crowd() -> Result<(), Failure> {
    let voter = NodeSpec::voter(VOTER, Stake::percent(100));
    let voter = voter.flags("--private-rpc --full-snapshot-interval-slots 100 --snapshot-interval-slots 50");
    let joiners = [NodeSpec::follower(TANDEM), NodeSpec::follower(AGAVE).agave()].map(NodeSpec::empty_ledger);
    let mut cluster = joiners.into_iter().fold(spec().node(voter), |spec, joiner| spec.node(joiner)).start()?;
    cluster.until("there is a snapshot", |it| find_highest(&it.node(VOTER).ledger).map_err(Failure::failed))?;
    let (known, shred_version) = (cluster.node(VOTER).identity.to_string(), cluster.genesis()?.shred_version);
    let mut totals = [Duration::ZERO; 2];
    for seed in 0..number("TANDEM_TEST_CROWDS", 5) {
        let spec = CrowdSpec { seed, peers: 40, fill_time: Duration::from_secs(2), has_faulty_servers: false };
        let _crowd = spec.start(cluster.node(VOTER), shred_version)?;
        thread::sleep(Duration::from_secs(6));
        for (client, total) in [TANDEM, AGAVE].into_iter().zip(&mut totals) {
            let ledger = cluster.node(client).ledger.clone();
            fs::remove_dir_all(&ledger).and_then(|()| fs::create_dir(&ledger)).unwrap();
            cluster.node_mut(client).changes.insert("--known-validator", Some(known.clone()));
            let began = Instant::now();
            cluster.start(client)?;
            let gives_up = || client == AGAVE && began.elapsed() >= AGAVE_TIME_MAX;
            until("the first byte is here", LIMIT, &mut [], || {
                (has_archive(&ledger) || gives_up()).then_some(()).ok_or(String::new())
            })?;
            let (took, what) = (began.elapsed(), if gives_up() { "no" } else { "the first" });
            println!("crowd {seed}: {client} has {what} byte after {took:.2?}");
            *total += took;
            // Tandem runs on, so that the audit has bank hashes to compare.
            (client == TANDEM).then(|| cluster.wait_until_ready(client)).transpose()?;
            cluster.kill(client);
        }
    }
    println!("Tandem took {:.2} of agave's time", totals[0].div_duration_f64(totals[1]));
    cluster.finish()
}

/// Returns whether the download of a full snapshot archive into the folder has begun.
fn has_archive(folder: &Path) -> bool {
    fs::read_dir(folder).into_iter().flatten().flatten().any(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_full = name.contains("snapshot-") && name.contains(".tar.") && !name.contains("incremental");
        is_full && entry.metadata().is_ok_and(|file| file.len() > 0) || name == "remote" && has_archive(&entry.path())
    })
}
