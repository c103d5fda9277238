//! Judges a run by the votes, the certificates, the frozen banks and `getBlock`, and prints the counts.

use {
    crate::{
        chain::Replayed,
        cluster::Client,
        driver::{Attempt, Driver},
        network::Vote,
    },
    serde_json::{Value, json},
    std::{collections::BTreeMap, time::Duration},
    tandem_lab::harness::until,
    tandem_types::{Hash, Slot},
};

/// Returns a line for each check that failed.
pub fn check(driver: &Driver, wanted: usize) -> Vec<String> {
    let mut failures = Vec::new();
    let clients = &driver.cluster.clients;
    let finalized = driver.notarized.iter().rposition(|replayed| driver.is_fast_finalized(replayed.block));
    let finalized = &driver.notarized[1..=finalized.unwrap_or(0)];
    for client in clients {
        failures.extend(finalized.iter().find_map(|replayed| check_get_block(client, replayed).err()));
    }
    let logs = clients.each_ref().map(|client| Log::read(client));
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
    for (index, Client { name, .. }) in clients.iter().enumerate() {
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

/// Checks that the client's finalized block has the new parent and exactly the transactions after the marker.
fn check_get_block(client: &Client, replayed: &Replayed) -> Result<(), String> {
    let slot = replayed.block.slot;
    let options = json!({ "commitment": "finalized", "transactionDetails": "signatures", "rewards": false });
    let block = until(&format!("{} has block {slot}", client.name), Duration::from_secs(30), &mut [], || {
        client.rpc.call::<Value>("getBlock", json!([slot, options])).map_err(|error| error.to_string())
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

fn print_attempt(Attempt { case, block, votes }: &Attempt, clients: &[Client; 2], logs: &[Log; 2]) {
    println!("slot {}: {:?}, {:?}", block.slot, case.kind, case.delivery);
    for ((client, log), vote) in clients.iter().zip(logs).zip(votes) {
        let vote = match vote {
            Some(Vote::Notarize(id)) if *id == block.id => "Notarize",
            Some(Vote::Notarize(_)) => "Notarize with another block id",
            Some(Vote::Skip) => "Skip",
            None => "no vote",
        };
        let frozen = if log.frozen.contains_key(&block.slot) { "frozen" } else { "not frozen" };
        println!("    {}: {vote}, {frozen}; {}", client.name, log.warning(block.slot).unwrap_or("no warning"));
    }
}

struct Log {
    text: String,
    /// The last bank hash that the client logged for each slot.
    frozen: BTreeMap<Slot, Hash>,
}

impl Log {
    fn read(client: &Client) -> Self {
        let text = client.process.log();
        // agave logs `bank frozen: SLOT hash: HASH`, and Tandem logs `bank frozen slot=SLOT hash=HASH`.
        let parse = |line: &str| {
            let words = line.split_once("bank frozen")?.1.split([' ', ':', '=']);
            let mut values = words.filter(|word| !["", "slot", "hash"].contains(word));
            Some((values.next()?.parse().ok()?, values.next()?.parse().ok()?))
        };
        Self { frozen: text.lines().filter_map(parse).collect(), text }
    }

    /// Returns the first warning or error that names `slot`, without its time.
    fn warning(&self, slot: Slot) -> Option<&str> {
        let number = slot.to_string();
        let names_slot = |line: &&str| {
            let mut rests = ["slot ", "slot=", "slot: "].into_iter().flat_map(|label| line.split(label).skip(1));
            rests.any(|rest| rest.split(|c: char| !c.is_ascii_digit()).next() == Some(&number))
        };
        let warnings = self.text.lines().filter_map(|line| Some(&line[line.find("WARN").or(line.find("ERROR"))?..]));
        warnings.into_iter().find(names_slot)
    }
}
