//! Tests that each condition of a subscription filter selects the updates that Yellowstone's protocol specifies.

use {
    super::*,
    solana_account::WritableAccount,
    tandem_bank::{CommitInfo, TransactionBalances},
    tandem_types::{Signature, VersionedTransaction},
    yellowstone_grpc_proto::{
        cuckoo::CompressedAccountFilterSet,
        geyser::{
            subscribe_request_filter_accounts_filter::Filter, subscribe_request_filter_accounts_filter_lamports::Cmp,
            subscribe_request_filter_accounts_filter_memcmp::Data,
        },
    },
};

fn texts(keys: &[u8]) -> Vec<String> {
    keys.iter().map(|n| key(*n).to_string()).collect()
}

fn cuckoo(n: u8) -> Option<CuckooFilter> {
    let mut set = CompressedAccountFilterSet::with_capacity(100).unwrap();
    set.insert(key(n)).unwrap();
    Some(set.to_proto())
}

/// Returns a transaction with test keys `n` and 9. It changes the token balance of wallet `20 + n`, not of wallet 30.
fn transaction(n: u8) -> TransactionRecord {
    let message = solana_message::Message { account_keys: vec![key(n), key(9)], ..Default::default() };
    let (signature, message) = (Signature::from([n; 64]), solana_message::VersionedMessage::Legacy(message));
    let token = |account_index, owner, amount| {
        let (mint, owner, program_id) = (key(0), key(owner), key(0));
        tandem_bank::TokenBalance { account_index, mint, amount, owner, program_id, decimals: 0 }
    };
    let [pre_token, post_token] = [1, 2].map(|amount| vec![token(0, 20 + n, amount), token(1, 30, 5)]);
    let info = CommitInfo {
        signature,
        status: if n == 2 { Err(tandem_types::TransactionError::AccountNotFound) } else { Ok(()) },
        fee: 0,
        compute_units: 0,
        loaded_accounts_bytes: 0,
        is_simple_vote: n == 3,
        cost_units: None,
        unit_price: None,
        logs: None,
        inner_instructions: None,
        return_data: None,
        balances: Some(TransactionBalances { pre_token, post_token, ..Default::default() }),
        writes: None,
    };
    TransactionRecord::stored(VersionedTransaction { signatures: vec![signature], message }, &[], info)
}

async fn updates_of(request: SubscribeRequest) -> Vec<UpdateOneof> {
    let mut node = Node::start(Settings::default()).await;
    let mut writes = [write(1, 10, 4), write(2, 20, 165), write(3, 30, 165)];
    writes[0].1.data_as_mut_slice().copy_from_slice(&[1, 2, 3, 4]);
    writes[1].1.data_as_mut_slice()[108] = 1;
    writes[2].1.set_owner(key(101));
    let bank = node.create(1, None, &[write(1, 5, 0)][..usize::from(!request.blocks.is_empty())]);
    node.execute(bank, (1..=3).map(transaction).collect());
    node.freeze(bank, &writes);
    let updates = node.subscribe(SubscribeRequest { from_slot: Some(1), ..request }).await.drain().await;
    assert!(updates.iter().all(|update| update.filters == ["a"]));
    updates.into_iter().filter_map(|update| update.update_oneof).collect()
}

#[tokio::test]
async fn account_filters() {
    type Accounts = SubscribeRequestFilterAccounts;
    let only = |filter| Accounts {
        filters: vec![SubscribeRequestFilterAccountsFilter { filter: Some(filter) }],
        ..Default::default()
    };
    let memcmp =
        |offset, data| only(Filter::Memcmp(SubscribeRequestFilterAccountsFilterMemcmp { offset, data: Some(data) }));
    let lamports = |cmp| only(Filter::Lamports(SubscribeRequestFilterAccountsFilterLamports { cmp: Some(cmp) }));
    for (filter, expected) in [
        (Accounts::default(), &[1, 2, 3][..]),
        (Accounts { account: texts(&[1, 3]), owner: texts(&[100]), ..Default::default() }, &[1]),
        (Accounts { account: texts(&[1]), cuckoo_accounts_filter: cuckoo(3), ..Default::default() }, &[1, 3]),
        (Accounts { nonempty_txn_signature: Some(true), ..Default::default() }, &[]),
        (only(Filter::Datasize(165)), &[2, 3]),
        (only(Filter::TokenAccountState(true)), &[2]),
        (memcmp(1, Data::Bytes(vec![2, 3])), &[1]),
        (memcmp(3, Data::Base58("5".into())), &[1]),
        (memcmp(108, Data::Base64("AQ==".into())), &[2]),
        (memcmp(u64::MAX, Data::Bytes(vec![0])), &[]),
        (lamports(Cmp::Eq(20)), &[2]),
        (lamports(Cmp::Ne(20)), &[1, 3]),
        (lamports(Cmp::Lt(20)), &[1]),
        (lamports(Cmp::Gt(20)), &[3]),
    ] {
        let updates = updates_of(SubscribeRequest { accounts: one(filter.clone()), ..Default::default() }).await;
        let found = updates.into_iter().map(|update| match update {
            UpdateOneof::Account(update) => update.account.unwrap().pubkey[0],
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(found), expected, "{filter:?}");
    }
}

#[tokio::test]
async fn transaction_filters() {
    type Transactions = SubscribeRequestFilterTransactions;
    let wallet = |n, mode| Transactions { account_include: texts(&[n]), token_accounts: mode, ..Default::default() };
    for (filter, expected) in [
        (Transactions { vote: Some(false), ..Default::default() }, &[1, 2][..]),
        (Transactions { failed: Some(true), ..Default::default() }, &[2]),
        (Transactions { signature: Some(Signature::from([3; 64]).to_string()), ..Default::default() }, &[3]),
        (
            Transactions { account_include: texts(&[1]), cuckoo_account_include: cuckoo(2), ..Default::default() },
            &[1, 2],
        ),
        (Transactions { account_exclude: texts(&[1, 8]), ..Default::default() }, &[2, 3]),
        (Transactions { account_required: texts(&[2, 9]), ..Default::default() }, &[2]),
        (wallet(21, None), &[]),
        (wallet(21, Some(1)), &[1]),
        (wallet(30, Some(1)), &[]),
        (wallet(30, Some(0)), &[1, 2, 3]),
    ] {
        let (transactions, transactions_status) = (one(filter.clone()), one(filter.clone()));
        let updates = updates_of(SubscribeRequest { transactions, transactions_status, ..Default::default() }).await;
        let found = updates.chunks(2).map(|both| match both {
            [UpdateOneof::TransactionStatus(status), UpdateOneof::Transaction(whole)] => {
                let whole = whole.transaction.clone().unwrap();
                assert_eq!((&status.signature, status.index), (&whole.signature, whole.index));
                assert_eq!(status.err, whole.meta.unwrap().err);
                status.signature[0]
            }
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(found), expected, "{filter:?}");
    }
}

#[tokio::test]
async fn a_block_has_the_chosen_transactions_and_the_slices_of_the_last_writes() {
    let blocks = one(SubscribeRequestFilterBlocks {
        account_include: texts(&[1]),
        include_accounts: Some(true),
        ..Default::default()
    });
    let slices = [(0, 1), (2, 2), (4, 1)].map(|(offset, length)| SubscribeRequestAccountsDataSlice { offset, length });
    let updates =
        updates_of(SubscribeRequest { blocks, accounts_data_slice: slices.into(), ..Default::default() }).await;
    let [UpdateOneof::Block(block)] = &updates[..] else { panic!("{updates:?}") };
    assert_eq!((block.executed_transaction_count, block.updated_account_count, block.entries_count), (3, 3, 1));
    assert_eq!((block.transactions.len(), block.accounts.len(), block.entries.len()), (1, 1, 0));
    assert_eq!(block.accounts[0].data, [1, 3, 4]);
}
