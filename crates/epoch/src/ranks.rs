//! Ranks the validators that may vote in an Alpenglow epoch. Certificates identify their signers by rank.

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

/// An epoch's voters in rank order. A voter's rank is its index in the signer bitmaps of certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(alias = "BLSPubkeyToRankMap")]
pub struct Ranks {
    voters: Vec<Voter>,
    by_node: HashMap<Pubkey, usize>,
    total_stake: u64,
}

impl Ranks {
    /// Ranks vote accounts by descending stake, and then by ascending BLS key. Accounts that share an identity or a BLS
    /// key are all omitted, because their votes would be ambiguous (epoch_stakes.rs: `BLSPubkeyToRankMap`).
    pub fn new(accounts: &VoteAccounts) -> Self {
        let staked: Vec<_> = accounts.iter().filter(|(_, stake, _)| *stake > 0).collect();
        // Decompressing a key takes 0.1 ms, and a block waits for all of them.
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

    /// Returns the voters, indexed by rank.
    pub fn voters(&self) -> &[Voter] {
        &self.voters
    }

    /// Returns the rank of the validator with this identity.
    pub fn rank_of(&self, node: &Pubkey) -> Option<usize> {
        self.by_node.get(node).copied()
    }

    /// Returns the total stake of the ranked voters.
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

    fn bls_key(n: u8) -> [u8; 48] {
        solana_bls_signatures::PubkeyCompressed::from(*solana_bls_signatures::Keypair::derive(&[n; 32]).unwrap().public)
            .0
    }

    #[test]
    fn most_stake_first_and_nobody_twice() {
        let account = |vote: u8, stake: u64, node: u8, bls: Option<[u8; 48]>| {
            (key(vote), (stake, vote_account(key(node), bls, 1)))
        };
        let mut equals = [bls_key(3), bls_key(4)];
        equals.sort_unstable();
        let accounts: VoteAccounts = [
            account(1, 10, 1, Some(bls_key(1))),
            account(2, 30, 2, Some(bls_key(2))),
            account(3, 20, 3, Some(equals[1])),
            account(4, 20, 4, Some(equals[0])),
            account(5, 0, 5, Some(bls_key(5))),
            account(6, 50, 6, None),
            account(7, 50, 7, Some([1; 48])),
            // Two accounts share an identity, and two share a BLS key.
            account(8, 50, 8, Some(bls_key(8))),
            account(9, 50, 8, Some(bls_key(9))),
            account(10, 50, 10, Some(bls_key(10))),
            account(11, 50, 11, Some(bls_key(10))),
        ]
        .into_iter()
        .collect();
        let ranks = Ranks::new(&accounts);
        assert_eq!(ranks.voters().iter().map(|voter| voter.vote).collect::<Vec<_>>(), [key(2), key(4), key(3), key(1)]);
        assert_eq!(ranks.total_stake(), 80);
        assert_eq!([2, 1, 8].map(|node| ranks.rank_of(&key(node))), [Some(0), Some(3), None]);
    }
}
