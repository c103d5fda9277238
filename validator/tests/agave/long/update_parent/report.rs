//! Checks the UpdateParent test's votes, certificates, frozen banks and `getBlock` results, and prints the counts.

use {
    super::driver::{Attempt, Driver},
    serde_json::{Value, json},
    std::{collections::BTreeMap, time::Duration},
    tandem_lab::{
        harness::{Node, until},
        peer::{chain::ReplayedBlock, network::FirstVote},
    },
    tandem_types::{Hash, Slot},
};

/// Checks the results of the UpdateParent test, and returns a line of text for each failure.
pub fn check(driver: &Driver, wanted: usize) -> Vec<String> {
    let mut failures = Vec::new();
    let clients = driver.peer.clients();
    let finalized = driver.notarized.iter().rposition(|replayed| driver.is_fast_finalized(replayed.block));
    let finalized = &driver.notarized[1..=finalized.unwrap_or(0)];
    for client in clients {
        failures.extend(finalized.iter().find_map(|replayed| check_get_block(client, replayed).err()));
    }
    let logs = clients.each_ref().map(Log::read);
    for (client, log) in clients.iter().zip(&logs) {
        for replayed in finalized {
            let (slot, expected) = (replayed.block.slot, replayed.bank.hash());
            if log.frozen.get(&slot) != Some(&expected) {
                failures.push(format!(
                    "slot {slot}: {} froze {:?}, not {expected}",
                    client.name,
                    log.frozen.get(&slot)
                ));
            }
        }
    }

    failures.extend(check_split_votes(driver, &logs));

    for attempt in &driver.attempts {
        print_attempt(attempt, clients, &logs);
        let Attempt { case, block, votes } = attempt;
        if case.kind.is_valid() {
            let mut tries = driver.attempts.iter().filter(|other| other.case == *case);
            if !tries.any(|other| finalized.iter().any(|replayed| replayed.block == other.block)) {
                failures.push(format!("slot {}: {case:?} was never finalized; the votes are {votes:?}", block.slot));
            }
        } else if !attempt.is_as_expected() || logs.iter().any(|log| log.frozen.contains_key(&block.slot)) {
            failures.push(format!("slot {}: a client voted for {case:?} or froze its bank", block.slot));
        }
    }
    failures.extend(driver.cases.iter().map(|case| format!("{case:?} was not sent")));

    println!("{} finalized blocks were compared by block id, bank hash and getBlock", finalized.len());
    for (index, Node { name, .. }) in clients.iter().enumerate() {
        let blocks = driver.finalized_with_marker(index);
        let before = blocks.iter().filter(|replayed| replayed.discarded > Some(0)).count();
        let after = blocks.iter().filter(|replayed| !replayed.signatures.is_empty()).count();
        println!(
            "{name} made {} blocks with UpdateParent that both clients voted for and finalized; {before} have \
             transactions before the marker, {after} after it",
            blocks.len()
        );
        if blocks.len() < wanted || (wanted > 0 && before.min(after) == 0) {
            failures.push(format!("{name} made too few blocks with UpdateParent, or none with transactions"));
        }
    }
    for (is_valid, what) in [(true, "valid blocks were accepted"), (false, "broken blocks were refused")] {
        let attempts = || driver.attempts.iter().filter(|attempt| attempt.case.kind.is_valid() == is_valid);
        let as_expected = attempts().filter(|attempt| attempt.is_as_expected()).count();
        println!("{as_expected} of {} hand-built {what} by both clients", attempts().count());
    }
    failures
}

/// Reports each block that only one of agave and Tandem skipped, if that one marked it dead or got another bank hash.
fn check_split_votes(driver: &Driver, logs: &[Log; 2]) -> Vec<String> {
    let mut failures = Vec::new();
    let last = driver.notarized.last().map_or(0, |replayed| replayed.block.slot);
    for slot in (1..=last).filter(|slot| driver.attempts.iter().all(|attempt| attempt.block.slot != *slot)) {
        let skipper = match driver.peer.network.votes(slot) {
            [Some(FirstVote::Skip), Some(FirstVote::Notarize(_))] => 0,
            [Some(FirstVote::Notarize(_)), Some(FirstVote::Skip)] => 1,
            _ => continue,
        };
        let (name, log) = (&driver.peer.clients()[skipper].name, &logs[skipper]);
        let dead = log.warnings(slot).find(|line| DEAD_SLOT_WORDS.iter().any(|words| line.contains(words)));
        match (dead, log.frozen.get(&slot)) {
            (Some(line), _) => failures.push(format!("slot {slot}: only {name} refused the block: {line}")),
            (None, None) => println!("slot {slot}: only {name} voted Skip, and it did not finish the block"),
            (None, hash) if hash == logs[1 - skipper].frozen.get(&slot) => {
                println!("slot {slot}: only {name} voted Skip, but it froze the same bank");
            }
            (None, Some(_)) => failures.push(format!("slot {slot}: the clients froze different banks")),
        }
    }
    failures
}

/// Checks that `getBlock` shows the parent that UpdateParent names, and exactly the transactions after that marker.
fn check_get_block(client: &Node, replayed: &ReplayedBlock) -> Result<(), String> {
    let slot = replayed.block.slot;
    let options = json!({ "commitment": "finalized", "transactionDetails": "signatures", "rewards": false });
    let block = until(&format!("{} has block {slot}", client.name), Duration::from_secs(30), &mut [], || {
        client.rpc().call::<Value>("getBlock", json!([slot, options])).map_err(|error| error.to_string())
    });
    let block = block.map_err(|failure| failure.to_string())?;
    let signatures: Vec<String> = replayed.signatures.iter().map(ToString::to_string).collect();
    let expected = json!([replayed.parent.slot, replayed.bank.last_blockhash().to_string(), signatures]);
    let found = json!([block["parentSlot"], block["blockhash"], block["signatures"]]);
    if found != expected {
        return Err(format!("slot {slot}: getBlock of {} has {found}, not {expected}", client.name));
    }
    Ok(())
}

fn print_attempt(Attempt { case, block, votes }: &Attempt, clients: &[Node; 2], logs: &[Log; 2]) {
    println!("slot {}: {:?}, {:?}", block.slot, case.kind, case.delivery);
    for ((client, log), vote) in clients.iter().zip(logs).zip(votes) {
        let vote = match vote {
            Some(FirstVote::Notarize(id)) if *id == block.id => "Notarize",
            Some(FirstVote::Notarize(_)) => "Notarize with another block id",
            Some(FirstVote::Skip) => "Skip",
            None => "no vote",
        };
        let frozen = if log.frozen.contains_key(&block.slot) { "frozen" } else { "not frozen" };
        println!("    {}: {vote}, {frozen}; {}", client.name, log.warnings(block.slot).next().unwrap_or("no warning"));
    }
}

struct Log {
    text: String,
    /// The last bank hash that the client logged for each slot.
    frozen: BTreeMap<Slot, Hash>,
}

impl Log {
    fn read(client: &Node) -> Self {
        Self { text: client.read_log(), frozen: client.bank_hashes() }
    }

    /// Returns the validator's logged warnings and errors about `slot`, without their timestamps.
    fn warnings(&self, slot: Slot) -> impl Iterator<Item = &str> {
        let number = |rest: &str| {
            rest.trim_start_matches([' ', ':', '=']).split(|c: char| !c.is_ascii_digit()).next()?.parse::<Slot>().ok()
        };
        let warnings = self.text.lines().filter_map(|line| Some(&line[line.find("WARN").or(line.find("ERROR"))?..]));
        warnings.filter(move |line| line.split("slot").skip(1).find_map(number) == Some(slot))
    }
}

/// The phrases with which agave or Tandem logs that it has marked a slot dead.
const DEAD_SLOT_WORDS: [&str; 3] = ["mark_dead_slot", "Marking slot as dead", "block is dead"];
