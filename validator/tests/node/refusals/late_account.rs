//! Tests that a running validator notices when its vote account is created, and later moved to another identity.

use {
    super::*,
    serde_json::{Value, json},
    solana_transaction::Transaction,
    solana_vote_interface::{
        instruction::{CreateVoteAccountConfig, create_account_with_config, update_validator_identity},
        state::VoteInit,
    },
    tandem_identity::read_keypair_file,
    tandem_lab::harness::send,
    tandem_types::{Keypair, Signer},
};

#[test]
fn a_vote_account_made_after_the_start_has_a_primary_and_one_given_away_has_none() {
    // The old instruction makes a vote account without a BLS key, which can vote only under Tower BFT.
    let bench = tower_bft_bench();
    let (gossip, rpc) = (bench.port(40), bench.rpc(bench.port(41)));
    let mut voter = bench.start(&format!("--gossip-port {gossip} --rpc-port {}", bench.port(41)));
    voter.wait_until("it confirms blocks", || confirmed(&bench) > Some(1));

    fs::create_dir(bench.path("late")).unwrap();
    fs::copy(bench.path("ledger/genesis.bin"), bench.path("late/genesis.bin")).unwrap();
    let key = |name: &str| read_keypair_file(&bench.path(name)).unwrap();
    for name in ["late-i.json", "late-v.json", "next-i.json"] {
        tandem_identity::write_keypair_file(&Keypair::new(), &bench.path(name)).unwrap();
    }
    let (payer, node, account, next) = (key("i.json"), key("late-i.json"), key("late-v.json"), key("next-i.json"));
    let line = format!(
        "-l @late -i @late-i.json --vote-account @late-v.json -n 127.0.0.1:{gossip} --dynamic-port-range {}-{}",
        bench.port(43),
        bench.port(59)
    );
    let mut late = bench.spawn("late-log", bench.command(&line));
    // The status is null until the node answers.
    let ask = || -> Value {
        serde_json::from_slice(&bench.run("-l @late monitor --once --output json").stdout).unwrap_or_default()
    };
    let reason = format!("vote account {} does not exist at root", account.pubkey());
    late.wait_until("it says what it waits for", || {
        ask()["objection"].as_str().is_some_and(|objection| objection.contains(&reason))
    });
    assert_eq!(ask()["role"], "STANDBY");
    let doctor = bench.run("-l @late doctor");
    assert!(String::from_utf8_lossy(&doctor.stdout).contains(&reason), "{doctor:?}");

    let init = VoteInit {
        node_pubkey: node.pubkey(),
        authorized_voter: node.pubkey(),
        authorized_withdrawer: payer.pubkey(),
        commission: 0,
    };
    let made = create_account_with_config(
        &payer.pubkey(),
        &account.pubkey(),
        &init,
        1_000_000_000,
        CreateVoteAccountConfig::default(),
    );
    send(&rpc, |hash| solana_system_transaction::transfer(&payer, &node.pubkey(), 1_000_000_000, hash)).unwrap();
    send(&rpc, |hash| {
        Transaction::new_signed_with_payer(&made, Some(&payer.pubkey()), &[&payer, &account, &node], hash)
    })
    .unwrap();

    late.wait_until("it votes", || ask()["role"] == "ACTIVE" && ask()["last_vote"].as_u64().is_some());
    late.wait_until("its votes land", || {
        let asked = json!([account.pubkey().to_string(), { "encoding": "jsonParsed" }]);
        let found: Value = rpc.call("getAccountInfo", asked).unwrap();
        found["value"]["data"]["parsed"]["info"]["votes"].as_array().is_some_and(|votes| !votes.is_empty())
    });
    // The warning was logged only once, and the objection is now cleared.
    assert_eq!(late.log().matches("this node cannot vote").count(), 1, "{}", late.log());
    assert_eq!(ask()["objection"], Value::Null);

    // Change the identity, as `solana vote-update-validator` does.
    let change = update_validator_identity(&account.pubkey(), &payer.pubkey(), &next.pubkey());
    send(&rpc, |hash| {
        Transaction::new_signed_with_payer(std::slice::from_ref(&change), Some(&payer.pubkey()), &[&payer, &next], hash)
    })
    .unwrap();
    assert_eq!(late.ends(Duration::from_secs(60)), Some(REFUSED), "{}", late.log());
    let log = late.log();
    let last = log.lines().last().unwrap_or_default();
    for part in ["error: ", &account.pubkey().to_string(), &next.pubkey().to_string(), "given back"] {
        assert!(last.contains(part), "{last:?} lacks {part:?}");
    }
    voter.still_runs();
}
