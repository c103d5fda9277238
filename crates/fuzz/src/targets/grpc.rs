//! Fuzzes the parsing of Yellowstone gRPC subscription requests and of the Yellowstone plugin's configuration file.

use {
    crate::{Target, fixtures::pubkey},
    prost::Message,
    tandem_grpc::{FilterLimits, Filters, PluginConfig},
    yellowstone_grpc_proto::{
        cuckoo::CompressedAccountFilterSet,
        geyser::{
            subscribe_request_filter_accounts_filter::Filter, subscribe_request_filter_accounts_filter_memcmp::Data, *,
        },
    },
};

pub static TARGET: Target = Target { name: "grpc", check, seeds, heap_bytes_max: 64 << 20 };

/// Asserts that a bad subscription gets a short `INVALID_ARGUMENT` error, and is still refused with filter limits set.
fn check(input: &[u8]) -> bool {
    let is_config = str::from_utf8(input).is_ok_and(|text| PluginConfig::parse(text).is_ok());
    let Ok(request) = SubscribeRequest::decode(input) else { return is_config };
    let limits = [FilterLimits::default(), PluginConfig::parse(CONFIG).unwrap().settings.filter_limits];
    let [free, limited] = limits.map(|limits| Filters::new(request.clone(), &limits).err());
    for refusal in free.iter().chain(&limited) {
        assert!(
            refusal.code() == yellowstone_grpc_proto::tonic::Code::InvalidArgument && refusal.message().len() < 2_000
        );
    }
    assert!(free.is_none() || limited.is_some());
    is_config || free.is_none()
}

fn seeds() -> Vec<Vec<u8>> {
    let (addresses, mut set) = (vec![pubkey(1).to_string()], CompressedAccountFilterSet::with_capacity(8).unwrap());
    set.insert(pubkey(2)).unwrap();
    let memcmp = SubscribeRequestFilterAccountsFilterMemcmp { offset: 3, data: Some(Data::Base58("abc".into())) };
    let filters = [Filter::Memcmp(memcmp), Filter::Datasize(9)]
        .map(|it| SubscribeRequestFilterAccountsFilter { filter: Some(it) });
    let accounts =
        SubscribeRequestFilterAccounts { owner: addresses.clone(), filters: filters.into(), ..set.to_account_filter() };
    let transactions = SubscribeRequestFilterTransactions {
        account_required: addresses,
        token_accounts: Some(1),
        ..set.to_transaction_filter()
    };
    let request = SubscribeRequest {
        accounts: [("a".into(), accounts)].into(),
        transactions: [("t".into(), transactions)].into(),
        blocks: [("b".into(), set.to_block_filter())].into(),
        accounts_data_slice: vec![SubscribeRequestAccountsDataSlice { offset: 1, length: 2 }],
        commitment: Some(1),
        ..Default::default()
    };
    vec![request.encode_to_vec(), CONFIG.into()]
}

const CONFIG: &str = r#"{"grpc": {"address": "127.0.0.1:1", "x_token": "t", "compression": {"send": ["gzip"]},
    "filter_limits": {"blocks": {"max": "1_0", "account_include_reject": ["11111111111111111111111111111111"]},
    "accounts": {"any": false, "account_reject": ["11111111111111111111111111111111"]}}}}"#;
