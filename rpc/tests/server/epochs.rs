//! Tests the RPC methods for leader schedules, stakes and rewards.

use {
    crate::{
        http::read,
        node::{Node, SOL, key},
    },
    serde_json::{Value, json},
    solana_epoch_info::EpochInfo,
    solana_rpc_client_types::response::{RpcLeaderSchedule, RpcVoteAccountStatus},
    tandem_genesis::bls_pubkey,
};

#[test]
fn epochs_leaders_and_votes() {
    let node = Node::start();
    let bank = node.block(&[]);
    node.confirm(&bank);
    let info: EpochInfo = read(node.result("getEpochInfo", json!([{ "commitment": "confirmed" }])));
    assert_eq!((info.epoch, info.slot_index, info.slots_in_epoch, info.block_height), (0, 1, 64, 1));
    let schedule: RpcLeaderSchedule = read(node.result("getLeaderSchedule", json!([])));
    assert_eq!(schedule[&node.identity.to_string()], (0..64).collect::<Vec<usize>>());
    assert_eq!(node.result("getLeaderSchedule", json!([64 * 9])), Value::Null);
    let other = json!([null, { "identity": key(77).to_string() }]);
    assert_eq!(node.error("getLeaderSchedule", other)["code"], -32022);
    let by_vote_account = json!([null, { "identity": node.identity.to_string(), "keyByVoteAccount": true }]);
    let schedule: RpcLeaderSchedule = read(node.result("getLeaderSchedule", by_vote_account));
    assert_eq!(schedule[&node.vote.to_string()].len(), 64);
    assert_eq!(
        node.result("getSlotLeaders", json!([3, 2])),
        json!([node.identity.to_string(), node.identity.to_string()])
    );
    assert_eq!(node.error("getSlotLeaders", json!([64 * 9, 1]))["code"], -32602);
    assert_eq!(node.result("getSlotLeader", json!([])), node.identity.to_string());
    let votes: RpcVoteAccountStatus = read(node.result("getVoteAccounts", json!([])));
    // The validator has not voted yet.
    assert_eq!(votes.current, []);
    assert_eq!(votes.delinquent[0].vote_pubkey, node.vote.to_string());
    assert_eq!(votes.delinquent[0].inflation_rewards_commission_bps, Some(10_000));
    assert!(votes.delinquent[0].activated_stake > 999 * SOL && votes.delinquent[0].epoch_vote_account);
    let production = node.result("getBlockProduction", json!([{ "commitment": "confirmed" }]));
    assert_eq!(production["value"]["byIdentity"][node.identity.to_string()], json!([2, 2]));
    assert_eq!(node.result("getStakeMinimumDelegation", json!([]))["value"], SOL);
    assert!(node.result("getInflationRate", json!([]))["total"].as_f64().unwrap() > 0.0);
}

/// Checks the rank map of Alpenglow voters. Epochs have 64 slots here, and the next epoch's stakes are known.
#[test]
fn who_may_vote_under_alpenglow_by_rank() {
    let node = Node::start();
    let ask = |params: Value| node.result("getVatActiveSetRankMap", params);
    let map = ask(json!([5]));
    let (total, voters) = (&map["value"]["totalStake"], map["value"]["validators"].as_array().unwrap());
    let bls = bs58::encode(bls_pubkey(&node.faucet).unwrap()).into_string();
    let voter = json!({
        "rank": 0, "votePubkey": node.vote.to_string(), "nodePubkey": node.identity.to_string(),
        "blsPubkeyCompressed": bls, "stake": total,
    });
    assert_eq!((&map["context"]["slot"], &map["value"]["epoch"], voters), (&json!(0), &json!(0), &vec![voter]));
    assert!(total.as_u64().unwrap() > 999 * SOL, "{total}");
    assert_eq!(node.result("getRankMap", json!([5])), map, "the name of the first versions");
    assert_eq!(ask(json!([64]))["value"]["epoch"], 1);
    assert_eq!(ask(json!([64 * 9]))["value"], Value::Null);
    assert_eq!(ask(json!([5, { "identity": node.identity.to_string() }])), map);
    let other = ask(json!([5, { "identity": key(77).to_string() }]));
    assert_eq!((&other["value"]["totalStake"], &other["value"]["validators"]), (total, &json!([])));

    let refused = |params: Value| node.error("getVatActiveSetRankMap", params)["code"].clone();
    assert_eq!(refused(json!([5, { "minContextSlot": 1 }])), -32016);
    for nonsense in
        [json!([]), json!(["x"]), json!([5, { "identity": "x" }]), json!([5, { "commitment": "processed" }])]
    {
        assert_eq!(refused(nonsense.clone()), -32602, "{nonsense}");
    }
}

#[test]
fn stakes_are_paid_in_the_blocks_after_the_first_of_an_epoch() {
    let node = Node::start();
    let banks: Vec<_> = (0..66).map(|_| node.block(&[])).collect();
    let ask = |epoch: u64| json!([[node.stake.to_string(), node.vote.to_string()], { "epoch": epoch, "commitment": "confirmed" }]);
    node.confirm(&banks[62]);
    assert_eq!(node.error("getInflationReward", ask(0))["code"], -32004, "the next epoch has not begun");
    // Slot 64 is the first of epoch 1, and pays nobody but leaders and voters.
    node.confirm(&banks[63]);
    let error = node.error("getInflationReward", ask(0));
    let numbers = json!({ "currentBlockHeight": 64, "rewardsCompleteBlockHeight": 66, "slot": 64 });
    assert_eq!((&error["code"], &error["data"]), (&json!(-32017), &numbers));
    let block = node.result("getBlock", json!([64, { "commitment": "confirmed" }]));
    assert_eq!((&block["numRewardPartitions"], &block["blockHeight"]), (&json!(1), &json!(64)));
    node.confirm(&banks[64]);
    let many = vec![node.stake.to_string(); 33];
    assert_eq!(node.error("getInflationReward", json!([many]))["code"], -32602);
    // Nobody has voted, so nobody has earned anything.
    assert_eq!(node.result("getInflationReward", ask(0)), json!([null, null]));
    assert!(node.result("getBlock", json!([65, { "commitment": "confirmed" }])).get("numRewardPartitions").is_none());
}

/// Checks that a version 5 vote account, which no cluster has yet, is served like those of earlier versions.
#[test]
fn a_vote_account_with_a_place_is_shown_like_others() {
    let node = Node::start();
    let vote = key(13).to_string();
    let wanted = json!([{ "votePubkey": vote, "keepUnstakedDelinquents": true }]);
    let votes: RpcVoteAccountStatus = read(node.result("getVoteAccounts", wanted));
    let [account] = &[votes.current, votes.delinquent].concat()[..] else { panic!("one account") };
    assert_eq!((&account.node_pubkey, account.last_vote, account.root_slot), (&key(10).to_string(), 0, 0));
    assert_eq!((account.commission, account.inflation_rewards_commission_bps), (13, Some(1_234)));

    let shown = &node.result("getAccountInfo", json!([vote, { "encoding": "jsonParsed" }]))["value"];
    assert_eq!(
        (&shown["space"], &shown["data"]["space"], &shown["data"]["program"]),
        (&json!(951), &json!(951), &json!("vote"))
    );
    let info = &shown["data"]["parsed"]["info"];
    assert_eq!((&info["nodePubkey"], &info["rootSlot"]), (&json!(key(10).to_string()), &json!(null)));
    assert_eq!(info["votes"], json!([{ "slot": 0, "confirmationCount": 1, "latency": 0 }]));
    assert_eq!(info["inflationRewardsCommissionBps"], 1_234);
    // The bytes are those on chain.
    let bytes = &node.result("getAccountInfo", json!([vote, { "encoding": "base64" }]))["value"]["data"][0];
    assert!(bytes.as_str().is_some_and(|text| text.starts_with("BAAAAAoK") && text.len() == 951_usize.div_ceil(3) * 4));
}
