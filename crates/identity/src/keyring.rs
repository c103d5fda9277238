//! Tracks which key is the staked identity, which are voters, and which one the node shows in gossip.

use {
    crate::{
        node::NodeKey,
        permit::{Permit, PermitCounter},
        refusal::Refusal,
    },
    arc_swap::{ArcSwap, ArcSwapOption},
    std::{
        fmt,
        sync::{
            Arc, OnceLock,
            atomic::{AtomicBool, Ordering::Relaxed},
        },
    },
    tandem_signer::Key,
    tandem_types::{Pubkey, Term},
};

/// All keys of the node. Signing goes through the handles in `handles.rs`.
pub struct Keyring {
    /// The unstaked key that this node uses as a standby.
    standby: ArcSwap<Key>,
    /// The staked identity's key, if the node has it.
    identity: ArcSwapOption<Key>,
    /// The staked key that the node started with, kept so that it can return to it after using another identity.
    first: OnceLock<Key>,
    /// The keys of the authorized voters, for any epoch.
    voters: ArcSwap<Vec<Key>>,
    /// Whether the identity's key may sign votes. It is false after all authorized voters were removed.
    identity_votes: AtomicBool,
    /// The key that gossip, repair and TLS use now, which is the standby key or the staked identity's.
    gossip_identity: ArcSwap<Key>,
    gate: PermitCounter,
    pub(crate) shred_version: u16,
}

impl Keyring {
    /// Creates a keyring that signs no votes or blocks yet, and uses the unstaked key `standby` in gossip.
    pub fn new(standby: impl Into<Key>) -> Self {
        let standby = Arc::new(standby.into());
        Self {
            gossip_identity: ArcSwap::new(standby.clone()),
            standby: ArcSwap::new(standby),
            identity: ArcSwapOption::empty(),
            first: OnceLock::new(),
            voters: ArcSwap::default(),
            identity_votes: AtomicBool::new(true),
            gate: PermitCounter::default(),
            shred_version: 0,
        }
    }

    /// Sets the cluster's shred version. Votes cover it, and it tells the signer when a hard fork has reopened slots.
    pub fn with_shred_version(self, shred_version: u16) -> Self {
        Self { shred_version, ..self }
    }

    /// Stores the staked identity's key at startup. Signing with it still needs a permit.
    pub fn hold_identity(&self, key: impl Into<Key>) -> Pubkey {
        let key: Key = key.into();
        let pubkey = key.pubkey();
        self.identity_votes.store(true, Relaxed);
        let known = self.identity.load().as_ref().is_some_and(|held| held.pubkey() == pubkey);
        if !known {
            // Any permit that exists was issued for another identity.
            self.gate.lock();
            self.first.get_or_init(|| key.clone());
            self.identity.store(Some(Arc::new(key)));
        }
        pubkey
    }

    /// Stops all vote and block signing and replaces the staked key. Returns the old key for `put_back_identity`.
    pub fn exchange_identity(&self, key: Key) -> Option<Key> {
        self.gate.lock();
        self.identity_votes.store(true, Relaxed);
        self.identity.swap(Some(Arc::new(key))).map(Arc::unwrap_or_clone)
    }

    /// Stops all vote and block signing, and restores the staked key that `exchange_identity` has replaced.
    pub fn put_back_identity(&self, key: Option<Key>) {
        self.gate.lock();
        self.identity.store(key.map(Arc::new));
    }

    /// Makes `identity` the staked identity. Returns false unless its key is held, as an identity or as a voter.
    pub fn select_identity(&self, identity: &Pubkey) -> bool {
        let Some(key) = self.known_key(identity) else { return false };
        if self.identity() != Some(*identity) {
            self.put_back_identity(Some(key));
        }
        true
    }

    /// Returns whether the key of `identity` is here, as an identity or as an authorized voter.
    pub fn knows_identity(&self, identity: &Pubkey) -> bool {
        self.known_key(identity).is_some_and(|key| key.is_loaded())
    }

    /// Adds an authorized voter and returns its public key.
    pub fn add_voter(&self, key: impl Into<Key>) -> Pubkey {
        let key: Key = key.into();
        let pubkey = key.pubkey();
        self.voters.rcu(|voters| {
            let others = voters.iter().filter(|voter| voter.pubkey() != pubkey).cloned();
            others.chain([key.clone()]).collect::<Vec<_>>()
        });
        pubkey
    }

    /// Removes all authorized voters. No vote is signed until one is added or the identity's key is set again.
    pub fn remove_voters(&self) {
        self.identity_votes.store(false, Relaxed);
        self.voters.store(Arc::default());
    }

    /// Returns the public keys of the authorized voters.
    pub fn voters(&self) -> Vec<Pubkey> {
        self.voters.load().iter().map(|voter| voter.pubkey()).collect()
    }

    /// Returns whether votes can be signed as `voter`. The identity's key counts, as it does by default in agave.
    pub fn holds_voter(&self, voter: &Pubkey) -> bool {
        self.voter(voter).is_ok()
    }

    /// Returns the staked identity, if its key is here.
    pub fn identity(&self) -> Option<Pubkey> {
        self.identity.load().as_ref().map(|key| key.pubkey())
    }

    /// Returns the unstaked identity that this node uses as a standby.
    pub fn standby(&self) -> Pubkey {
        self.standby.load().pubkey()
    }

    /// Returns a permit to sign votes and blocks while we own the identity in `term`, and revokes earlier permits.
    pub fn unlock(&self, term: Term) -> Permit {
        self.gate.unlock(term)
    }

    /// Revokes all permits, so that no more votes or blocks are signed.
    pub fn lock(&self) {
        self.gate.lock();
    }

    /// Returns whether votes and blocks may be signed now.
    pub fn is_unlocked(&self) -> bool {
        self.gate.is_unlocked()
    }

    /// Switches gossip, repair and TLS to the staked identity. Fails if its key is not here.
    pub fn gossip_as_identity(&self, identity: &Pubkey) -> Result<(), Refusal> {
        self.gossip_identity.store(Arc::new(self.identity_key(identity)?));
        Ok(())
    }

    /// Switches gossip, repair and TLS to the standby key.
    pub fn gossip_as_standby(&self) {
        self.gossip_identity.store(self.standby.load_full());
    }

    /// Replaces the standby key, and switches gossip, repair and TLS to it.
    pub fn stand_by_as(&self, key: impl Into<Key>) -> Pubkey {
        let key: Key = key.into();
        let pubkey = key.pubkey();
        self.standby.store(Arc::new(key));
        self.gossip_as_standby();
        pubkey
    }

    /// Makes the key that the node started with its standby key if it is `unstaked`, and gossips as a standby.
    pub fn stand_by_as_first(&self, unstaked: &Pubkey) {
        if let Some(key) = self.first.get().filter(|key| key.pubkey() == *unstaked) {
            self.standby.store(Arc::new(key.clone()));
        }
        self.gossip_as_standby();
    }

    /// Returns the key that gossip, repair and TLS use now.
    pub fn node(&self) -> NodeKey {
        NodeKey::new(Key::clone(&self.gossip_identity.load()))
    }

    /// Returns whether this key belongs to a signer service, to which the operator has yet to send it.
    pub fn awaits_key(&self, pubkey: &Pubkey) -> bool {
        self.known_key(pubkey).is_some_and(|key| !key.is_loaded())
    }

    fn identity_keys(&self) -> impl Iterator<Item = Key> {
        self.identity.load().as_deref().cloned().into_iter().chain(self.first.get().cloned())
    }

    pub(crate) fn identity_key(&self, identity: &Pubkey) -> Result<Key, Refusal> {
        self.identity_keys().find(|key| key.pubkey() == *identity).ok_or(Refusal::NoIdentityKey(*identity))
    }

    pub(crate) fn known_key(&self, identity: &Pubkey) -> Option<Key> {
        let voting = || self.voters.load().iter().find(|key| key.pubkey() == *identity).cloned();
        self.identity_key(identity).ok().or_else(voting)
    }

    /// Returns all keys that can sign votes: the authorized voters and the identity's own.
    pub(crate) fn voting_keys(&self) -> Vec<Key> {
        let own = self.identity_keys().filter(|_| self.identity_votes.load(Relaxed));
        self.voters.load().iter().cloned().chain(own).filter(Key::is_loaded).collect()
    }

    pub(crate) fn voter(&self, voter: &Pubkey) -> Result<Key, Refusal> {
        self.voting_keys().into_iter().find(|key| key.pubkey() == *voter).ok_or(Refusal::NoVoterKey(*voter))
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring")
            .field("standby", &self.standby())
            .field("identity", &self.identity())
            .field("voters", &self.voters())
            .field("unlocked", &self.is_unlocked())
            .finish()
    }
}
