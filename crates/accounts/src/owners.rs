//! An in-memory index of the accounts of a few programs, such as stake, that the bank lists at startup and at epoch
//! boundaries. Unlike the secondary indexes on disk, it is always complete.

use {
    crate::Keys,
    ahash::RandomState,
    dashmap::DashMap,
    std::collections::{BTreeSet, HashSet},
    tandem_types::Pubkey,
};

/// The programs, wallets or mints that an account index includes or excludes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerFilter {
    Only(BTreeSet<Pubkey>),
    AllBut(BTreeSet<Pubkey>),
}

impl OwnerFilter {
    /// Returns whether the filter selects `owner`.
    pub fn contains(&self, owner: &Pubkey) -> bool {
        match self {
            Self::Only(owners) => owners.contains(owner),
            Self::AllBut(owners) => !owners.contains(owner),
        }
    }

    /// Returns a filter that also selects the owners in `more`.
    #[must_use]
    pub fn and(self, more: impl IntoIterator<Item = Pubkey>) -> Self {
        match self {
            Self::Only(mut owners) => {
                owners.extend(more);
                Self::Only(owners)
            }
            Self::AllBut(mut owners) => {
                for owner in more {
                    owners.remove(&owner);
                }
                Self::AllBut(owners)
            }
        }
    }
}

impl Default for OwnerFilter {
    fn default() -> Self {
        Self::Only(BTreeSet::new())
    }
}

pub(crate) struct Owners {
    /// The account addresses by owner program and bucket. Buckets split up the millions of stake accounts, so that a
    /// reader never copies, and a growing table never rehashes, all of them at once.
    by_owner: DashMap<(Pubkey, u8), HashSet<Pubkey, RandomState>, RandomState>,
    known: OwnerFilter,
}

impl Owners {
    pub(crate) fn of(known: OwnerFilter) -> Self {
        Self { by_owner: DashMap::default(), known }
    }

    /// Changes which programs' accounts are indexed. Returns false if the caller must rebuild the index by a scan.
    pub(crate) fn change_to(&mut self, wanted: &OwnerFilter) -> bool {
        let is_known = match wanted {
            OwnerFilter::Only(owners) => owners.iter().all(|owner| self.known.contains(owner)),
            OwnerFilter::AllBut(_) => *wanted == self.known,
        };
        self.by_owner.retain(|(owner, _), _| is_known && wanted.contains(owner));
        self.known = wanted.clone();
        is_known
    }

    /// Returns the addresses of `owner`'s accounts, or `None` if that owner is not indexed.
    pub(crate) fn keys_of(&self, owner: &Pubkey) -> Option<Keys<'_>> {
        if !self.known.contains(owner) {
            return None;
        }
        let owner = *owner;
        let copy = move |bucket| self.by_owner.get(&(owner, bucket)).map(|keys| Vec::from_iter(keys.iter().copied()));
        Some(Box::new((0..=u8::MAX).filter_map(copy).flatten()))
    }

    /// Records that an account changed its owner, was created (`from` is `None`) or was deleted (`to` is `None`).
    pub(crate) fn moved(&self, key: &Pubkey, from: Option<Pubkey>, to: Option<Pubkey>) {
        if from == to {
            return;
        }
        let bucket = bucket_of(key);
        if let Some(from) = from.filter(|owner| self.known.contains(owner)) {
            let from = (from, bucket);
            let is_last = self.by_owner.get_mut(&from).is_some_and(|mut keys| {
                keys.remove(key);
                keys.is_empty()
            });
            if is_last {
                self.by_owner.remove_if(&from, |_, keys| keys.is_empty());
            }
        }
        if let Some(to) = to.filter(|owner| self.known.contains(owner)) {
            self.by_owner.entry((to, bucket)).or_default().insert(*key);
        }
    }

    /// Adds many accounts of one owner. It is fastest for keys in the order that `copy` gives.
    pub(crate) fn extend(&self, owner: Pubkey, keys: &[Pubkey]) {
        for same_bucket in keys.chunk_by(|first, second| bucket_of(first) == bucket_of(second)) {
            self.by_owner.entry((owner, bucket_of(&same_bucket[0]))).or_default().extend(same_bucket);
        }
    }

    /// Copies each owner's addresses in turn. Concurrent writes may or may not be included.
    pub(crate) fn copy(&self) -> Vec<(Pubkey, Vec<Pubkey>)> {
        let owners: HashSet<Pubkey> = self.by_owner.iter().map(|entry| entry.key().0).collect();
        owners.into_iter().filter_map(|owner| Some((owner, self.keys_of(&owner)?.collect()))).collect()
    }

    pub(crate) fn known(&self) -> &OwnerFilter {
        &self.known
    }
}

/// Picks an address's bucket by a middle byte, because vanity addresses share their first or last characters.
fn bucket_of(key: &Pubkey) -> u8 {
    key.as_array()[16]
}

impl Default for Owners {
    fn default() -> Self {
        Self::of(OwnerFilter::AllBut(BTreeSet::new()))
    }
}
