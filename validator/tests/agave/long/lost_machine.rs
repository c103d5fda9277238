//! Repeats a spare's unplanned takeover from agave. `TANDEM_TEST_ROUNDS` sets the number of rounds.

use {
    crate::{
        AGAVE, TANDEM,
        hot_spare::{STAKED, VOTER, keep_copies, wait_for_a_moment_to_switch},
        number, spec,
    },
    std::{fs, time::Instant},
    tandem_bls::history_file_name,
    tandem_env::exit::Failure,
    tandem_lab::harness::{NodeSpec, Slots, Stake},
};

#[test]
fn the_tenth_unplanned_takeover_is_no_slower_than_the_first() -> Result<(), Failure> {
    let spec = spec().voter(VOTER, Stake::percent(90)).absent(STAKED, Stake::percent(10));
    let spare = NodeSpec::standby(TANDEM, STAKED).flags("--do-not-require-vote-history");
    let mut cluster = spec.node(NodeSpec::standby(AGAVE, STAKED).agave()).node(spare).prepare()?;
    let staked_key = cluster.key_path("staked-identity").display().to_string();
    cluster.node_mut(AGAVE).changes.insert("--identity", Some(staked_key));
    cluster.start_all()?;
    let name = history_file_name(&cluster.pair_identity);
    let [of_agave, of_tandem] = [AGAVE, TANDEM].map(|node| cluster.node(node).ledger.join(&name));
    let _copy_guard = keep_copies(of_agave.clone(), cluster.evidence_folder(STAKED));

    let (rounds, mut waits) = (number("TANDEM_TEST_ROUNDS", 20), Vec::new());
    for round in 1..=rounds {
        cluster.wait_for_counted_vote(AGAVE, Slots(300))?;
        cluster.until("the spare has no file", |_| Ok((!of_tandem.exists()).then_some(())))?;
        wait_for_a_moment_to_switch(&mut cluster, TANDEM)?;
        // To the spare, a step-down without a copy of the file is the same as a lost machine.
        if round == rounds {
            cluster.kill(AGAVE);
        } else {
            cluster.text(AGAVE, "set-identity @agave-identity.json")?;
        }
        let (began, tip) = (Instant::now(), cluster.node(VOTER).tip()?);
        cluster.text(TANDEM, "set-identity @staked-identity.json")?;
        let (took, slots) = (began.elapsed(), cluster.node(VOTER).tip()? - tip);
        cluster.wait_for_counted_vote(TANDEM, Slots(300))?;
        println!("takeover {round}: {took:.1?} and {slots} slots; votes count after {:.1?}", began.elapsed());
        waits.push(slots);
        if round < rounds {
            wait_for_a_moment_to_switch(&mut cluster, AGAVE)?;
            cluster.text(TANDEM, "set-identity @tandem-identity.json")?;
            fs::copy(&of_tandem, &of_agave).unwrap();
            cluster.text(AGAVE, "set-identity @staked-identity.json")?;
        }
    }
    let tenth = waits[waits.len().min(10) - 1];
    let first = waits[0].max(WAIT_SLOTS);
    assert!(tenth <= first + SKIPPED_SLOTS_MAX, "the takeovers took these numbers of slots: {waits:?}");
    assert_eq!(cluster.node(VOTER).counter("tandem_conflicting_votes_received_total")?, 0);
    cluster.finish()
}

/// The wait after the last vote on chain. A takeover is shorter only if agave's last votes have not landed.
const WAIT_SLOTS: u64 = 26;
/// The slots by which two equal waits can differ, because one ends in leader windows of the silent identity.
const SKIPPED_SLOTS_MAX: u64 = 8;
