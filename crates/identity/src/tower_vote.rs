//! Signs Tower BFT's vote transactions. [`SignedTowerVote`] has private fields and one constructor, which takes a
//! `RecordedTowerVote`. There is no other way to sign such a vote in this program.

use {
    crate::{keyring::Keyring, permit::Permit, refusal::Refusal},
    solana_instruction::Instruction,
    solana_message::Message,
    solana_transaction::Transaction,
    solana_vote_interface::{
        instruction::{tower_sync, tower_sync_switch},
        state::{Lockout, TowerSync},
    },
    tandem_fence::{
        proofs::{RecordPosition, RecordedTowerVote},
        tower::decision::TowerVoteDecision,
    },
    tandem_types::{Hash, Pubkey, Signature, Signer, Slot, Term, VersionedTransaction},
};

/// A recorded and signed vote transaction, which is ready to send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedTowerVote {
    transaction: VersionedTransaction,
    slot: Slot,
    at: RecordPosition,
}

impl SignedTowerVote {
    /// Returns the signed vote transaction.
    pub fn transaction(&self) -> &VersionedTransaction {
        &self.transaction
    }

    /// Converts the vote into its signed transaction.
    pub fn into_transaction(self) -> VersionedTransaction {
        self.transaction
    }

    /// Returns the transaction's first signature, which is the identity's.
    pub fn signature(&self) -> Signature {
        self.transaction.signatures.first().copied().unwrap_or_default()
    }

    /// Returns the slot voted for.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    /// Returns the term of ownership of the identity in which the vote was recorded.
    pub fn term(&self) -> Term {
        self.at.term
    }

    /// Returns the position of the vote's record in the vote store.
    pub fn at(&self) -> RecordPosition {
        self.at
    }

    /// Returns the transaction in its wire format.
    pub fn bytes(&self) -> Vec<u8> {
        bincode::serialize(&self.transaction).expect("invariant: a transaction of our own making serializes")
    }
}

impl Keyring {
    pub(crate) fn sign_tower_vote(
        &self,
        recorded: RecordedTowerVote,
        permit: &Permit,
        authorized_voter: &Pubkey,
    ) -> Result<SignedTowerVote, Refusal> {
        permit.admits(recorded.term())?;
        let decision = recorded.decision();
        let identity = self.identity_key(&decision.identity)?;
        let voter = self.voter(authorized_voter)?;
        // A legacy message: fee payer first, then the voter if it is another key (replay_stage.rs:generate_vote_tx).
        let instruction = instruction(decision, authorized_voter);
        let message = Message::new_with_blockhash(&[instruction], Some(&decision.identity), &decision.recent_blockhash);
        let bytes = message.serialize();
        let signers = message.account_keys.iter().take(usize::from(message.header.num_required_signatures));
        let signatures = signers
            .map(|signer| if *signer == decision.identity { &identity } else { &voter })
            .map(|key| key.sign_message(&bytes))
            .collect();
        let transaction = VersionedTransaction::from(Transaction { signatures, message });
        Ok(SignedTowerVote { transaction, slot: decision.slot, at: recorded.at() })
    }
}

fn instruction(decision: &TowerVoteDecision, voter: &Pubkey) -> Instruction {
    let lockout = |(slot, count): &(Slot, u32)| Lockout::new_with_confirmation_count(*slot, *count);
    let sync = TowerSync {
        lockouts: decision.tower.votes.iter().map(lockout).collect(),
        root: decision.tower.root,
        hash: decision.hash,
        timestamp: decision.timestamp,
        block_id: decision.block_id,
    };
    let vote_account = &decision.vote_account;
    if decision.switch {
        // No cluster checks the proof; agave sends zeros.
        tower_sync_switch(vote_account, voter, sync, Hash::default())
    } else {
        tower_sync(vote_account, voter, sync)
    }
}
