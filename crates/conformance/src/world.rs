//! Tracks the accounts that a random chain's transactions use.

use {
    crate::rng::ChainRng,
    sha2::{Digest, Sha256},
    solana_account::ReadableAccount,
    std::collections::HashMap,
    tandem_bank::Bank,
    tandem_types::{Keypair, Pubkey, Signature, Signer},
};

/// The keys and addresses of a random chain. Account contents differ between forks, so they are read from the bank.
pub(crate) struct World {
    seed: u64,
    made: u64,
    forges: bool,
    /// The keypairs by address. Do not iterate over them, because the order is not deterministic.
    keys: HashMap<Pubkey, Keypair>,
    /// The well-funded fee payers.
    pub(crate) payers: Vec<Pubkey>,
    /// The accounts with so few lamports that fee and rent checks fail.
    pub(crate) poor: Vec<Pubkey>,
    pub(crate) identities: Vec<Pubkey>,
    pub(crate) votes: Vec<Pubkey>,
    pub(crate) stakes: Vec<Pubkey>,
    pub(crate) nonces: Vec<Pubkey>,
    pub(crate) tables: Vec<Pubkey>,
    pub(crate) buffers: Vec<Pubkey>,
    pub(crate) programs: Vec<Pubkey>,
    pub(crate) mints: Vec<Pubkey>,
    pub(crate) tokens: Vec<Pubkey>,
}

impl World {
    pub(crate) fn new(seed: u64, forges: bool) -> Self {
        let mut world = Self {
            seed,
            made: 0,
            forges,
            keys: HashMap::new(),
            payers: Vec::new(),
            poor: Vec::new(),
            identities: Vec::new(),
            votes: Vec::new(),
            stakes: Vec::new(),
            nonces: Vec::new(),
            tables: Vec::new(),
            buffers: Vec::new(),
            programs: Vec::new(),
            mints: Vec::new(),
            tokens: Vec::new(),
        };
        world.payers = (0..PAYERS).map(|_| world.new_key()).collect();
        world.poor = (0..POOR).map(|_| world.new_key()).collect();
        world
    }

    /// Derives a new keypair from the seed, keeps it for signing, and returns its address.
    pub(crate) fn new_key(&mut self) -> Pubkey {
        self.made += 1;
        let secret = Sha256::new()
            .chain_update(b"conformance")
            .chain_update(self.seed.to_le_bytes())
            .chain_update(self.made.to_le_bytes())
            .finalize();
        let keypair = Keypair::new_from_array(secret.into());
        let key = keypair.pubkey();
        self.keys.insert(key, keypair);
        key
    }

    pub(crate) fn keypair(&self, key: &Pubkey) -> Option<&Keypair> {
        self.keys.get(key)
    }

    /// Signs `message` with `key`. If the private key is unknown and `forges` is set, it returns random bytes. The test
    /// banks skip signature checks, so a chain can create a feature account without the feature's key.
    pub(crate) fn sign(&self, key: &Pubkey, message: &[u8], rng: &mut ChainRng) -> Option<Signature> {
        match self.keys.get(key) {
            Some(keypair) => Some(keypair.sign_message(message)),
            None => self.forges.then(|| Signature::from(<[u8; 64]>::try_from(rng.bytes(64)).unwrap_or([0; 64]))),
        }
    }

    pub(crate) fn payer(&self, rng: &mut ChainRng) -> Pubkey {
        rng.pick(&self.payers).expect("invariant: there are payers")
    }
}

pub(crate) fn lamports(bank: &Bank, key: &Pubkey) -> u64 {
    bank.account(key).map_or(0, |account| account.lamports())
}

pub(crate) const SOL: u64 = 1_000_000_000;
const PAYERS: usize = 24;
const POOR: usize = 12;
