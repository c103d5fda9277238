//! Finds the bank hash that over two thirds of the stake voted for under Tower BFT, to compare it with ours.
//!
//! The votes are read from the blocks as signed transactions. Their outcome in our bank cannot be used, because the
//! vote program rejects every vote for a hash that differs from ours.

use {
    super::compare::{ClusterBlock, Evidence, PENDING_SLOTS_MAX},
    crate::stages::observe::seen_vote,
    std::collections::{BTreeMap, HashMap, HashSet},
    tandem_bank::Bank,
    tandem_commitment::fork_choice::is_supermajority,
    tandem_entry::verify_signatures,
    tandem_ledger::BlockstoreReader,
    tandem_types::{BlockId, BlockKey, Hash, Pubkey, Slot, VersionedTransaction},
    tandem_wire::vote_tx::ParsedVote,
};

#[derive(Default)]
pub(super) struct Votes {
    /// The slot up to which our bank hashes have been compared with the cluster's, so older votes are not needed.
    compared: Slot,
    slots: BTreeMap<Slot, SlotVotes>,
    results: BTreeMap<Slot, ClusterBlock>,
}

/// The votes for one slot. Only the first vote of each vote account counts, which also bounds the memory.
#[derive(Default)]
struct SlotVotes {
    voters: HashSet<Pubkey>,
    stake_by_hash: HashMap<Hash, u64>,
    stake_by_block: HashMap<(Hash, BlockId), u64>,
}

struct Vote {
    account: Pubkey,
    block: BlockKey,
    block_id: Option<BlockId>,
    stake: u64,
}

impl Votes {
    /// Counts the votes in the block of `slot`. `is_verified` says that replay has checked the block's signatures.
    pub(super) fn scan(&mut self, blockstore: &BlockstoreReader, slot: Slot, bank: &Bank, is_verified: bool) {
        let Some(Ok(entries)) = blockstore.block(slot) else { return };
        for transaction in entries.iter().flat_map(|entry| &entry.transactions) {
            self.scan_transaction(transaction, slot, bank, is_verified);
        }
    }

    /// Returns the bank hashes that have gained a supermajority of votes since the last call, in slot order.
    pub(super) fn take_results(&mut self) -> Vec<ClusterBlock> {
        std::mem::take(&mut self.results).into_values().collect()
    }

    /// Drops the votes for `slot` and earlier slots, which have been compared.
    pub(super) fn forget_through(&mut self, slot: Slot) {
        self.compared = slot;
        self.slots = self.slots.split_off(&(slot + 1));
    }

    fn scan_transaction(&mut self, transaction: &VersionedTransaction, in_slot: Slot, bank: &Bank, is_verified: bool) {
        let Some((account, block)) = seen_vote(bank, transaction) else { return };
        if block.slot <= self.compared || block.slot >= in_slot {
            return;
        }
        if !is_verified && verify_signatures(transaction).is_err() {
            return;
        }
        let Some(stakes) = bank.epoch_stakes(bank.epoch_schedule().get_epoch(block.slot)) else { return };
        let block_id = ParsedVote::of(transaction).ok().and_then(|vote| vote.block_id).map(BlockId);
        self.count(
            &Vote { account, block, block_id, stake: stakes.vote_account_stake(&account) },
            stakes.total_stake(),
        );
    }

    fn count(&mut self, vote: &Vote, total_stake: u64) {
        let BlockKey { slot, hash } = vote.block;
        let votes = self.slots.entry(slot).or_default();
        if !votes.voters.insert(vote.account) {
            return;
        }
        let add = |sum: &mut u64| {
            *sum = sum.saturating_add(vote.stake);
            *sum
        };
        let stake = add(votes.stake_by_hash.entry(hash).or_default());
        if let Some(id) = vote.block_id {
            add(votes.stake_by_block.entry((hash, id)).or_default());
        }
        if is_supermajority(stake, total_stake) {
            // Older vote instructions carry no block id, so the id is the one that most of this stake names.
            let named = votes.stake_by_block.iter().find(|((of, _), named)| *of == hash && **named > stake / 2);
            let (block_id, evidence) = (named.map(|((_, id), _)| *id), Evidence::Votes { stake, total_stake });
            self.results.insert(slot, ClusterBlock { slot, block_id, bank_hash: Some(hash), evidence });
        }
        if self.slots.len() > PENDING_SLOTS_MAX {
            self.slots.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::stages::testing::{VOTE, leader, world},
        solana_transaction::Transaction,
        tandem_types::{Keypair, Signature, Signer},
        tandem_wire::vote_tx,
    };

    const ID: BlockId = BlockId(Hash::new_from_array([9; 32]));

    fn hash(byte: u8) -> Hash {
        Hash::new_from_array([byte; 32])
    }

    #[test]
    fn a_result_needs_more_than_two_thirds_of_the_stake_for_one_hash() {
        let mut votes = Votes::default();
        let mut vote = |voter: u8, byte, stake| {
            let account = Pubkey::new_from_array([voter; 32]);
            votes.count(&Vote { account, block: BlockKey::new(5, hash(byte)), block_id: Some(ID), stake }, 90);
            votes.take_results()
        };
        assert_eq!(vote(1, 1, 40), []);
        assert_eq!(vote(1, 1, 40), [], "a repeated vote counts once");
        assert_eq!(vote(2, 2, 29), [], "a vote for another hash does not add to it");
        assert_eq!(vote(3, 1, 20), [], "exactly two thirds are not enough");
        let evidence = Evidence::Votes { stake: 61, total_stake: 90 };
        assert_eq!(vote(4, 1, 1), [ClusterBlock { slot: 5, block_id: Some(ID), bank_hash: Some(hash(1)), evidence }]);
    }

    #[test]
    fn only_votes_signed_by_the_authorized_voter_count() {
        let (world, _, _) = world();
        let vote = |voter: &Keypair| -> VersionedTransaction {
            let sync = vote_tx::tower_sync(&[(5, 1)], None, hash(1), None, ID.0);
            let instruction = vote_tx::tower_sync_instruction(&VOTE, &voter.pubkey(), sync, None);
            Transaction::new_signed_with_payer(&[instruction], Some(&voter.pubkey()), &[voter], hash(0)).into()
        };
        let results = |transaction: &VersionedTransaction, in_slot| {
            let mut votes = Votes::default();
            votes.scan_transaction(transaction, in_slot, &world.root, false);
            votes.take_results().iter().map(|block| (block.slot, block.bank_hash, block.block_id)).collect::<Vec<_>>()
        };
        assert_eq!(results(&vote(&leader()), 6), [(5, Some(hash(1)), Some(ID))]);
        assert_eq!(results(&vote(&leader()), 5), [], "a block cannot hold a vote for itself");
        assert_eq!(results(&vote(&Keypair::new()), 6), []);
        let forged = VersionedTransaction { signatures: vec![Signature::default()], ..vote(&leader()) };
        assert_eq!(results(&forged, 6), []);
    }
}
