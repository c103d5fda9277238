//! The stakes of one epoch. They are fixed with its leader schedule, and ignore later changes to accounts.

use {
    crate::{vote_account::VoteAccount, vote_accounts::VoteAccounts},
    std::{collections::BTreeMap, sync::Arc},
    tandem_types::{Epoch, Pubkey},
};

/// The vote accounts of one identity that have an authorized voter in the epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeVoteAccounts {
    /// The addresses of the vote accounts, in ascending order.
    pub vote_accounts: Vec<Pubkey>,
    pub stake: u64,
}

/// The vote accounts, stakes and authorized voters that apply in one epoch. It is cheap to clone.
#[derive(Clone, PartialEq, Debug)]
pub struct EpochStakes {
    epoch: Epoch,
    vote_accounts: VoteAccounts,
    total_stake: u64,
    nodes: Arc<BTreeMap<Pubkey, NodeVoteAccounts>>,
    staked_nodes: Arc<BTreeMap<Pubkey, u64>>,
    authorized_voters: Arc<BTreeMap<Pubkey, Pubkey>>,
}

impl EpochStakes {
    /// Creates the stakes that apply in `epoch`, which is the leader schedule epoch and not the current one.
    pub fn new(epoch: Epoch, vote_accounts: VoteAccounts) -> Self {
        let mut total_stake = 0_u64;
        let mut nodes = BTreeMap::<Pubkey, NodeVoteAccounts>::new();
        let mut authorized_voters = BTreeMap::new();
        for (vote, stake, account) in vote_accounts.iter().filter(|(_, stake, _)| *stake > 0) {
            total_stake = total_stake.saturating_add(stake);
            if let Some(voter) = account.state().authorized_voter(epoch) {
                let node = nodes.entry(*account.node()).or_default();
                node.stake = node.stake.saturating_add(stake);
                node.vote_accounts.push(*vote);
                authorized_voters.insert(*vote, *voter);
            }
        }
        let staked_nodes = Arc::new(vote_accounts.staked_nodes());
        Self {
            epoch,
            vote_accounts,
            total_stake,
            nodes: Arc::new(nodes),
            staked_nodes,
            authorized_voters: Arc::new(authorized_voters),
        }
    }

    /// Returns the epoch in which these stakes apply.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the vote accounts that were admitted to the epoch (SIMD-0357), as they were when its stakes were fixed.
    pub fn vote_accounts(&self) -> &VoteAccounts {
        &self.vote_accounts
    }

    /// Returns the total stake of the epoch's vote accounts, in lamports.
    pub fn total_stake(&self) -> u64 {
        self.total_stake
    }

    /// Returns a vote account's stake and content.
    pub fn vote_account(&self, vote: &Pubkey) -> Option<(u64, &VoteAccount)> {
        self.vote_accounts.get(vote).map(|account| (self.vote_accounts.stake(vote), account))
    }

    /// Returns a vote account's stake, or 0 if the account is not in this epoch's stakes.
    pub fn vote_account_stake(&self, vote: &Pubkey) -> u64 {
        self.vote_accounts.stake(vote)
    }

    /// Returns the validator identity of a vote account.
    pub fn node_of(&self, vote: &Pubkey) -> Option<&Pubkey> {
        self.vote_accounts.get(vote).map(VoteAccount::node)
    }

    /// Returns the key that may sign this vote account's votes in the epoch.
    pub fn authorized_voter(&self, vote: &Pubkey) -> Option<&Pubkey> {
        self.authorized_voters.get(vote)
    }

    /// Returns the authorized voter of each staked vote account.
    pub fn authorized_voters(&self) -> &Arc<BTreeMap<Pubkey, Pubkey>> {
        &self.authorized_voters
    }

    /// Returns the staked vote accounts that have an authorized voter, grouped by identity.
    pub fn nodes(&self) -> &Arc<BTreeMap<Pubkey, NodeVoteAccounts>> {
        &self.nodes
    }

    /// Returns an identity's stake in vote accounts that have an authorized voter.
    pub fn node_stake(&self, node: &Pubkey) -> Option<u64> {
        self.nodes.get(node).map(|node| node.stake)
    }

    /// Returns each identity's stake for Turbine and gossip, including vote accounts without an authorized voter.
    pub fn staked_nodes(&self) -> &Arc<BTreeMap<Pubkey, u64>> {
        &self.staked_nodes
    }
}

/// The number of epochs whose stakes a bank keeps (bank.rs: `MAX_LEADER_SCHEDULE_STAKES`).
pub const MAX_EPOCH_STAKES_KEPT: u64 = 5;

#[cfg(test)]
mod tests {
    use {super::*, crate::test_accounts::vote_account_with_voters};

    #[test]
    fn sums_by_node_and_by_account() {
        let node = Pubkey::new_from_array([9; 32]);
        let voter = Pubkey::new_from_array([8; 32]);
        let votes = [1, 2, 3, 4].map(|key| Pubkey::new_from_array([key; 32]));
        let stakes = EpochStakes::new(
            7,
            [
                (votes[0], (10, vote_account_with_voters(node, &[(3, node), (7, voter)]))),
                (votes[1], (20, vote_account_with_voters(node, &[(8, voter)]))),
                (votes[2], (5, vote_account_with_voters(voter, &[(0, voter)]))),
                (votes[3], (0, vote_account_with_voters(node, &[(0, voter)]))),
            ]
            .into_iter()
            .collect(),
        );
        assert_eq!(stakes.total_stake(), 35);
        assert_eq!(stakes.authorized_voter(&votes[0]), Some(&voter));
        // The second account has no authorized voter before epoch 8, but its stake still counts for Turbine.
        assert_eq!(stakes.authorized_voter(&votes[1]), None);
        assert_eq!(stakes.node_stake(&node), Some(10));
        assert_eq!(stakes.staked_nodes()[&node], 30);
        assert_eq!(stakes.nodes()[&node].vote_accounts, [votes[0]]);
        assert_eq!(stakes.authorized_voter(&votes[3]), None);
        assert_eq!(stakes.node_of(&votes[2]), Some(&voter));
    }
}
