//! Follows Tandem's gRPC stream through epochs, UpdateParent markers and duplicate blocks, and compares it with agave.

#[allow(dead_code, reason = "the tests of the pair use the rest")]
#[path = "../../../cluster/stream/mirror.rs"]
mod mirror;

use {
    super::{
        blocks::{Case, Delivery, Kind},
        driver::Driver,
    },
    crate::{AGAVE, TANDEM, spec},
    mirror::{Mirror, MirroredBlock},
    serde_json::{Value, json},
    std::collections::BTreeSet,
    tandem_env::exit::Failure,
    tandem_lab::{
        harness::{Ports, Stake},
        peer::Peer,
    },
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, TransactionError},
    yellowstone_grpc_proto::prelude::*,
};

#[test]
fn the_stream_gives_agaves_bank_hashes_and_transactions() -> Result<(), Failure> {
    let slots = std::env::var("TANDEM_TEST_SLOTS").map_or(2_000, |text| text.parse().unwrap());
    let (ports, spec) = (Ports::take(1)?, spec().epoch_slots(256).absent("lab", Stake::percent(42)));
    let spec = spec.agave(AGAVE, Stake::percent(29)).voter(TANDEM, Stake::percent(29));
    let spec = spec.genesis_flags("--vote-commission-percentage 10");
    let spec = spec.with(AGAVE, |node| node.flags("--enable-extended-tx-metadata-storage"));
    let flags = format!("--grpc-port {} --no-incremental-snapshots --snapshot-interval-slots 50", ports.first());
    let peer = Peer::start(spec.with(TANDEM, |node| node.flags(&flags)))?;
    let cases =
        Delivery::ALL.into_iter().flat_map(|delivery| Kind::WITH_ACTIVE_GATE.map(|kind| Case { kind, delivery }));
    let (mut driver, mut windows) = (Driver::new(peer, cases.collect()), (0..).map(|window| window * WINDOW));
    while !driver.join_window(windows.next().unwrap())? {}
    let archives = driver.peer.cluster.node(TANDEM).ledger.clone();
    while tandem_snapshot::find_highest(&archives).map_err(Failure::failed)?.is_none() {
        driver.run_window(windows.next().unwrap(), false)?;
    }
    let snapshot =
        tandem_block_processor::first_bank(Some(&archives), &driver.peer.cluster.genesis()?, u64::MAX, None)?.bank;
    println!("the client starts from the snapshot of slot {}", snapshot.slot());
    let mirror = Mirror::start_after(&snapshot, ports.first(), CommitmentLevel::Processed)?;
    for first in windows {
        if mirror.seen().blocks.len() >= slots {
            break;
        }
        driver.sends_duplicates = mirror.seen().replaced_banks < 3;
        driver.run_window(first, first % (16 * WINDOW) == 0)?;
    }
    let (mut cluster, last) = (driver.peer.cluster, *mirror.seen().blocks.keys().nth(slots - 1).unwrap());
    cluster.until("agave has finalized the slot", |it| Ok((it.node(AGAVE).finalized_slot()? >= last).then_some(())))?;
    let (seen, mut transactions, mut rewards) = (mirror.finish(&mut cluster, AGAVE, last)?, 0, 0);
    for (slot, block) in seen.blocks.range(..last) {
        let config = json!({ "maxSupportedTransactionVersion": 1, "encoding": "json" });
        compare(block, &cluster.node(AGAVE).call("getBlock", json!([slot, config]))?);
        transactions += block.transactions.len();
        let all = &block.meta.as_ref().unwrap().rewards.as_ref().unwrap().rewards;
        rewards += all.iter().filter(|reward| reward.reward_type() == RewardType::Staking).count();
    }
    println!(
        "{} blocks give agave's bank hash, with {rewards} stake rewards, {} banks cleared by UpdateParent and {} \
         replaced duplicates; {transactions} transactions equal agave's",
        seen.blocks.len(),
        seen.cleared_banks,
        seen.replaced_banks
    );
    assert!(
        seen.pauses.is_empty()
            && [rewards, seen.cleared_banks, seen.replaced_banks, transactions].iter().all(|it| *it > 0)
    );
    // The nodes keep different versions of a skipped duplicate block. The mirror has compared all finalized blocks.
    cluster.finish_below(snapshot.slot())
}

fn compare(block: &MirroredBlock, agave: &Value) {
    let (meta, text) = (block.meta.as_ref().unwrap(), |bytes: &Vec<u8>| bs58::encode(bytes).into_string());
    let ours =
        json!([meta.blockhash, meta.parent_blockhash, meta.block_time.unwrap().timestamp, block.transactions.len()]);
    let transactions = agave["transactions"].as_array().unwrap();
    assert_eq!(ours, json!([agave["blockhash"], agave["previousBlockhash"], agave["blockTime"], transactions.len()]));
    let ours =
        meta.rewards.iter().flat_map(|it| &it.rewards).map(|it| json!([it.pubkey, it.lamports, it.post_balance]));
    let theirs = agave["rewards"].as_array().unwrap().iter();
    let theirs = theirs.map(|it| json!([it["pubkey"], it["lamports"], it["postBalance"]]).to_string());
    assert_eq!(BTreeSet::from_iter(ours.map(|it| it.to_string())), theirs.collect(), "rewards of slot {}", meta.slot);
    for (ours, theirs) in block.transactions.iter().zip(transactions) {
        let (sent, meta) = (ours.transaction.as_ref().unwrap(), ours.meta.as_ref().unwrap());
        let message = sent.message.as_ref().unwrap();
        let error = meta.err.as_ref().map(|it| bincode::deserialize::<TransactionError>(&it.err).unwrap());
        for (pointer, value) in [
            ("/transaction/signatures", json!(Vec::from_iter(sent.signatures.iter().map(text)))),
            ("/transaction/message/accountKeys", json!(Vec::from_iter(message.account_keys.iter().map(text)))),
            ("/transaction/message/recentBlockhash", json!(text(&message.recent_blockhash))),
            ("/transaction/message/instructions/0/data", json!(text(&message.instructions[0].data))),
            ("/transaction/message/instructions/0/accounts", json!(message.instructions[0].accounts)),
            ("/meta/err", json!(error)),
            ("/meta/fee", json!(meta.fee)),
            ("/meta/preBalances", json!(meta.pre_balances)),
            ("/meta/postBalances", json!(meta.post_balances)),
            ("/meta/logMessages", json!(meta.log_messages)),
            ("/meta/computeUnitsConsumed", json!(meta.compute_units_consumed)),
            ("/meta/costUnits", json!(meta.cost_units)),
        ] {
            assert_eq!(theirs.pointer(pointer), Some(&value), "{pointer} of {}", text(&ours.signature));
        }
    }
}
