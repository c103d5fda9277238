//! The RPC methods for the supply and the largest accounts.

use {
    crate::{context::Context, error::Reply, method_table::MethodTable, params::with_context, scans::Scan},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_rpc_client_types::{
        config::{RpcLargestAccountsConfig, RpcLargestAccountsFilter, RpcSupplyConfig},
        response::{Response, RpcAccountBalance, RpcSupply},
    },
    solana_sdk_ids::stake,
    solana_stake_interface::state::StakeStateV2,
    std::{
        cmp::Reverse,
        collections::{BinaryHeap, HashSet},
        sync::LazyLock,
    },
    tandem_accounts::Selection,
    tandem_bank::Bank,
    tandem_chain::clock,
    tandem_types::Pubkey,
};

/// Adds the supply methods to `table`.
pub fn register(table: &mut MethodTable) {
    table.scan("getSupply", |params, context, scan| {
        supply(context, scan, params.optional::<RpcSupplyConfig>()?.unwrap_or_default())
    });
    table.scan("getLargestAccounts", |params, context, scan| {
        largest_accounts(context, scan, params.optional::<RpcLargestAccountsConfig>()?.unwrap_or_default())
    });
}

fn supply(context: &Context, scan: &Scan<'_>, config: RpcSupplyConfig) -> Reply<Response<RpcSupply>> {
    let bank = context.bank(config.commitment);
    let held_back = held_back(scan, &bank)?;
    let (total, non_circulating) = (bank.capitalization(), lamports(&bank, &held_back));
    let non_circulating_accounts = match config.exclude_non_circulating_accounts_list {
        true => Vec::new(),
        false => held_back.iter().map(Pubkey::to_string).collect(),
    };
    let circulating = total.saturating_sub(non_circulating);
    Ok(with_context(&bank, RpcSupply { total, circulating, non_circulating, non_circulating_accounts }))
}

/// Returns the circulating supply in lamports.
pub fn circulating(scan: &Scan<'_>, bank: &Bank) -> Reply<u64> {
    Ok(bank.capitalization().saturating_sub(lamports(bank, &held_back(scan, bank)?)))
}

fn lamports(bank: &Bank, keys: &HashSet<Pubkey>) -> u64 {
    keys.iter().filter_map(|key| bank.account(key)).map(|account| account.lamports()).sum()
}

/// Returns the non-circulating accounts: mainnet's fixed list, and stakes that are locked up or have a listed
/// withdrawer (solana-runtime-4.4.0 non_circulating_supply.rs).
fn held_back(scan: &Scan<'_>, bank: &Bank) -> Reply<HashSet<Pubkey>> {
    let clock = clock(bank);
    let is_held = |account: &AccountSharedData| match bincode::deserialize(account.data()) {
        Ok(StakeStateV2::Initialized(meta) | StakeStateV2::Stake(meta, ..)) => {
            meta.lockup.is_in_force(&clock, None) || WITHDRAWERS.contains(&meta.authorized.withdrawer)
        }
        Ok(StakeStateV2::Uninitialized | StakeStateV2::RewardsPool) | Err(_) => false,
    };
    let mut held = ACCOUNTS.clone();
    scan.visit(bank, &Selection::program(stake::id()), |key, account| held.extend(is_held(account).then_some(*key)))?;
    Ok(held)
}

fn largest_accounts(
    context: &Context,
    scan: &Scan<'_>,
    config: RpcLargestAccountsConfig,
) -> Reply<Response<Vec<RpcAccountBalance>>> {
    let bank = context.bank(config.commitment);
    let held_back = config.filter.as_ref().map(|_| held_back(scan, &bank)).transpose()?.unwrap_or_default();
    let is_wanted = |key: &Pubkey| match config.filter {
        None => true,
        Some(RpcLargestAccountsFilter::Circulating) => !held_back.contains(key),
        Some(RpcLargestAccountsFilter::NonCirculating) => held_back.contains(key),
    };
    let mut largest = LargestAccounts::default();
    scan.visit(&bank, &Selection::default(), |key, account| {
        if is_wanted(key) {
            largest.offer(account.lamports(), *key);
        }
    })?;
    let balance = |(lamports, key): (u64, Pubkey)| RpcAccountBalance { address: key.to_string(), lamports };
    Ok(with_context(&bank, largest.descending().map(balance).collect()))
}

/// The twenty accounts with the largest amounts seen so far.
#[derive(Default)]
pub struct LargestAccounts(BinaryHeap<Reverse<(u64, Pubkey)>>);

impl LargestAccounts {
    /// Adds an account, and drops the smallest if there are more than twenty.
    pub fn offer(&mut self, amount: u64, key: Pubkey) {
        self.0.push(Reverse((amount, key)));
        if self.0.len() > LARGEST_SHOWN {
            self.0.pop();
        }
    }

    /// Returns the amounts and addresses, largest first.
    pub fn descending(self) -> impl Iterator<Item = (u64, Pubkey)> {
        self.0.into_sorted_vec().into_iter().map(|Reverse(entry)| entry)
    }
}

fn keys(text: &str) -> HashSet<Pubkey> {
    text.lines().map(|line| line.parse().expect("invariant: a key in each line")).collect()
}

static ACCOUNTS: LazyLock<HashSet<Pubkey>> = LazyLock::new(|| keys(include_str!("supply/accounts.txt")));
static WITHDRAWERS: LazyLock<HashSet<Pubkey>> = LazyLock::new(|| keys(include_str!("supply/withdrawers.txt")));
/// The number of accounts that `getLargestAccounts` returns (agave request.rs: NUM_LARGEST_ACCOUNTS).
const LARGEST_SHOWN: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_twenty_largest_come_in_order() {
        let mut largest = LargestAccounts::default();
        (0..100u64).for_each(|amount| largest.offer(amount * 7 % 100, Pubkey::default()));
        let amounts: Vec<u64> = largest.descending().map(|(amount, _)| amount).collect();
        assert_eq!(amounts, (80..100).rev().collect::<Vec<u64>>());
    }

    #[test]
    fn the_named_keys_can_be_read() {
        assert!(ACCOUNTS.len() > 100 && WITHDRAWERS.len() > 5);
    }
}
