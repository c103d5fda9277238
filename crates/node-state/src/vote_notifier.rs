//! Publishes votes for `voteSubscribe`. Each voter's newest vote is published once, however often it is seen.

use {
    std::{
        collections::HashMap,
        sync::{Arc, Mutex, PoisonError},
    },
    tandem_chain::ObservedVote,
    tandem_types::{Pubkey, Slot, VersionedTransaction},
    tandem_wire::vote_tx::ParsedVote,
    tokio::sync::broadcast,
};

pub struct VoteNotifier {
    pub subscribers: broadcast::Sender<Arc<ObservedVote>>,
    latest: Mutex<HashMap<Pubkey, Slot>>,
}

impl VoteNotifier {
    /// Creates the channel. A subscriber that lags by more than `behind_max` votes loses some.
    pub fn new(behind_max: usize) -> Self {
        Self { subscribers: broadcast::Sender::new(behind_max), latest: Mutex::default() }
    }

    /// Publishes a vote to subscribers if it is its account's newest. The caller must have verified the authorized
    /// voter, because every vote account gets a map entry, and forged accounts would grow that map without bound.
    pub fn notify(&self, transaction: &VersionedTransaction) {
        if self.subscribers.receiver_count() == 0 {
            return;
        }
        let Ok(vote) = ParsedVote::of(transaction) else { return };
        let (Some(slot), Some(signature)) = (vote.last_slot(), transaction.signatures.first()) else { return };
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if latest.get(&vote.vote_account).is_some_and(|known| *known >= slot) {
            return;
        }
        latest.insert(vote.vote_account, slot);
        // Send under the lock, so that each voter's votes stay in order.
        let _nobody_listens = self.subscribers.send(Arc::new(ObservedVote {
            vote_account: vote.vote_account,
            slots: vote.lockouts.iter().map(|(slot, _)| *slot).collect(),
            hash: vote.hash,
            timestamp: vote.timestamp,
            signature: *signature,
        }));
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_transaction::Transaction,
        tandem_types::{Hash, Keypair, Signer},
        tandem_wire::vote_tx,
    };

    #[test]
    fn each_vote_is_told_once() {
        let (notifier, voter, account) = (VoteNotifier::new(8), Keypair::new(), Pubkey::new_unique());
        let vote = |slot| -> VersionedTransaction {
            let sync =
                vote_tx::tower_sync(&[(slot - 1, 2), (slot, 1)], None, Hash::default(), Some(7), Hash::default());
            let instruction = vote_tx::tower_sync_instruction(&account, &voter.pubkey(), sync, None);
            Transaction::new_signed_with_payer(&[instruction], Some(&voter.pubkey()), &[&voter], Hash::default()).into()
        };
        notifier.notify(&vote(3));
        let mut receiver = notifier.subscribers.subscribe();
        // The same vote arrives by gossip and by the vote port, followed by an outdated one.
        [5, 5, 4, 6].map(vote).iter().for_each(|vote| notifier.notify(vote));
        let slots: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).map(|vote| vote.slots.clone()).collect();
        assert_eq!(slots, [[4, 5], [5, 6]]);
    }
}
