//! Signing the shreds of one block. A [`BlockSigner`] exists for one claimed slot, and signs each set of it once.

use {
    crate::{key::SecretKey, permit::Permit, refusal::Refusal, vault::Vault},
    solana_message::Message,
    solana_transaction::Transaction,
    std::{fmt, sync::Arc},
    tandem_tips::Crank,
    tandem_tower_storage::{LeaderSlotClaim, PromisedAt},
    tandem_types::{Hash, Signature, Signer, Slot, Term, VersionedTransaction},
};

/// Signs merkle roots for one slot that was claimed for the identity.
pub struct BlockSigner {
    key: Arc<SecretKey>,
    claim: LeaderSlotClaim,
    permit: Permit,
    /// No set below this may be signed: a second root for a set would be a second block.
    next_set: u32,
    cranks_left: u8,
}

impl BlockSigner {
    pub fn slot(&self) -> Slot {
        self.claim.slot()
    }

    pub fn term(&self) -> Term {
        self.claim.term()
    }

    /// Where the claim of the slot stands.
    pub fn at(&self) -> PromisedAt {
        self.claim.at()
    }

    /// Signs the merkle root of the set that begins at data index `set`. Sets come in order, each once.
    pub fn sign_shred_root(&mut self, set: u32, root: &Hash) -> Result<Signature, Refusal> {
        self.permit.admits(self.claim.term())?;
        if set < self.next_set {
            return Err(Refusal::SetSignedBefore { slot: self.slot(), set, next: self.next_set });
        }
        self.next_set = set.saturating_add(1);
        Ok(self.key.sign_message(root.as_ref()))
    }

    /// Builds and signs one of the block's few tip cranks. The slot's claim fences it, so it needs no record.
    pub fn sign_tip_crank(&mut self, crank: &Crank, blockhash: Hash) -> Result<VersionedTransaction, Refusal> {
        self.permit.admits(self.claim.term())?;
        self.cranks_left = self.cranks_left.checked_sub(1).ok_or(Refusal::CrankSignedBefore(self.slot()))?;
        let identity = self.claim.identity();
        let message = Message::new_with_blockhash(&crank.instructions(identity), Some(identity), &blockhash);
        Ok(Transaction { signatures: vec![self.key.sign_message(&message.serialize())], message }.into())
    }
}

impl Vault {
    pub(crate) fn block_signer(&self, claim: LeaderSlotClaim, permit: &Permit) -> Result<BlockSigner, Refusal> {
        permit.admits(claim.term())?;
        let key = self.identity_key(claim.identity())?;
        Ok(BlockSigner { key, claim, permit: permit.clone(), next_set: 0, cranks_left: CRANKS_MAX })
    }
}

impl fmt::Debug for BlockSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockSigner").field("claim", &self.claim).field("next_set", &self.next_set).finish()
    }
}

/// A builder can be refused or change within a block, and a service that keeps changing it gets no more than this.
const CRANKS_MAX: u8 = 4;
