//! Caches which CRDS values have a valid signature, because a peer repeats its contact info in every pull request.

use {std::collections::HashSet, tandem_types::Hash, tandem_wire::crds::CrdsValue};

/// A cache of the hashes of CRDS values with valid signatures. When its newer half is full, the older is dropped.
#[derive(Default)]
pub struct VerifiedCache {
    young: HashSet<Hash>,
    old: HashSet<Hash>,
}

impl VerifiedCache {
    /// Returns whether all values are validly signed. A cached hash suffices, as it covers the signature and data.
    pub fn check<'a>(&mut self, values: impl IntoIterator<Item = &'a CrdsValue>) -> bool {
        let is_new = |value: &&CrdsValue| !self.young.contains(value.hash()) && !self.old.contains(value.hash());
        let new: Vec<&CrdsValue> = values.into_iter().filter(is_new).collect();
        let are_signed = CrdsValue::verify_all(&new);
        if are_signed {
            new.into_iter().for_each(|value| self.remember(*value.hash()));
        }
        are_signed
    }

    fn remember(&mut self, hash: Hash) {
        if self.young.len() >= GENERATION_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(hash);
    }
}

const GENERATION_MAX: usize = 8_192;
