//! Models the vote account's identity and authorized voter at each slot.

use {
    crate::keys::{identity, identity_key, next_identity, next_identity_key, voter},
    tandem_types::{Keypair, Pubkey, Slot},
};

/// The scheduled changes of the simulated vote account.
#[derive(Clone, Copy, Default, Debug)]
pub struct Account {
    /// The slot from which the vote account has a new identity (`vote-update-validator`).
    pub next_identity_from: Option<Slot>,
    /// The slot from which the vote account has a new authorized voter (`vote-authorize-voter`).
    pub voter_from: Option<Slot>,
}

impl Account {
    /// Returns a copy in which each change of the vote account happens `slots` earlier.
    pub fn sooner(self, slots: Slot) -> Self {
        let sooner = |from: Slot| from - slots;
        Self { next_identity_from: self.next_identity_from.map(sooner), voter_from: self.voter_from.map(sooner) }
    }

    fn is_given(&self, slot: Slot) -> bool {
        self.next_identity_from.is_some_and(|from| slot >= from)
    }

    /// Returns the vote account's identity at `slot`.
    pub fn identity(&self, slot: Slot) -> Pubkey {
        if self.is_given(slot) { next_identity() } else { identity() }
    }

    /// Returns the keypair of the vote account's identity at `slot`.
    pub fn identity_key(&self, slot: Slot) -> Keypair {
        if self.is_given(slot) { next_identity_key() } else { identity_key() }
    }

    /// Returns the key that must sign a vote for `slot`.
    pub fn authorized_voter(&self, slot: Slot) -> Pubkey {
        if self.voter_from.is_some_and(|from| slot >= from) { voter() } else { identity() }
    }
}
