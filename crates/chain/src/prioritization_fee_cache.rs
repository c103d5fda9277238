//! Keeps each block's lowest compute unit prices, in micro-lamports, for `getRecentPrioritizationFees`, even after the
//! block has left memory (agave's prioritization_fee_cache.rs).

use {
    crate::record::{BlockRecord, TransactionRecord},
    std::collections::HashMap,
    tandem_types::Pubkey,
};

#[derive(Debug)]
pub struct PrioritizationFeeCache {
    lowest: u64,
    /// The lowest price paid to write each account, if it exceeds the block's lowest. Sorted by address.
    by_account: Vec<(Pubkey, u64)>,
}

impl PrioritizationFeeCache {
    /// Computes the lowest prices of a block. Returns `None` if it has only votes.
    pub(crate) fn of(block: &BlockRecord) -> Option<Self> {
        let paying = || block.transactions.iter().filter_map(|record| Some((record, record.info.unit_price?)));
        let lowest = paying().map(|(_, price)| price).min()?;
        let mut by_account: HashMap<&Pubkey, u64> = HashMap::new();
        for (record, price) in paying().filter(|(_, price)| *price > lowest) {
            written(record)
                .for_each(|key| _ = by_account.entry(key).and_modify(|it| *it = price.min(*it)).or_insert(price));
        }
        if !by_account.is_empty() {
            let cheap = paying().filter(|(_, price)| *price == lowest);
            cheap.flat_map(|(record, _)| written(record)).for_each(|key| _ = by_account.remove(key));
        }
        let mut by_account: Vec<_> = by_account.into_iter().map(|(key, price)| (*key, price)).collect();
        by_account.sort_unstable();
        Some(Self { lowest, by_account })
    }

    /// Returns this block's minimum fee for writing all `accounts`: the highest of its overall and per-account minima.
    pub fn price_to_write(&self, accounts: &[Pubkey]) -> u64 {
        let place = |account| self.by_account.binary_search_by_key(&account, |(key, _)| key).ok();
        accounts.iter().filter_map(place).map(|place| self.by_account[place].1).fold(self.lowest, u64::max)
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.by_account[..])
    }
}

fn written(record: &TransactionRecord) -> impl Iterator<Item = &Pubkey> {
    record.executed().into_iter().flat_map(|tx| {
        let keys = tx.message().account_keys().iter().enumerate();
        keys.filter(|(index, _)| tx.message().is_writable(*index)).map(|(_, key)| key)
    })
}
