//! Where the secret keys are. They leave it as signatures only.
//!
//! `Keypair` wipes its secret when dropped (ed25519-dalek's `zeroize`), is never cloned here but shared by `Arc`, and
//! nothing in this crate prints one.

use {
    crate::{
        key::SecretKey,
        node::NodeKey,
        permit::{Gate, Permit},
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
    tandem_types::{Keypair, Pubkey, Signer, Term},
};

/// All keys of the node. What signs are its handles (`handles.rs`).
pub struct Vault {
    /// The key this node stands by under.
    standby: ArcSwap<SecretKey>,
    /// The contested identity's, if it was given.
    identity: ArcSwapOption<SecretKey>,
    /// The first of them. A node may be asked to be another's for a while, and comes back to it.
    first: OnceLock<Arc<SecretKey>>,
    /// Keys that may vote for the vote account in some epoch.
    voters: ArcSwap<Vec<Arc<SecretKey>>>,
    /// Nobody has removed all voters since the identity's key was brought.
    identity_votes: AtomicBool,
    /// Under which of the first two gossip, repair and TLS speak.
    speaker: ArcSwap<SecretKey>,
    gate: Gate,
    pub(crate) leaves_votes_blank: bool,
}

impl Vault {
    /// Locked, and speaking as the standby key.
    pub fn new(standby: Keypair) -> Self {
        let standby = Arc::new(SecretKey::from(standby));
        Self {
            speaker: ArcSwap::new(standby.clone()),
            standby: ArcSwap::new(standby),
            identity: ArcSwapOption::empty(),
            first: OnceLock::new(),
            voters: ArcSwap::default(),
            identity_votes: AtomicBool::new(true),
            gate: Gate::default(),
            leaves_votes_blank: false,
        }
    }

    /// For the simulator, where nobody reads a vote's signature and making it costs more than all else: it refuses what any other refuses, and
    /// gives zeros where that would sign.
    pub fn with_blank_votes(standby: Keypair) -> Self {
        Self { leaves_votes_blank: true, ..Self::new(standby) }
    }

    /// Takes in the contested identity's key: at start, or with `set-identity`. Holding it gives no right to sign.
    pub fn hold_identity(&self, key: Keypair) -> Pubkey {
        let pubkey = key.pubkey();
        self.identity_votes.store(true, Relaxed);
        let known = self.identity.load().as_ref().is_some_and(|held| held.pubkey() == pubkey);
        if !known {
            // Another identity than the one a permit may be out for: whatever was unlocked was not this.
            self.gate.lock();
            let key = Arc::new(SecretKey::from(key));
            self.first.get_or_init(|| key.clone());
            self.identity.store(Some(key));
        }
        pubkey
    }

    /// Another identity's key takes the place of the one held, which is returned: a request that is refused puts it back.
    pub fn exchange_identity(&self, key: Keypair) -> Option<HeldKey> {
        self.gate.lock();
        self.identity_votes.store(true, Relaxed);
        self.identity.swap(Some(Arc::new(key.into()))).map(HeldKey)
    }

    /// Nothing: none was held before.
    pub fn put_back_identity(&self, key: Option<HeldKey>) {
        self.gate.lock();
        self.identity.store(key.map(|key| key.0));
    }

    /// Of the keys that this node has from its start, or for voting, one may be the identity's own. False: none of them is.
    pub fn take_up_identity(&self, identity: &Pubkey) -> bool {
        let Some(key) = self.known_key(identity) else { return false };
        if self.identity() != Some(*identity) {
            self.put_back_identity(Some(HeldKey(key)));
        }
        true
    }

    /// Whether `take_up_identity` would find its key.
    pub fn knows_identity(&self, identity: &Pubkey) -> bool {
        self.known_key(identity).is_some()
    }

    pub fn add_voter(&self, key: Keypair) -> Pubkey {
        let pubkey = key.pubkey();
        let key = Arc::new(SecretKey::from(key));
        self.voters.rcu(|voters| {
            let others = voters.iter().filter(|voter| voter.pubkey() != pubkey).cloned();
            others.chain([key.clone()]).collect::<Vec<_>>()
        });
        pubkey
    }

    /// From now on nothing signs votes, until a voter is added or the identity's key is brought again.
    pub fn remove_voters(&self) {
        self.identity_votes.store(false, Relaxed);
        self.voters.store(Arc::default());
    }

    pub fn voters(&self) -> Vec<Pubkey> {
        self.voters.load().iter().map(|voter| voter.pubkey()).collect()
    }

    /// The identity's own key may vote too, as agave has it when no voter is named.
    pub fn holds_voter(&self, voter: &Pubkey) -> bool {
        self.voter(voter).is_ok()
    }

    pub fn identity(&self) -> Option<Pubkey> {
        self.identity.load().as_ref().map(|key| key.pubkey())
    }

    pub fn standby(&self) -> Pubkey {
        self.standby.load().pubkey()
    }

    /// Lets the identity's keys sign what is promised under `term`. Permits given before are worthless.
    pub fn unlock(&self, term: Term) -> Permit {
        self.gate.unlock(term)
    }

    /// From now on every permit is worthless.
    pub fn lock(&self) {
        self.gate.lock();
    }

    pub fn is_unlocked(&self) -> bool {
        self.gate.is_unlocked()
    }

    /// Gossip, repair and TLS speak as the contested identity.
    pub fn speak_as_identity(&self, identity: &Pubkey) -> Result<(), Refusal> {
        self.speaker.store(self.identity_key(identity)?);
        Ok(())
    }

    pub fn speak_as_standby(&self) {
        self.speaker.store(self.standby.load_full());
    }

    /// Takes another key to stand by under, and speaks as it.
    pub fn stand_by_as(&self, key: Keypair) -> Pubkey {
        let pubkey = key.pubkey();
        let key = Arc::new(SecretKey::from(key));
        self.standby.store(key.clone());
        self.speaker.store(key);
        pubkey
    }

    /// The key gossip, repair and TLS speak under now.
    pub fn node(&self) -> NodeKey {
        NodeKey::new(self.speaker.load_full())
    }

    pub(crate) fn identity_key(&self, identity: &Pubkey) -> Result<Arc<SecretKey>, Refusal> {
        let held = self.identity.load_full().into_iter().chain(self.first.get().cloned());
        held.into_iter().find(|key| key.pubkey() == *identity).ok_or(Refusal::NoIdentityKey(*identity))
    }

    pub(crate) fn known_key(&self, identity: &Pubkey) -> Option<Arc<SecretKey>> {
        let voting = || self.voters.load().iter().find(|key| key.pubkey() == *identity).cloned();
        self.identity_key(identity).ok().or_else(voting)
    }

    /// All that may sign votes: those that were named for it, and the identity's own.
    pub(crate) fn voting_keys(&self) -> Vec<Arc<SecretKey>> {
        let own = self.identity.load_full().into_iter().chain(self.first.get().cloned());
        let own = own.filter(|_| self.identity_votes.load(Relaxed));
        self.voters.load().iter().cloned().chain(own).collect()
    }

    pub(crate) fn voter(&self, voter: &Pubkey) -> Result<Arc<SecretKey>, Refusal> {
        let named = self.voters.load().iter().find(|key| key.pubkey() == *voter).cloned();
        let as_itself = || self.identity_key(voter).ok().filter(|_| self.identity_votes.load(Relaxed));
        named.or_else(as_itself).ok_or(Refusal::NoVoterKey(*voter))
    }
}

/// An identity's key, while another has its place.
pub struct HeldKey(Arc<SecretKey>);

impl HeldKey {
    pub fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }
}

impl fmt::Debug for Vault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vault")
            .field("standby", &self.standby())
            .field("identity", &self.identity())
            .field("voters", &self.voters())
            .field("unlocked", &self.is_unlocked())
            .finish()
    }
}
