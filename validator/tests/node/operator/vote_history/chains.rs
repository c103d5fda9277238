//! Tests that `vote-history` commands use the right hard fork, as a sole validator goes through cluster restarts.

use {
    super::{
        super::{REFUSED, bench},
        identity,
    },
    serde_json::Value,
    std::{fs, ops::Range, process::Command},
    tandem_bls::{Vote, VoteHistory, history_file_name},
    tandem_identity::{read_keypair_file, signed_history},
    tandem_lab::harness::{Bench, status},
};

const STORE: &str = "-i @i.json --tower @store";

#[test]
fn every_command_uses_the_chain_that_the_validator_votes_in() {
    let bench = bench();
    bench.make_genesis("ledger", "");
    vote_past(&bench, "ledger", "", 36);

    // Two restarts at one slot get different shred versions if only one of them follows an earlier restart.
    let (_, [early]) = hard_fork(&bench, ["ledger"], 5..13);
    vote_past(&bench, "early", &restart_in_copy(&bench, "ledger", "early", &early), 36);
    let (fork, [first, second]) = hard_fork(&bench, ["ledger", "early"], 24..33);
    assert_ne!(first["shred_version"], second["shred_version"]);
    // With a shared history the second restart would find its slots used, and never root a block.
    vote_past(&bench, "first", &restart_in_copy(&bench, "ledger", "first", &first), fork + 8);
    vote_past(&bench, "second", &restart_in_copy(&bench, "early", "second", &second), fork + 8);
    let shown = bench.json(&format!("vote-history show -l @second {STORE}"));
    let chains = shown["chains"].as_array().unwrap().iter().filter(|chain| chain["hardFork"] == fork);
    let versions: Vec<_> = chains.map(|chain| &chain["shredVersion"]).collect();
    assert_eq!(versions, [&first["shred_version"], &second["shred_version"]], "{shown}");

    // The restarts are called off. Until the validator has run in the old chain again, an export must not guess.
    let export = format!("vote-history export -l @ledger {STORE} @back/");
    bench.fails(&export, REFUSED, &["another chain", "--hard-fork none"]);
    let last_vote =
        || bench.json(&format!("vote-history show -l @ledger {STORE} --hard-fork none"))["lastVote"].as_u64().unwrap();
    let called_off_at = last_vote();
    vote_past(&bench, "ledger", "", called_off_at);
    bench.text(&export);
    let file = bench.path("back").join(history_file_name(&identity(&bench)));
    let exported = VoteHistory::read(&fs::read(&file).unwrap(), &identity(&bench)).unwrap();
    assert!(last_vote() > called_off_at);
    assert_eq!(exported.newest(), Some(last_vote()));

    // A history from after the first restart goes into an empty store, by a command that cannot know of that restart.
    let flags = restart_in_copy(&bench, "ledger", "moved", &first);
    fs::remove_file(bench.path(&format!("moved/seen-{}.json", identity(&bench)))).unwrap();
    let skipped = (fork + 4) | 3;
    let votes = (fork + 1..=skipped).map(|slot| (slot, vec![Vote::Skip { slot }])).collect();
    let history = VoteHistory { node: identity(&bench), root: fork, votes };
    fs::write(&file, signed_history(&read_keypair_file(&bench.path("i.json")).unwrap(), &history)).unwrap();
    bench.text("vote-history import -l @moved -i @i.json --tower @empty --vote-account @v.json @back");
    let mut node = bench.start(&format!("-l @moved --tower @empty --require-tower {flags}"));
    let log = || fs::read_to_string(bench.path("log")).unwrap_or_default();
    node.wait_until("it adopts a vote history", || log().contains("record adopted"));
    assert!(!log().contains("there is no vote history") && log().contains(&format!("for {skipped}")), "{}", log());
}

/// Runs the validator of a ledger folder until it has rooted a later slot than `slot`.
fn vote_past(bench: &Bench, ledger: &str, flags: &str, slot: u64) {
    let mut node = bench.start(&format!("-l @{ledger} --tower @store {flags}"));
    let is_past =
        || status(&bench.path(ledger)).is_ok_and(|status| status.root > slot && status.last_vote > Some(slot));
    node.wait_until("it roots new blocks", is_past);
    bench.text(&format!("exit -f --wait-for-exit -l @{ledger}"));
}

/// Creates a hard fork snapshot from each ledger, at the first of `slots` that has a block in all of them.
fn hard_fork<const N: usize>(bench: &Bench, ledgers: [&str; N], mut slots: Range<u64>) -> (u64, [Value; N]) {
    let snapshot = |ledger: &str, slot: u64| {
        let line =
            format!("ledger create-snapshot -l @{ledger} --hard-fork {slot} --to @{ledger}-{slot} --output json");
        serde_json::from_slice::<Value>(&bench.run(&line).stdout).unwrap_or_default()
    };
    let at = |slot: u64| {
        let made = ledgers.map(|ledger| snapshot(ledger, slot));
        made.iter().all(|made| made["slot"] == slot).then_some((slot, made))
    };
    slots.find_map(at).expect("a slot with a block in each ledger")
}

/// Copies a ledger folder, adds a restart snapshot to the copy, and returns the flags of the restart.
fn restart_in_copy(bench: &Bench, ledger: &str, copy: &str, snapshot: &Value) -> String {
    assert!(Command::new("cp").arg("-a").args([bench.path(ledger), bench.path(copy)]).status().unwrap().success());
    let archive = bench.folder().join(snapshot["archive"].as_str().unwrap());
    fs::copy(&archive, bench.path(copy).join(archive.file_name().unwrap())).unwrap();
    format!(
        "--wait-for-supermajority {} --expected-shred-version {} --use-snapshot-archives-at-startup always",
        snapshot["slot"], snapshot["shred_version"]
    )
}
