//! Who may vote under Alpenglow in an epoch, in the order that certificates count them by.

use {
    crate::vote_accounts::VoteAccounts,
    rayon::prelude::*,
    std::{cmp::Reverse, collections::HashMap, hash::Hash},
    tandem_bls::BlsPublicKey,
    tandem_types::Pubkey,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Voter {
    pub vote: Pubkey,
    pub node: Pubkey,
    pub stake: u64,
    pub key: BlsPublicKey,
}

/// A voter's rank is its place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ranks {
    voters: Vec<Voter>,
    by_node: HashMap<Pubkey, usize>,
    total_stake: u64,
}

impl Ranks {
    /// From an epoch's stakes: most stake first, among equals the lower key. Two vote accounts with one node, or with one key, are both
    /// left out: nobody could say whose vote it was (runtime/src/epoch_stakes.rs: BLSPubkeyToRankMap).
    pub fn new(accounts: &VoteAccounts) -> Self {
        let staked: Vec<_> = accounts.iter().filter(|(_, stake, _)| *stake > 0).collect();
        // Reading a key takes a tenth of a millisecond, and a block waits for all of them.
        let candidates: Vec<(Voter, [u8; 48])> = staked
            .into_par_iter()
            .filter_map(|(vote, stake, account)| {
                let compressed = account.state().bls_pubkey?;
                let key = BlsPublicKey::read(compressed)?;
                Some((Voter { vote: *vote, node: *account.node(), stake, key }, compressed))
            })
            .collect();
        let (nodes, keys) =
            (counts(candidates.iter().map(|(voter, _)| voter.node)), counts(candidates.iter().map(|(_, key)| *key)));
        let mut ranked: Vec<_> =
            candidates.into_iter().filter(|(voter, key)| nodes[&voter.node] == 1 && keys[key] == 1).collect();
        ranked.sort_unstable_by_key(|(voter, key)| (Reverse(voter.stake), *key));
        let voters: Vec<Voter> = ranked.into_iter().map(|(voter, _)| voter).collect();
        let total_stake = voters.iter().fold(0_u64, |sum, voter| sum.saturating_add(voter.stake));
        let by_node = voters.iter().enumerate().map(|(rank, voter)| (voter.node, rank)).collect();
        Self { voters, by_node, total_stake }
    }

    /// By rank.
    pub fn voters(&self) -> &[Voter] {
        &self.voters
    }

    /// Who votes with this identity.
    pub fn rank_of(&self, node: &Pubkey) -> Option<usize> {
        self.by_node.get(node).copied()
    }

    /// Of those that have a rank.
    pub fn total_stake(&self) -> u64 {
        self.total_stake
    }
}

fn counts<T: Eq + Hash>(items: impl Iterator<Item = T>) -> HashMap<T, usize> {
    let mut counts = HashMap::new();
    items.for_each(|item| *counts.entry(item).or_default() += 1);
    counts
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::test_accounts::{key, vote_account},
    };

    /// Points of the curve, by a number.
    fn point(n: u8) -> [u8; 48] {
        solana_bls_signatures::PubkeyCompressed::from(*solana_bls_signatures::Keypair::derive(&[n; 32]).unwrap().public)
            .0
    }

    #[test]
    fn most_stake_first_and_nobody_twice() {
        let account = |vote: u8, stake: u64, node: u8, bls: Option<[u8; 48]>| {
            (key(vote), (stake, vote_account(key(node), bls, 1)))
        };
        let mut equals = [point(3), point(4)];
        equals.sort_unstable();
        let accounts: VoteAccounts = [
            account(1, 10, 1, Some(point(1))),
            account(2, 30, 2, Some(point(2))),
            account(3, 20, 3, Some(equals[1])),
            account(4, 20, 4, Some(equals[0])),
            account(5, 0, 5, Some(point(5))),
            account(6, 50, 6, None),
            account(7, 50, 7, Some([1; 48])),
            // One node, and one key, for two.
            account(8, 50, 8, Some(point(8))),
            account(9, 50, 8, Some(point(9))),
            account(10, 50, 10, Some(point(10))),
            account(11, 50, 11, Some(point(10))),
        ]
        .into_iter()
        .collect();
        let ranks = Ranks::new(&accounts);
        assert_eq!(ranks.voters().iter().map(|voter| voter.vote).collect::<Vec<_>>(), [key(2), key(4), key(3), key(1)]);
        assert_eq!(ranks.total_stake(), 80);
        assert_eq!([2, 1, 8].map(|node| ranks.rank_of(&key(node))), [Some(0), Some(3), None]);
    }
}
