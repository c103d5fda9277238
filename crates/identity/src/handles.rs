//! The keys by purpose: each part of the node gets the handle for what it has to sign, and can sign nothing else. The [`Vault`] itself, which
//! locks, unlocks and exchanges keys, is for the role shell and for operators' commands.

use {
    crate::{BlockSigner, HashedVotes, NodeKey, Permit, Refusal, SignedTowerVote, Signing, Vault, VoteSigner},
    std::sync::Arc,
    tandem_bls::{Vote, VoteHistory},
    tandem_tower_storage::{LeaderSlotClaim, PromisedTowerVote, PromisedVotes, TowerSigner},
    tandem_types::{Keypair, Pubkey, Signature, Signer, Slot},
    tandem_wire::tower_file::SavedTower,
};

/// Signs votes that are promised, and the towers that promise them.
#[derive(Clone)]
pub struct VoteKeys(Arc<Vault>);

/// Makes the signers of blocks whose slots are claimed.
#[derive(Clone)]
pub struct BlockKeys(Arc<Vault>);

/// Adds, lists and removes authorized voters. It signs nothing.
#[derive(Clone)]
pub struct AuthorizedVoters(Arc<Vault>);

/// Who this node is to others, and whether it speaks for the contested identity.
#[derive(Clone)]
pub struct Speaker(Arc<Vault>);

impl Vault {
    pub fn vote_keys(self: &Arc<Self>) -> VoteKeys {
        VoteKeys(self.clone())
    }

    pub fn block_keys(self: &Arc<Self>) -> BlockKeys {
        BlockKeys(self.clone())
    }

    /// Returns the handle that the admin socket needs for `authorized-voter`.
    pub fn authorized_voters(self: &Arc<Self>) -> AuthorizedVoters {
        AuthorizedVoters(self.clone())
    }

    pub fn speaker(self: &Arc<Self>) -> Speaker {
        Speaker(self.clone())
    }
}

impl VoteKeys {
    /// `authorized_voter` is who may vote for the account in the vote's epoch.
    pub fn sign_tower_vote(
        &self,
        promised: PromisedTowerVote,
        permit: &Permit,
        authorized_voter: &Pubkey,
    ) -> Result<SignedTowerVote, Refusal> {
        self.0.sign_tower_vote(promised, permit, authorized_voter)
    }

    /// Prepares the signing of Alpenglow votes for the cluster with this shred version. It signs nothing.
    pub fn hash_votes(&self, votes: impl Iterator<Item = Vote>, shred_version: u16) -> HashedVotes {
        self.0.hash_votes(votes, shred_version)
    }

    /// Signs recorded Alpenglow votes. `voter_of` names the key for a slot. A vote that `hashed` lacks is hashed now.
    pub fn sign_votes(
        &self,
        promised: &PromisedVotes,
        permit: &Permit,
        voter_of: impl FnMut(Slot) -> Option<VoteSigner>,
        hashed: &HashedVotes,
    ) -> Result<Signing, Refusal> {
        self.0.sign_votes(promised, permit, voter_of, hashed)
    }

    /// Returns the bytes of agave's vote history file, or `None` if the identity's key is not here.
    pub fn sign_history(&self, history: &VoteHistory) -> Option<Vec<u8>> {
        let key = self.0.known_key(&history.node)?;
        Some(history.write(|data| key.sign_message(data)))
    }

    /// The key this node stands by under.
    pub fn standby(&self) -> Pubkey {
        self.0.standby()
    }
}

impl TowerSigner for VoteKeys {
    /// All zeros if there is no key: no store is opened for that identity.
    fn identity(&self) -> Pubkey {
        self.0.identity().unwrap_or_default()
    }

    fn sign_tower(&self, tower: &SavedTower) -> Option<Signature> {
        let key = self.0.identity_key(&tower.node_pubkey).ok()?;
        Some(key.sign_message(&tower.signable_bytes()))
    }
}

impl BlockKeys {
    /// Binds the identity's key to a claimed slot. The claim is used up: there is one signer for a slot, ever.
    pub fn block_signer(&self, claim: LeaderSlotClaim, permit: &Permit) -> Result<BlockSigner, Refusal> {
        self.0.block_signer(claim, permit)
    }
}

impl AuthorizedVoters {
    /// Adds the key of an authorized voter.
    pub fn add(&self, key: Keypair) {
        self.0.add_voter(key);
    }

    /// Removes the keys of all authorized voters.
    pub fn remove_all(&self) {
        self.0.remove_voters();
    }

    /// Returns the public keys of the authorized voters.
    pub fn list(&self) -> Vec<Pubkey> {
        self.0.voters()
    }

    /// Returns whether any key may sign votes. The identity's own key counts.
    pub fn can_vote(&self) -> bool {
        !self.0.voting_keys().is_empty()
    }
}

impl Speaker {
    /// The key that gossip, repair and TLS speak under now. Take it anew for each message.
    pub fn key(&self) -> NodeKey {
        self.0.node()
    }

    /// Whether this process may vote and lead for the identity now.
    pub fn is_owner(&self) -> bool {
        self.0.is_unlocked()
    }
}
