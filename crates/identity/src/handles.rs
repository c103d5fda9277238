//! Gives each part of the node a handle that can sign only what that part needs. The [`Keyring`] itself, which locks,
//! unlocks and replaces keys, is for the role driver and for operators' commands.

use {
    crate::{BlockSigner, Keyring, NodeKey, Permit, Refusal, SignedTowerVote, SigningResult, VoteSigner},
    std::sync::Arc,
    tandem_bls::{Vote, VoteHistory},
    tandem_fence::{
        proofs::{LeaderSlotClaim, RecordedTowerVote, RecordedVotes},
        tower::TowerSigner,
    },
    tandem_signer::{Key, Payload},
    tandem_types::{Pubkey, Signature, Slot},
    tandem_wire::tower_file::SavedTower,
};

/// The keyring handle that signs votes once the vote store has recorded them, and signs the towers saved there.
#[derive(Clone)]
pub struct VoteKeys(Arc<Keyring>);

/// The handle that creates a block signer for each claimed leader slot.
#[derive(Clone)]
pub struct BlockKeys(Arc<Keyring>);

/// Adds, lists and removes authorized voters. It signs nothing.
#[derive(Clone)]
pub struct AuthorizedVoters(Arc<Keyring>);

/// The handle that provides the node's current gossip key, and tells whether it owns the staked identity.
#[derive(Clone)]
pub struct GossipIdentity(Arc<Keyring>);

impl Keyring {
    /// Returns the handle for signing votes.
    pub fn vote_keys(self: &Arc<Self>) -> VoteKeys {
        VoteKeys(self.clone())
    }

    /// Returns the handle for signing blocks.
    pub fn block_keys(self: &Arc<Self>) -> BlockKeys {
        BlockKeys(self.clone())
    }

    /// Returns the handle that the admin socket needs for `authorized-voter`.
    pub fn authorized_voters(self: &Arc<Self>) -> AuthorizedVoters {
        AuthorizedVoters(self.clone())
    }

    /// Returns the handle for signing gossip, repair and TLS messages.
    pub fn gossip_identity(self: &Arc<Self>) -> GossipIdentity {
        GossipIdentity(self.clone())
    }
}

impl VoteKeys {
    /// Signs the transaction of a recorded Tower vote. `authorized_voter` is the one of the vote's epoch.
    pub fn sign_tower_vote(
        &self,
        recorded: RecordedTowerVote,
        permit: &Permit,
        authorized_voter: &Pubkey,
    ) -> Result<SignedTowerVote, Refusal> {
        self.0.sign_tower_vote(recorded, permit, authorized_voter)
    }

    /// Lets the signer hash Alpenglow votes, so that signing them later is faster. This call does not wait.
    pub fn prepare_votes(&self, votes: Vec<Vote>) {
        self.0.prepare_votes(votes);
    }

    /// Signs Alpenglow votes that the vote store has recorded, each with the key that `voter_of` gives for its slot.
    pub fn sign_votes(
        &self,
        recorded: &RecordedVotes,
        permit: &Permit,
        voter_of: impl FnMut(Slot) -> Option<VoteSigner>,
    ) -> Result<SigningResult, Refusal> {
        self.0.sign_votes(recorded, permit, voter_of)
    }

    /// Returns the bytes of agave's vote history file, or `None` if the identity's key is not here.
    pub fn sign_history(&self, history: &VoteHistory) -> Option<Vec<u8>> {
        crate::sign_history(&self.0.known_key(&history.node)?, history).ok()
    }

    /// Returns the unstaked identity that this node uses as a standby.
    pub fn standby(&self) -> Pubkey {
        self.0.standby()
    }
}

impl TowerSigner for VoteKeys {
    /// Returns the staked identity, or all zeros if the node has no such key, so that no Tower vote is recorded.
    fn identity(&self) -> Pubkey {
        self.0.identity().unwrap_or_default()
    }

    fn sign_tower(&self, tower: &SavedTower) -> Option<Signature> {
        let key = self.0.identity_key(&tower.node_pubkey).ok()?;
        key.sign_payload(Payload::TowerFile(&tower.signable_bytes())).ok()
    }
}

impl BlockKeys {
    /// Creates the signer for a claimed slot. It consumes the claim, so a slot never has a second signer.
    pub fn block_signer(&self, claim: LeaderSlotClaim, permit: &Permit) -> Result<BlockSigner, Refusal> {
        self.0.block_signer(claim, permit)
    }
}

impl AuthorizedVoters {
    /// Adds the key of an authorized voter.
    pub fn add(&self, key: Key) {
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

    /// Returns whether the node expects this key from a signer service, which does not hold it yet.
    pub fn awaits_key(&self, pubkey: &Pubkey) -> bool {
        self.0.awaits_key(pubkey)
    }

    /// Returns whether any key may sign votes. The identity's own key counts.
    pub fn can_vote(&self) -> bool {
        !self.0.voting_keys().is_empty()
    }
}

impl GossipIdentity {
    /// Returns the current key for gossip, repair and TLS. It can change, so call this for each message.
    pub fn key(&self) -> NodeKey {
        self.0.node()
    }

    /// Returns whether this process may vote and lead for the staked identity now.
    pub fn is_owner(&self) -> bool {
        self.0.is_unlocked()
    }
}
