//! Describes the differences between our bank and agave's.

use {
    solana_account::{AccountSharedData, ReadableAccount},
    std::collections::BTreeSet,
    tandem_conformance::{BankResult, Outcome},
    tandem_types::{Pubkey, TransactionError, VersionedTransaction},
};

/// Describes how a transaction's outcome differs between the two banks, if it does.
pub fn compare_outcome(
    tx: &VersionedTransaction,
    ours: &Outcome,
    theirs: &Result<Outcome, TransactionError>,
) -> Option<String> {
    (theirs.as_ref() != Ok(ours)).then(|| format!("ours {ours:?}, agave's {theirs:?}: {tx:?}"))
}

/// Returns a line for each field in which the two frozen banks differ.
pub fn compare_result(ours: &BankResult, theirs: &BankResult) -> Vec<String> {
    let ours = with_revenue_merged(ours.clone(), theirs);
    macro_rules! fields {
        ($($name:ident),*) => {
            [$((ours.$name != theirs.$name)
                .then(|| format!("{}: ours {:?}, agave's {:?}", stringify!($name), ours.$name, theirs.$name))),*]
        };
    }
    fields!(hash, last_blockhash, capitalization, signature_count, transaction_count, cost, leader, rewards)
        .into_iter()
        .flatten()
        .collect()
}

/// Adds Tandem's block revenue rewards to its inflation rewards, because the agave version that this tool links reports
/// their sum. agave 4.5.0 reports them separately.
fn with_revenue_merged(mut ours: BankResult, theirs: &BankResult) -> BankResult {
    for mut revenue in Vec::from_iter(ours.rewards.extract_if(.., |reward| reward.1 == "BlockRevenueSharing")) {
        if let Some(inflation) = ours.rewards.iter_mut().find(|reward| reward.0 == revenue.0) {
            inflation.2 += revenue.2;
            continue;
        }
        if let Some(their_reward) = theirs.rewards.iter().find(|reward| reward.0 == revenue.0) {
            revenue.1.clone_from(&their_reward.1);
        }
        ours.rewards.push(revenue);
    }
    ours.rewards.sort();
    ours
}

/// Compares every account that either bank wrote in the block, and describes the differences.
pub fn compare_accounts(ours: &tandem_bank::Bank, theirs: &solana_runtime::bank::Bank) -> Vec<String> {
    let written = theirs.get_all_accounts_modified_since_parent();
    let keys: BTreeSet<Pubkey> = written.iter().map(|(key, ..)| *key).chain(ours.written_accounts()).collect();
    keys.iter().filter_map(|key| compare_account(key, ours.account(key), theirs.get_account(key))).collect()
}

fn compare_account(key: &Pubkey, ours: Option<AccountSharedData>, theirs: Option<AccountSharedData>) -> Option<String> {
    let (Some(ours), Some(theirs)) = (&ours, &theirs) else {
        let lamports = |account: &Option<AccountSharedData>| account.as_ref().map_or(0, ReadableAccount::lamports);
        return (lamports(&ours) != lamports(&theirs))
            .then(|| format!("account {key}: ours {ours:?}, agave's {theirs:?}"));
    };
    let head = |account: &AccountSharedData| {
        (account.lamports(), *account.owner(), account.executable(), account.data().len())
    };
    let first = ours.data().iter().zip(theirs.data()).position(|(ours, theirs)| ours != theirs);
    if head(ours) == head(theirs) && first.is_none() {
        return None;
    }
    let around = |data: &[u8]| first.map(|first| data[first & !7..data.len().min((first & !7) + 32)].to_vec());
    Some(format!(
        "account {key}: ours {:?}, agave's {:?}; data differ from byte {first:?} on: {:?}, {:?}",
        head(ours),
        head(theirs),
        around(ours.data()),
        around(theirs.data())
    ))
}
