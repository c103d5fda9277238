//! An epoch's validator stakes, and the stake thresholds of certificates.

use {
    std::{ops::RangeInclusive, time::Duration},
    tandem_types::Slot,
};

/// The slots, stakes and slot duration of one epoch. A validator's rank is valid only within that epoch.
#[derive(Clone, Debug)]
pub struct Epoch {
    pub slots: RangeInclusive<Slot>,
    pub stakes: Stakes,
    pub block_time: Duration,
}

/// The stake of each validator in an epoch, indexed by rank.
#[derive(Clone, Debug)]
pub struct Stakes {
    by_rank: Vec<u64>,
    total: u64,
}

impl Stakes {
    /// Creates the table from the stakes in rank order.
    pub fn new(by_rank: Vec<u64>) -> Self {
        let total = by_rank.iter().fold(0_u64, |sum, stake| sum.saturating_add(*stake));
        Self { by_rank, total }
    }

    pub(crate) fn of(&self, rank: usize) -> Option<u64> {
        self.by_rank.get(rank).copied()
    }

    /// Returns whether `stake` is at least `share` of the total. It does not round, so that all nodes agree.
    pub(crate) fn reaches(&self, stake: u64, share: Percent) -> bool {
        u128::from(stake) * 100 >= u128::from(self.total) * u128::from(share.0)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Percent(pub u8);

/// The stake that every certificate but fast finalization needs (agave-votor-messages 4.4.0 certificate.rs).
pub(crate) const CERTIFIED: Percent = Percent(60);
pub(crate) const FINALIZED_FAST: Percent = Percent(80);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_exact_however_large_the_stake() {
        let stakes = Stakes::new(vec![u64::MAX - 4]);
        let three_fifths = (u64::MAX - 4) / 5 * 3 + 1;
        assert!(stakes.reaches(three_fifths, CERTIFIED));
        assert!(!stakes.reaches(three_fifths - 1, CERTIFIED));
        let hundred = Stakes::new(vec![60, 40]);
        assert!(hundred.reaches(60, CERTIFIED) && !hundred.reaches(59, CERTIFIED));
    }
}
