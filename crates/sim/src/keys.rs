//! The fixed keypairs of the simulated validator and its machines.

use {
    std::sync::LazyLock,
    tandem_types::{Keypair, Pubkey, Signer},
};

/// Returns the keypair of the staked identity that the simulated validator starts with.
pub fn identity_key() -> Keypair {
    IDENTITY.insecure_clone()
}

/// Returns the public key of the staked identity that the simulated validator starts with.
pub fn identity() -> Pubkey {
    IDENTITY.pubkey()
}

/// Returns the keypair of the identity that the vote account may be moved to.
pub fn next_identity_key() -> Keypair {
    NEXT_IDENTITY.insecure_clone()
}

/// Returns the public key of the identity that the vote account may be moved to.
pub fn next_identity() -> Pubkey {
    NEXT_IDENTITY.pubkey()
}

/// Returns the keypair of the vote account's next authorized voter.
pub fn voter_key() -> Keypair {
    VOTER.insecure_clone()
}

/// Returns the public key of the vote account's next authorized voter.
pub fn voter() -> Pubkey {
    VOTER.pubkey()
}

/// Returns the unstaked identity that a machine uses as a standby.
pub fn standby_key(node: usize) -> Keypair {
    Keypair::new_from_array([10 + node as u8; 32])
}

// The keypairs are cached, because deriving a public key costs more than most simulation steps.
static IDENTITY: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([77; 32]));
static NEXT_IDENTITY: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([78; 32]));
static VOTER: LazyLock<Keypair> = LazyLock::new(|| Keypair::new_from_array([88; 32]));
