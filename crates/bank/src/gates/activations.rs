//! Infers from the cluster's bank hash which feature gates it has activated that Tandem does not know.
//!
//! A pending feature account proves nothing, because anybody can create one and the cluster activates only those that
//! its software knows. So this module tries combinations of pending gates until the bank hash matches. An activation
//! writes one account, so each try only adjusts the lattice hash, without executing the block again.

use {
    crate::{Bank, freeze::BankHasher},
    solana_feature_gate_interface::{Feature, state::to_account},
    std::collections::BTreeSet,
    tandem_accounts::{LtHash, account_element},
    tandem_types::{Hash, Pubkey},
};

/// The unknown feature gates that an epoch's first block may have activated, with the data to recompute its bank hash.
#[derive(Clone, Debug)]
pub struct UnknownActivations {
    hasher: BankHasher,
    lattice: LtHash,
    activated_here: BTreeSet<Pubkey>,
    /// Each pending feature gate that Tandem does not know, with the lattice hash change from toggling its activation.
    candidates: Vec<(Pubkey, LtHash)>,
}

impl Bank {
    /// Returns the unknown feature gates that this block could have activated, if it is frozen and begins an epoch.
    pub fn unknown_activations(&self) -> Option<UnknownActivations> {
        let lattice = self.lattice.get().filter(|_| self.epoch_schedule().get_epoch(self.parent_slot) < self.epoch)?;
        let (mut activated_here, mut candidates) = (BTreeSet::new(), Vec::new());
        let unknown = self.gate_accounts().into_iter().filter(|account| account.gate.is_none());
        for gate in unknown.filter(|it| it.activated_at.is_none_or(|slot| slot == self.slot)).take(CANDIDATES_MAX) {
            let Some(ours) = self.account(&gate.id) else { continue };
            let mut other = ours.clone();
            // Writing `None` sets only the tag, so the slot behind it is cleared first.
            let states = [Some(0), gate.activated_at.xor(Some(self.slot))];
            if states.into_iter().all(|activated_at| to_account(&Feature { activated_at }, &mut other).is_some()) {
                let mut change = account_element(&gate.id, &other);
                change.mix_out(&account_element(&gate.id, &ours));
                activated_here.extend(gate.activated_at.map(|_| gate.id));
                candidates.push((gate.id, change));
            }
        }
        let (hasher, lattice) = (self.hasher(), lattice.clone());
        (!candidates.is_empty()).then_some(UnknownActivations { hasher, lattice, activated_here, candidates })
    }
}

impl UnknownActivations {
    /// Returns the unknown feature gates whose activation alone would give the bank hash `wanted`. It tries a bounded
    /// number of combinations, beginning with those closest to what this node activated.
    pub fn explain(&self, wanted: Hash) -> Option<BTreeSet<Pubkey>> {
        let mut guesses_left = GUESSES_MAX;
        let changed = (1..=self.candidates.len())
            .find_map(|count| self.search(&self.lattice, 0, count, wanted, &mut guesses_left))?;
        Some(&changed ^ &self.activated_here)
    }

    /// Searches the gates from index `first` on for `count` whose toggled activation gives the bank hash `wanted`.
    fn search(
        &self,
        lattice: &LtHash,
        first: usize,
        count: usize,
        wanted: Hash,
        guesses_left: &mut u32,
    ) -> Option<BTreeSet<Pubkey>> {
        if count == 0 {
            return (self.hasher.finish(lattice) == wanted).then(BTreeSet::new);
        }
        for (number, (id, change)) in self.candidates.iter().enumerate().skip(first) {
            *guesses_left = guesses_left.checked_sub(1)?;
            let mut next = lattice.clone();
            next.mix_in(change);
            if let Some(mut found) = self.search(&next, number + 1, count - 1, wanted, guesses_left) {
                found.insert(*id);
                return Some(found);
            }
        }
        None
    }
}

/// The most unknown feature gates that are tested as the cause of a bank hash mismatch. Each takes 2 KiB of memory.
const CANDIDATES_MAX: usize = 4_096;
/// The most combinations of unknown feature gates that are tried to reproduce the cluster's bank hash. It covers every
/// subset of 12 gates, up to three of 50, or up to two of 250.
const GUESSES_MAX: u32 = 32_768;
