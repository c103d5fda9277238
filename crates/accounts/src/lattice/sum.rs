//! Sums the lattice hashes of many accounts, which is faster than hashing each of them alone.

use {
    super::{LtHash, message_tail},
    solana_account::ReadableAccount,
    tandem_types::Pubkey,
};

/// A sum of lattice hashes, which hashes small accounts in batches where the processor has AVX2.
#[allow(private_interfaces, reason = "other crates use only the methods")]
pub enum LatticeSum {
    OneByOne(Box<LtHash>),
    #[cfg(target_arch = "x86_64")]
    Batched(Box<super::wide::Batch>),
}

impl Default for LatticeSum {
    fn default() -> Self {
        #[cfg(target_arch = "x86_64")]
        if let Some(batch) = super::wide::Batch::new() {
            return Self::Batched(Box::new(batch));
        }
        Self::OneByOne(Box::new(LtHash::identity()))
    }
}

impl LatticeSum {
    /// Adds an account. An account without lamports adds nothing.
    pub fn add(&mut self, key: &Pubkey, account: &impl ReadableAccount) {
        if account.lamports() == 0 {
            return;
        }
        let parts = [&account.lamports().to_le_bytes(), account.data(), &message_tail(key, account)];
        match self {
            Self::OneByOne(sum) => sum.mix_in(&LtHash::of(parts)),
            #[cfg(target_arch = "x86_64")]
            Self::Batched(batch) => batch.add(parts),
        }
    }

    /// Returns the sum of all accounts that were added.
    pub fn finish(self) -> LtHash {
        match self {
            Self::OneByOne(sum) => *sum,
            #[cfg(target_arch = "x86_64")]
            Self::Batched(batch) => batch.finish(),
        }
    }
}
