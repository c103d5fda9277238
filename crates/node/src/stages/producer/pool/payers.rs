//! Tracks each fee payer's queued transactions, so that a payer cannot queue more than its balance can pay fees for.

use {
    super::Work,
    ahash::AHashMap,
    std::{
        cmp::Reverse,
        collections::{BTreeSet, hash_map::Entry},
    },
    tandem_types::Pubkey,
};

#[derive(Default)]
pub(super) struct Payers(AHashMap<Pubkey, Offers>);

#[derive(Default)]
struct Offers {
    fees: u128,
    /// The priority and id of each queued transaction of one fee payer: highest priority first, then oldest.
    ranked: BTreeSet<(Reverse<u64>, u64)>,
}

impl Payers {
    pub(super) fn add(&mut self, work: &Work) {
        let Some((payer, fee)) = work.fee else { return };
        let offers = self.0.entry(payer).or_default();
        offers.fees += u128::from(fee);
        offers.ranked.insert((Reverse(work.priority), work.id));
    }

    pub(super) fn remove(&mut self, work: &Work) {
        let Some((payer, fee)) = work.fee else { return };
        let Entry::Occupied(mut offers) = self.0.entry(payer) else { panic!("a waiting transaction has a payer") };
        offers.get_mut().fees -= u128::from(fee);
        offers.get_mut().ranked.remove(&(Reverse(work.priority), work.id));
        if offers.get().ranked.is_empty() {
            offers.remove();
        }
    }

    /// Returns the ids of the payer's queued transactions, best first, if their fees together exceed `spendable`.
    pub(super) fn overdrawn(&self, payer: &Pubkey, spendable: u64) -> impl DoubleEndedIterator<Item = u64> {
        let offers = self.0.get(payer).filter(|offers| offers.fees > u128::from(spendable));
        offers.into_iter().flat_map(|offers| &offers.ranked).map(|(_, id)| *id)
    }
}
