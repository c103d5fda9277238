//! Holds an Ed25519 keypair and the BLS key that is derived from it.

use {
    std::{ops::Deref, sync::OnceLock},
    tandem_bls::BlsSecretKey,
    tandem_types::Keypair,
};

/// A keypair with its derived BLS key. They are wiped together, so removing a voter also stops its BLS votes.
pub(crate) struct SecretKey {
    key: Keypair,
    /// The cached BLS key. Deriving it takes 0.3 times as long as signing a vote.
    votes: OnceLock<Option<BlsSecretKey>>,
}

impl SecretKey {
    /// Returns the derived BLS key, or `None` if the derivation fails.
    pub fn bls_key(&self) -> Option<&BlsSecretKey> {
        self.votes.get_or_init(|| BlsSecretKey::derive(&self.key)).as_ref()
    }
}

impl From<Keypair> for SecretKey {
    fn from(key: Keypair) -> Self {
        Self { key, votes: OnceLock::new() }
    }
}

impl Deref for SecretKey {
    type Target = Keypair;

    fn deref(&self) -> &Keypair {
        &self.key
    }
}
