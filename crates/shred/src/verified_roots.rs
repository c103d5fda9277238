//! Caches verified leader signatures, because the 64 shreds of a FEC set normally share one.

use {
    crate::shred::Shred,
    std::collections::HashSet,
    tandem_types::{Hash, Pubkey, Signature},
};

/// A cache of verified leader signatures over FEC sets' Merkle roots. When it is full, it drops its older half.
#[derive(Debug)]
pub struct VerifiedRoots {
    newer: HashSet<(Signature, Pubkey, Hash)>,
    older: HashSet<(Signature, Pubkey, Hash)>,
    half: usize,
}

impl VerifiedRoots {
    /// Creates a cache for `capacity` FEC sets, at 128 bytes each.
    pub fn new(capacity: usize) -> Self {
        Self { newer: HashSet::new(), older: HashSet::new(), half: capacity.div_ceil(2).max(1) }
    }

    /// Returns whether the shred's signature over its Merkle root is already verified for `leader`.
    #[must_use]
    pub fn knows(&self, shred: &Shred, leader: &Pubkey) -> bool {
        let key = (shred.signature(), *leader, shred.merkle_root());
        self.newer.contains(&key) || self.older.contains(&key)
    }

    /// Caches the shred's leader signature as valid. The caller must have verified it.
    pub fn remember(&mut self, shred: &Shred, leader: &Pubkey) {
        if self.newer.len() >= self.half {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert((shred.signature(), *leader, shred.merkle_root()));
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::testing::{self, leader},
        tandem_types::Signer,
    };

    #[test]
    fn one_shred_speaks_for_its_set_and_no_other_and_it_stays_small() {
        let mut roots = VerifiedRoots::new(4);
        for slot in 1..20 {
            let made = testing::make(slot, slot - 1, &[1; 10], false);
            assert!(!roots.knows(&made.data[0], &leader().pubkey()));
            roots.remember(&made.data[0], &leader().pubkey());
            for shred in made.data.iter().chain(&made.code) {
                assert!(roots.knows(shred, &leader().pubkey()));
                assert!(!roots.knows(shred, &Pubkey::default()));
            }
            let mut forged = made.data[0].payload().to_vec();
            forged[70] ^= 1;
            if let Ok(forged) = Shred::parse(forged) {
                assert!(!roots.knows(&forged, &leader().pubkey()), "right signature, other root");
            }
            assert!(roots.newer.len() + roots.older.len() <= 4);
        }
    }
}
