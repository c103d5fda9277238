//! A secret key, and the one for votes that follows from it.

use {
    std::{ops::Deref, sync::OnceLock},
    tandem_bls::BlsSecretKey,
    tandem_types::Keypair,
};

/// Both are there as long as somebody holds the key, and wiped together: whoever takes a voter's key away takes its votes, too.
pub(crate) struct SecretKey {
    key: Keypair,
    /// Deriving it takes 0.3 times as long as signing a vote.
    votes: OnceLock<Option<BlsSecretKey>>,
}

impl SecretKey {
    /// `None`: the key cannot sign.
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
