//! Signs Tower BFT's vote transactions. [`SignedTowerVote`] has private fields and one constructor, which takes a
//! `RecordedTowerVote`. There is no other way to sign such a vote in this program.

use {
    crate::{keyring::Keyring, permit::Permit, refusal::Refusal},
    solana_transaction::Transaction,
    tandem_fence::proofs::{RecordPosition, RecordedTowerVote},
    tandem_signer::{Payload, tower_vote_message},
    tandem_types::{Pubkey, Signature, Slot, Term, VersionedTransaction},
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
        let (message, shred_version) = (tower_vote_message(decision, authorized_voter), self.shred_version);
        let payload = || Payload::TowerVote { decision: decision.clone(), voter: *authorized_voter, shred_version };
        let signers = message.account_keys.iter().take(usize::from(message.header.num_required_signatures));
        let signatures = signers
            .map(|signer| if *signer == decision.identity { &identity } else { &voter })
            .map(|key| key.sign_payload(payload()))
            .collect::<Result<_, _>>()?;
        let transaction = VersionedTransaction::from(Transaction { signatures, message });
        Ok(SignedTowerVote { transaction, slot: decision.slot, at: recorded.at() })
    }
}
