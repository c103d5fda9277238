//! Whether the votes of a vote account count, as far ahead as a bank can tell.

use {
    crate::Bank,
    tandem_epoch::{Uncounted, admission_balance_min},
    tandem_types::{Epoch, Pubkey, Slot},
};

/// Of one epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Standing {
    pub epoch: Epoch,
    /// `None`: its votes count.
    pub obstacle: Option<Uncounted>,
}

impl Bank {
    /// Whose votes count as this account's, and who makes its blocks. Under Alpenglow that is settled when the epoch's stakes are taken: what
    /// `vote-update-validator` says holds one or two epochs later.
    pub fn identity_of(&self, vote: &Pubkey) -> Option<Pubkey> {
        let named = self.vote_accounts().get(vote).map(|account| *account.node())?;
        let stakes = self.epoch_stakes.get(&self.epoch).filter(|_| self.is_alpenglow());
        Some(stakes.and_then(|entry| entry.stakes.node_of(vote)).copied().unwrap_or(named))
    }

    /// From which epoch on the account's votes are to count as another identity's, and whose.
    pub fn next_identity(&self, vote: &Pubkey) -> Option<(Epoch, Pubkey)> {
        let now = self.identity_of(vote).filter(|_| self.is_alpenglow())?;
        let settled = self.epoch_stakes.range(self.epoch + 1..);
        let settled = settled.filter_map(|(epoch, entry)| Some((*epoch, *entry.stakes.node_of(vote)?)));
        let named = self.vote_accounts().get(vote).map(|account| (self.next_taking(), *account.node()));
        settled.chain(named).find(|(_, node)| *node != now)
    }

    /// The epoch whose stakes are taken next.
    fn next_taking(&self) -> Epoch {
        self.chain.epoch_schedule.get_leader_schedule_epoch(self.slot).saturating_add(1)
    }

    /// The key that votes of `vote` for this slot are checked with. `None`: they are not counted then.
    pub fn bls_key(&self, vote: &Pubkey, slot: Slot) -> Option<[u8; 48]> {
        let entry = self.epoch_stakes.get(&self.epoch_schedule().get_epoch(slot)).filter(|_| self.is_alpenglow())?;
        let is_counted = entry.ranks().voters().iter().any(|voter| voter.vote == *vote);
        entry.stakes.vote_accounts().get(vote).filter(|_| is_counted)?.state().bls_pubkey
    }

    /// From this bank's epoch on, the last being the one whose stakes are taken next: there it is as if that were now.
    pub fn standing(&self, vote: &Pubkey) -> Vec<Standing> {
        let settled = self.epoch_stakes.range(self.epoch..).map(|(epoch, entry)| {
            // Who was not admitted is not among them, and why is not known any more.
            let obstacle = entry.stakes.vote_accounts().obstacle(vote, |_| 0, false);
            Standing { epoch: *epoch, obstacle }
        });
        let mut all: Vec<Standing> = settled.collect();
        let params = self.slot_params.at(self.slot);
        let balance_min = |bytes| admission_balance_min(&self.rent, &self.epoch_features, params, bytes);
        let obstacle = self.vote_accounts().obstacle(vote, balance_min, self.epoch_features.block_revenue_sharing);
        all.push(Standing { epoch: self.next_taking(), obstacle });
        all
    }
}
