//! Activates feature gates. Most apply at once, but those for slot times, shreds and Turbine apply an epoch later.

use {
    crate::{Bank, bank::RuntimeCaches},
    agave_feature_set::{
        FeatureSet, deprecate_rent_exemption_threshold, double_disinflation_rate, pico_inflation,
        set_lamports_per_byte_to_696, set_lamports_per_byte_to_1322, set_lamports_per_byte_to_2575,
        set_lamports_per_byte_to_5080, set_lamports_per_byte_to_6333, set_lamports_per_byte_to_6960,
    },
    agave_precompiles::get_precompiles,
    agave_reserved_account_keys::ReservedAccountKeys,
    solana_builtins::BUILTINS,
    solana_cost_model::cost_tracker::CostTrackerLimits,
    solana_feature_gate_interface as feature,
    solana_inflation::Inflation,
    solana_rent::Rent,
    std::{collections::BTreeSet, sync::Arc},
    tandem_epoch::{
        DOUBLE_DISINFLATION, EpochFeatures, SlotParamsTable,
        gate_ids::{INTEGER_INFLATION, WITHDRAWN},
        inflation_years, with_double_disinflation,
    },
    tandem_types::{Pubkey, Slot},
};

impl Bank {
    /// Returns whether a feature gate applies to the shreds of `slot`. For shreds, a gate takes effect only in the
    /// epoch after its activation (ledger/src/shred/filter.rs: check_feature_activation, v4.4.0).
    pub fn is_in_force_for_shreds(&self, gate: &Pubkey, slot: Slot) -> bool {
        let schedule = self.epoch_schedule();
        self.features.activated_slot(gate).is_some_and(|since| schedule.get_epoch(since) < schedule.get_epoch(slot))
    }

    /// Reads the feature set from the feature accounts. With `with_pending`, pending gates count as active from this
    /// slot, and their ids are returned too.
    pub(crate) fn active_features(&self, with_pending: bool) -> (FeatureSet, BTreeSet<Pubkey>) {
        let mut features = FeatureSet::clone(&self.features);
        let mut pending = BTreeSet::new();
        let settings = self.forks.feature_settings();
        let known = self.features.inactive().iter().filter(|id| Some(**id) != settings.forgotten);
        for id in known.chain(&settings.allowed).chain(settings.bound.values()) {
            let Some(feature) = self.load(id).and_then(|(account, _)| feature::state::from_account(&account)) else {
                continue;
            };
            match feature.activated_at {
                Some(slot) if slot <= self.slot => features.activate(id, slot),
                None if with_pending && !WITHDRAWN.contains(id) => {
                    pending.insert(*id);
                    features.activate(id, self.slot);
                }
                Some(_) | None => {}
            }
        }
        settings.forgotten.iter().for_each(|id| features.deactivate(id));
        (features, pending)
    }

    /// Sets the feature set and updates the bank's fields that derive from it. It writes no accounts.
    pub(crate) fn apply_features(&mut self, features: FeatureSet) {
        let schedule = &self.chain.epoch_schedule;
        let mut reserved = ReservedAccountKeys::clone(&self.reserved);
        reserved.update_active_set(&features);
        self.reserved = Arc::new(reserved);
        self.epoch_features = EpochFeatures::new(&features, schedule);
        self.slot_params = SlotParamsTable::new(&features, schedule, self.chain.genesis_slot_params);
        self.runtime = RuntimeCaches::new(&features);
        self.features = Arc::new(features);
        self.apply_cost_limits();
    }

    /// Activates pending gates as an epoch begins, in the order of agave's `compute_and_apply_new_feature_activations`.
    pub(crate) fn activate_pending_features(&mut self) {
        let (features, mut new) = self.active_features(true);
        let full_inflation = features.full_inflation_features_enabled();
        self.apply_features(features);
        for id in &new {
            if let Some((mut account, _)) = self.load(id)
                && let Some(mut feature) = feature::state::from_account(&account)
            {
                feature.activated_at = Some(self.slot);
                if feature::state::to_account(&feature, &mut account).is_some() {
                    self.store(&[(*id, account)]);
                }
                tracing::info!(feature = %id, slot = self.slot, "feature activated");
            }
        }

        // A gate that a test has made us forget has no rules.
        new.retain(|id| self.features.is_active(id));
        if new.contains(&deprecate_rent_exemption_threshold::id()) {
            self.rent = without_exemption_threshold(&self.rent);
            self.write_rent();
        }
        for (id, lamports_per_byte) in RENT_FEATURES {
            if new.contains(&id) {
                self.rent.lamports_per_byte = lamports_per_byte;
                self.write_rent();
            }
        }
        if new.contains(&pico_inflation::id()) {
            self.inflation = Inflation::pico();
            self.fees.burn_percent = solana_fee_calculator::DEFAULT_BURN_PERCENT;
        }
        if new.iter().any(|id| full_inflation.contains(id)) {
            self.inflation = Inflation::full();
            self.fees.burn_percent = solana_fee_calculator::DEFAULT_BURN_PERCENT;
        }
        self.update_inflation_parameters(|id| new.contains(id));
        if !self.features.snapshot().alpenglow {
            self.hashes_per_tick = self.slot_params.at(self.slot).hashes_per_tick_after(self.hashes_per_tick);
        }
        self.add_new_builtins(&new);
        self.migrate_programs(&new);
    }

    /// Updates the stored inflation parameters when SIMD-0607 or SIMD-0550 activates, as `is_new` reports. Rewards
    /// ignore these parameters under SIMD-0607, but snapshots and `getInflationGovernor` still show them.
    pub(crate) fn update_inflation_parameters(&mut self, is_new: impl Fn(&Pubkey) -> bool) {
        if is_new(&INTEGER_INFLATION) {
            self.inflation.initial = Inflation::full().initial;
        }
        if !is_new(&DOUBLE_DISINFLATION) {
            return;
        }
        if self.features.is_active(&INTEGER_INFLATION) {
            self.inflation.taper = double_disinflation_rate::TAPER;
            return;
        }
        let years = inflation_years(&self.inflation_inputs());
        self.inflation = with_double_disinflation(&self.inflation, years);
    }

    pub(crate) fn apply_cost_limits(&mut self) {
        let limits = self.block_limits();
        self.costs.get_mut().expect("invariant: no panic while the costs are held").set_limits(CostTrackerLimits::new(
            limits.account_cost,
            limits.block_cost,
            limits.allocated_bytes,
        ));
    }

    fn add_new_builtins(&self, new: &BTreeSet<Pubkey>) {
        for builtin in BUILTINS {
            if builtin.enable_feature_id.is_some_and(|feature| new.contains(&feature)) {
                self.write_builtin_account(builtin);
                self.register_builtin(builtin);
            }
        }
        for precompile in get_precompiles() {
            if precompile.feature.is_some_and(|feature| new.contains(&feature)) {
                self.write_precompile_account(&precompile.program_id);
            }
        }
    }
}

/// Folds the exemption threshold into the rent rate, as SIMD-0194 requires (rent_collector.rs).
pub(crate) fn without_exemption_threshold(rent: &Rent) -> Rent {
    // The fields are deprecated in the SDK and still part of the sysvar.
    #[allow(deprecated)]
    Rent {
        lamports_per_byte: (rent.lamports_per_byte as f64 * f64::from_le_bytes(rent.exemption_threshold)) as u64,
        exemption_threshold: 1.0f64.to_le_bytes(),
        burn_percent: 50,
    }
}

/// The feature gates that set rent, with their lamports per byte. SIMD-0438 is last, so it overrides SIMD-0437's steps.
const RENT_FEATURES: [(Pubkey, u64); 6] = [
    (set_lamports_per_byte_to_6333::ID, set_lamports_per_byte_to_6333::LAMPORTS_PER_BYTE),
    (set_lamports_per_byte_to_5080::ID, set_lamports_per_byte_to_5080::LAMPORTS_PER_BYTE),
    (set_lamports_per_byte_to_2575::ID, set_lamports_per_byte_to_2575::LAMPORTS_PER_BYTE),
    (set_lamports_per_byte_to_1322::ID, set_lamports_per_byte_to_1322::LAMPORTS_PER_BYTE),
    (set_lamports_per_byte_to_696::ID, set_lamports_per_byte_to_696::LAMPORTS_PER_BYTE),
    (set_lamports_per_byte_to_6960::ID, set_lamports_per_byte_to_6960::LAMPORTS_PER_BYTE),
];

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::tests::{SLOTS_PER_EPOCH, world_with},
    };

    #[test]
    fn a_withdrawn_gate_is_obeyed_if_active_and_stays_pending_otherwise() {
        for id in WITHDRAWN {
            for activated_at in [None, Some(0)] {
                let account = feature::create_account(&feature::Feature { activated_at }, 1_000_000);
                let next = Bank::child(&world_with(vec![(id, account)]).start, SLOTS_PER_EPOCH);
                let stored = feature::state::from_account(&next.load(&id).unwrap().0).unwrap();
                assert_eq!((next.features.is_active(&id), stored.activated_at), (activated_at.is_some(), activated_at));
                assert_eq!((next.unsupported_chain(), next.ends_at()), (None, None));
            }
        }
    }

    #[test]
    fn the_threshold_is_multiplied_into_the_rate() {
        #[allow(deprecated)]
        let rent = Rent { lamports_per_byte: 3480, exemption_threshold: 2.0f64.to_le_bytes(), ..Rent::default() };
        let rent = without_exemption_threshold(&rent);
        assert_eq!(rent.lamports_per_byte, 6960);
        assert_eq!(rent.minimum_balance(0), 128 * 6960);
    }
}
