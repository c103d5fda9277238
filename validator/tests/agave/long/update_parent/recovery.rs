//! Tests that agave and Tandem repair an UpdateParent block from each other by block id, and replay it on restart.

use {
    super::{
        blocks::{Kind, Parents, with_marker},
        driver::Driver,
    },
    crate::{AGAVE, TANDEM, spec},
    std::{sync::Arc, time::Duration},
    tandem_env::exit::Failure,
    tandem_lab::{
        harness::{Signal, Stake},
        peer::{Peer, network::FirstVote},
    },
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Signer, Slot},
};

#[test]
fn each_client_repairs_a_block_with_a_marker_by_its_id_and_replays_it_after_a_restart() -> Result<(), Failure> {
    let spec = spec().absent("lab", Stake::percent(42)).agave(AGAVE, Stake::percent(29));
    let mut driver = Driver::new(Peer::start(spec.voter(TANDEM, Stake::percent(29)))?, Default::default());
    let mut windows = (0..300).map(|window| window * WINDOW);
    while !driver.join_window(windows.next().unwrap())? {}
    for victim in [1, 0] {
        let slot = loop {
            let first = windows.next().expect("the lab validator leads after another one");
            let is_lab = |slot| driver.peer.chain.leader(slot) == Some(driver.peer.identity.pubkey());
            if driver.notarized.len() < 3 || is_lab(first) || !is_lab(first + WINDOW) {
                driver.run_window(first, false)?;
            } else if skip_last_block(&mut driver, first)? {
                let slot = windows.next().unwrap();
                if send_two_versions(&mut driver, slot, victim)? {
                    break slot;
                }
            }
        };
        let (name, expected) =
            (driver.peer.clients()[victim].name.clone(), driver.notarized.last().unwrap().bank.hash());
        let has_it = |peer: &Peer<2>| peer.clients()[victim].bank_hashes().get(&slot) == Some(&expected);
        // The next windows build on the block, so the client needs it.
        for _ in 0..8 {
            if !has_it(&driver.peer) {
                driver.run_window(windows.next().unwrap(), false)?;
            }
        }
        assert!(driver.wait(TIMEOUT, has_it)?, "{name} has not replaced its version of slot {slot}");
        println!("slot {slot}: {name} has fetched the version with the marker from the other client");
    }
    assert!(driver.peer.clients()[1].read_log().contains("a block was fetched by its id"));

    // Without its accounts, Tandem replays its blockstore from the genesis. agave always does without a snapshot.
    let marked = Vec::from_iter(driver.notarized.iter().filter(|block| block.discarded.is_some()).cloned());
    for name in [TANDEM, AGAVE] {
        let cluster = &mut driver.peer.cluster;
        cluster.kill(name);
        if name == TANDEM {
            std::fs::remove_dir_all(cluster.node(name).ledger.join("accounts")).unwrap();
        }
        cluster.start(name)?;
        for block in &marked {
            let hash = block.bank.hash().to_string();
            cluster.until("the block is replayed", |it| Ok(it.node(name).last_run_log().find(&hash)))?;
        }
        println!("after kill -9, {name} has replayed {} blocks with a marker to the same bank hashes", marked.len());
    }
    driver.peer.cluster.finish()
}

/// Notarizes three blocks of a client's window and skips the fourth. Returns false if a block was missing.
fn skip_last_block(driver: &mut Driver, first: Slot) -> Result<bool, Failure> {
    let mut is_whole = true;
    for slot in first..first + WINDOW {
        let block = if is_whole { driver.follow(slot)? } else { None };
        is_whole = block.is_some();
        driver.certify(slot, block.filter(|_| slot + 1 < first + WINDOW))?;
    }
    Ok(is_whole)
}

/// Sends one of agave and Tandem (`victim`) a plain block, and the other an UpdateParent block for the same slot. If
/// each votes for its own, notarizes the UpdateParent block. The rest of the leader window is skipped.
fn send_two_versions(driver: &mut Driver, slot: Slot, victim: usize) -> Result<bool, Failure> {
    let (ready, skipped) = (driver.notarized.last().unwrap().clone(), driver.peer.chain.blocks[&(slot - 1)].clone());
    let builder = driver.peer.builder(slot);
    let plain = builder.plain(&ready)?;
    plain.replayed.bank.forks().purge(slot);
    let (marked, _) =
        with_marker(&builder, Kind::Valid, &Parents { ready: &ready, skipped: &skipped, below_root: &ready });
    let mut versions = [&marked; 2];
    versions[victim] = &plain;
    // A client retransmits what it gets, so Tandem pauses until its own version is in its socket.
    driver.peer.clients()[1].signal(Signal::STOP);
    for client in [1, 0] {
        driver.peer.network.send_shreds_to(client, &versions[client].sets.concat())?;
    }
    driver.wait(Duration::from_millis(300), |peer| peer.network.votes(slot)[0].is_some())?;
    driver.peer.clients()[1].signal(Signal::CONT);
    let votes = driver.wait_for_votes(slot, TIMEOUT)?;
    let is_split = votes == versions.map(|version| Some(FirstVote::Notarize(version.replayed.block.id)));
    println!("slot {slot}: the votes for two versions are {votes:?}");
    let block = Arc::new(marked.replayed);
    if votes.contains(&Some(FirstVote::Notarize(block.block.id))) {
        driver.peer.chain.blocks.insert(slot, block.clone());
        driver.certify(slot, Some(block))?;
    } else {
        driver.certify(slot, None)?;
    }
    (slot + 1..slot + WINDOW).try_for_each(|slot| driver.certify(slot, None))?;
    Ok(is_split)
}

const TIMEOUT: Duration = Duration::from_secs(30);
