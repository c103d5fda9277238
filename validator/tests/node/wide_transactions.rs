//! SIMD-0596 with real processes: a version 1 transaction of 96 accounts goes from the RPC of a follower over QUIC to
//! the leader, comes back in a block, and is still in the follower's history after a restart.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    solana_feature_gate_interface::{self as feature, Feature},
    tandem_admin::rpc_client::RpcError,
    tandem_genesis::Genesis,
    tandem_lab::harness::Bench,
    tandem_types::{Hash, Keypair, Pubkey, Signer},
};

#[test]
fn a_transaction_of_96_accounts_is_sent_executed_replayed_and_stored() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    make_ledgers(&bench);
    let payer = tandem_identity::read_keypair_file(&bench.path("f.json")).expect("the faucet's key");
    let mut leader = bench.start(&format!("--gossip-port {} --allow-private-addr", bench.port(31)));
    let start_follower = || {
        let flags = format!(
            "-l @follower -i @follower.json --no-voting --entrypoint 127.0.0.1:{} --allow-private-addr \
             --bind-address 127.0.0.1 --dynamic-port-range {}-{} --rpc-port {} --enable-rpc-transaction-history",
            bench.port(31),
            bench.port(50),
            bench.port(80),
            bench.port(40),
        );
        bench.spawn("follower.log", bench.command(&flags))
    };
    let mut follower = start_follower();
    let rpc = bench.rpc(bench.port(40));
    let ask = |method: &str, params: Value| rpc.call::<Value>(method, params).unwrap_or_default();
    follower.wait_until("it follows", || {
        ask("getSlot", json!([])).as_u64() > Some(2) && ask("getHealth", json!([])) == "ok"
    });

    let blockhash = ask("getLatestBlockhash", json!([]))["value"]["blockhash"].take();
    let blockhash: Hash = blockhash.as_str().and_then(|text| text.parse().ok()).expect("a blockhash");
    let signed = |accounts: u8| {
        let message = message(&payer.pubkey(), &blockhash, accounts);
        BASE64_STANDARD.encode([&message[..], payer.sign_message(&message).as_ref()].concat())
    };
    let base64 = json!({ "encoding": "base64" });
    for method in ["simulateTransaction", "sendTransaction"] {
        let refused = rpc.call::<Value>(method, json!([signed(97), base64]));
        assert!(matches!(refused, Err(RpcError::Refused { code: INVALID_PARAMS, .. })), "{method}: {refused:?}");
    }
    let fee = ask("getFeeForMessage", json!([BASE64_STANDARD.encode(message(&payer.pubkey(), &blockhash, 96))]));
    assert_eq!(fee["value"], 5_000);
    let simulated = ask("simulateTransaction", json!([signed(96), base64]))["value"].take();
    assert_eq!((&simulated["err"], &simulated["postBalances"][95]), (&Value::Null, &json!(LAMPORTS)), "{simulated}");

    let mut signature = Value::Null;
    follower.wait_until("it takes the transaction", || {
        signature = ask("sendTransaction", json!([signed(96), base64]));
        !signature.is_null()
    });
    let fetch = |encoding: &str| {
        ask("getTransaction", json!([signature, { "encoding": encoding, "maxSupportedTransactionVersion": 1 }]))
    };
    follower.wait_until("the transaction is finalized", || !fetch("base64").is_null());
    let check_history = || {
        let (binary, parsed) = (fetch("base64"), fetch("jsonParsed"));
        assert_eq!(binary["transaction"][0], signed(96));
        assert_eq!((&binary["meta"]["err"], &binary["meta"]["postBalances"][95]), (&Value::Null, &json!(LAMPORTS)));
        assert_eq!(parsed["transaction"]["message"]["accountKeys"][95]["pubkey"], account(95).to_string());
        assert_eq!(ask("getSignaturesForAddress", json!([account(95).to_string()]))[0]["signature"], signature);
        let block = ask("getBlock", json!([binary["slot"], { "maxSupportedTransactionVersion": 1 }]));
        assert_eq!(block["transactions"][0]["transaction"]["signatures"][0], signature);
    };
    check_history();

    follower.ask_to_end();
    assert_eq!(follower.ends(std::time::Duration::from_secs(60)), Some(0));
    let mut follower = start_follower();
    follower.wait_until("it has the transaction again", || !fetch("base64").is_null());
    check_history();
    leader.still_runs();
}

/// Writes an Alpenglow genesis with the gate active into both ledgers, and the follower's key.
fn make_ledgers(bench: &Bench) {
    bench.make_genesis("ledger", "");
    let mut config = Genesis::load(&bench.path("ledger")).expect("a genesis").config;
    let active = feature::create_account(&Feature { activated_at: Some(0) }, 1_000_000);
    config.accounts.insert(SIMD_0596, active.into());
    let genesis = Genesis::new(config).expect("a genesis");
    for ledger in ["ledger", "follower"] {
        genesis.write(&bench.path(ledger)).expect("a ledger folder");
    }
    tandem_identity::write_keypair_file(&Keypair::new(), &bench.path("follower.json")).expect("a key file");
}

/// Returns a version 1 message in the wire format of SIMD-0385. Its one instruction pays the last of its accounts.
fn message(payer: &Pubkey, blockhash: &Hash, accounts: u8) -> Vec<u8> {
    const VERSION_1: u8 = 0x81;
    const UNIT_LIMIT_AND_DATA_LIMIT: u32 = 0b1100;
    const SYSTEM_TRANSFER: u32 = 2;
    let system_program = Pubkey::default();
    // One signature, and no read-only accounts.
    let mut bytes = vec![VERSION_1, 1, 0, 0];
    bytes.extend(UNIT_LIMIT_AND_DATA_LIMIT.to_le_bytes());
    bytes.extend(blockhash.to_bytes());
    bytes.extend([1, accounts]);
    bytes.extend([*payer, system_program].into_iter().chain((2..accounts).map(account)).flat_map(|key| key.to_bytes()));
    bytes.extend([10_000_u32, 1 << 20].into_iter().flat_map(u32::to_le_bytes));
    // The instruction has program 1, two accounts and 12 bytes of data.
    bytes.extend([1, 2, 12, 0]);
    bytes.extend([0, accounts - 1]);
    bytes.extend(SYSTEM_TRANSFER.to_le_bytes());
    bytes.extend(LAMPORTS.to_le_bytes());
    bytes
}

fn account(index: u8) -> Pubkey {
    Pubkey::new_from_array([index; 32])
}

const SIMD_0596: Pubkey = Pubkey::from_str_const("8ZVMrzG6pPBREHMbHNyrErKJsXA7b1vg9e1iycSooCeY");
const LAMPORTS: u64 = 1_000_000_000;
const INVALID_PARAMS: i64 = -32_602;
