//! Tests that agave accepts Tandem's votes, in clusters where no block can be finalized without them.

use {
    super::{start_mixed_load, stop_mixed_load, web3_scripts},
    crate::{AGAVE, TANDEM, number, spec},
    serde_json::{Value, json},
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{Cluster, LIMIT, Stake},
};

const PRIMARY: &str = "primary";
const SECONDARY: &str = "secondary";

/// agave must keep finalizing blocks while a Tandem pair hands over, hands back, and then loses its voting machine.
#[test]
fn a_pair_votes_and_leads_beside_agave_through_three_takeovers() -> Result<(), Failure> {
    let spec = spec().epoch_slots(256).agave(AGAVE, Stake::percent(55)).pair(Stake::percent(45));
    let mut cluster = spec.with(AGAVE, |agave| agave.log_filter("agave_votor=info")).start()?;
    goes_on(&mut cluster)?;
    cluster.take_over(SECONDARY)?;
    cluster.gone(PRIMARY, &[Status::Fenced], LIMIT)?;
    goes_on(&mut cluster)?;
    cluster.join(PRIMARY)?;
    cluster.gone(SECONDARY, &[Status::Fenced], LIMIT)?;
    cluster.join(SECONDARY)?;
    goes_on(&mut cluster)?;
    cluster.kill(PRIMARY);
    cluster.take_over(SECONDARY)?;
    goes_on(&mut cluster)?;

    let identity = cluster.pair_identity.to_string();
    let production: Value = cluster.node(AGAVE).call("getBlockProduction", json!([{ "identity": identity }]))?;
    let [led, made] = [0, 1].map(|at| production["value"]["byIdentity"][&identity][at].as_u64().unwrap());
    let times = finalization_times(&cluster);
    let longest = times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max);
    println!(
        "{} blocks were finalized, at most {longest:.1} s apart; agave has {made} of the pair's {led}",
        times.len()
    );
    assert_eq!(cluster.node(AGAVE).refused_votes(), 0);
    // Each of the three takeovers may cost a leader window or two.
    assert!(made * 2 > led, "most of the pair's leader slots have no block");
    // After a kill, the claimant gives the owner two seconds to answer. agave repeats the votes that nobody heard
    // meanwhile after ten seconds without a finalized block.
    assert!(longest < 16.0, "the cluster stood still after a takeover");
    cluster.finish()
}

fn goes_on(cluster: &mut Cluster) -> Result<(), Failure> {
    let wanted = finalization_times(cluster).len() + 20;
    cluster.until("agave finalizes 20 blocks", |it| Ok((finalization_times(it).len() >= wanted).then_some(())))
}

/// Returns the second of the day at which agave finalized each block.
fn finalization_times(cluster: &Cluster) -> Vec<f64> {
    let time = |line: &str| {
        let clock = line.split_once('T')?.1.split_once('Z')?.0;
        clock.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))
    };
    cluster.node(AGAVE).read_log().lines().filter(|line| line.contains("Finalized Block")).filter_map(time).collect()
}

/// Compares Tandem's vote credits with agave's. Slots take 400 ms, so that a busy test machine delays few votes.
#[test]
fn under_tower_bft_our_votes_earn_what_agaves_earn_needs_nodejs() -> Result<(), Failure> {
    let slots = number("TANDEM_TEST_SLOTS", 500);
    let spec = spec().tower_bft().slow_slots().epoch_slots(256);
    let mut cluster = spec.agave(AGAVE, Stake::sol(10_000)).voter(TANDEM, Stake::sol(5_000)).start()?;
    let scripts = web3_scripts(&cluster)?;
    cluster.wait_for_finalized(32)?;
    let load = start_mixed_load(&cluster, &scripts, &[AGAVE, TANDEM])?;

    let credits = |cluster: &Cluster| -> Result<[u64; 2], Failure> {
        let all: Value = cluster.node(AGAVE).call("getVoteAccounts", json!([{ "commitment": "processed" }]))?;
        Ok([AGAVE, TANDEM].map(|node| {
            let address = cluster.node(node).vote_account.to_string();
            let account = all["current"].as_array().unwrap().iter().find(|it| it["votePubkey"] == address).unwrap();
            account["epochCredits"].as_array().unwrap().last().unwrap()[1].as_u64().unwrap()
        }))
    };
    let (before, first) = (credits(&cluster)?, cluster.node(AGAVE).finalized_slot()?);
    cluster.wait_for_finalized(first + slots)?;
    let after = credits(&cluster)?;
    let [of_agave, of_tandem] = [0, 1].map(|at| after[at] - before[at]);
    println!("Tandem earned {of_tandem} credits and agave {of_agave}; {}", stop_mixed_load(load));
    assert!(cluster.equal_banks(AGAVE, TANDEM)? as u64 >= slots * 8 / 10);
    assert!(of_tandem * 100 >= of_agave * 99);
    cluster.finish()
}
