//! The feature gates of the agave release that Tandem matches (`AGAVE_RELEASE`), and of the release before it.
//!
//! Tandem links a pre-release of `agave-feature-set` from between the two, so both lists are derived from that crate's.

use {
    crate::gate_ids::{self as ids, WITHDRAWN},
    agave_feature_set::{
        FEATURE_NAMES, alpenglow_fast_leader_handover, early_instruction_trace_overflow_detection,
        enable_big_mod_exp_syscall, pass_input_metadata_in_vm_r3_r5, unbound_loader_v3_instruction_data,
    },
    sha2::{Digest, Sha256},
    std::collections::BTreeSet,
    tandem_types::Pubkey,
};

/// The feature id that the public clusters use for SIMD-0550, which doubles the disinflation rate.
pub const DOUBLE_DISINFLATION: Pubkey = Pubkey::from_str_const("ddibiks7RHZR69QXYMCmk4EZNt6WckspTqEEWv6cS38");
/// The abandoned feature id of SIMD-0550 in the linked `agave-feature-set` pre-release. No agave release has it.
pub const GIVEN_UP_GATE: Pubkey = Pubkey::from_str_const("55oikhjJ2LUi1xdgJ17ueRyHFURZEw32asT3iAKfh7gg");

/// The feature gates that the linked `agave-feature-set` crate has and agave 4.4.0 does not.
pub const GATES_AHEAD: [Pubkey; 3] = [
    early_instruction_trace_overflow_detection::ID,
    unbound_loader_v3_instruction_data::ID,
    pass_input_metadata_in_vm_r3_r5::ID,
];

/// A release of agave whose feature gates are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AgaveRelease {
    /// agave 4.4.0, for the genesis of a development cluster that includes validators of that version.
    V4_4,
    /// agave 4.5, the release whose behaviour Tandem matches.
    #[default]
    V4_5,
}

impl AgaveRelease {
    /// Returns the ids of all gates that this release knows.
    pub fn gates(self) -> BTreeSet<Pubkey> {
        let (added, removed): (&[Pubkey], _) = match self {
            Self::V4_4 => (&[], GATES_AHEAD),
            Self::V4_5 => (&GATES_AFTER_ENGINE, WITHDRAWN),
        };
        let kept = FEATURE_NAMES.keys().filter(|id| **id != GIVEN_UP_GATE && !removed.contains(id));
        kept.chain(added).copied().chain([DOUBLE_DISINFLATION]).collect()
    }

    /// Returns the id of a gate in this release. For a gate whose id changed with agave 4.5, either id may be given.
    pub fn gate_id(self, id: Pubkey) -> Pubkey {
        let Some(&[old, new]) = CHANGED_IDS.iter().find(|pair| pair.contains(&id)) else { return id };
        match self {
            Self::V4_4 => old,
            Self::V4_5 => new,
        }
    }

    /// Returns the release's feature-set id: the first four bytes of the hash of its sorted feature gate ids.
    pub fn feature_set(self) -> u32 {
        let hash = self.gates().iter().fold(Sha256::new(), Digest::chain_update).finalize();
        u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]])
    }
}

/// Returns the ids of all feature gates of the agave release that Tandem matches.
pub fn release_gates() -> BTreeSet<Pubkey> {
    AgaveRelease::default().gates()
}

/// Returns the feature-set number by which this node tells gossip peers and RPC clients which gates it knows.
pub fn release_feature_set() -> u32 {
    AgaveRelease::default().feature_set()
}

/// The feature gates that agave 4.5 has and the linked `agave-feature-set` crate lacks, apart from SIMD-0550.
const GATES_AFTER_ENGINE: [Pubkey; 13] = [
    ids::PROGRAM_DATA_FLOOR,
    ids::P_ATA,
    ids::MIGRATION_HASHES,
    ids::FAST_LEADER_HANDOVER,
    ids::INTEGER_INFLATION,
    ids::V1_ACCOUNT_LIMIT_96,
    ids::REMOVE_EXTEND_PROGRAM,
    ids::PREFUNDED_PROGRAM_DATA,
    ids::SINGLE_RUNTIME_ENV,
    ids::SECP256R1_SYSCALLS,
    ids::INVOKE_SIGNED_V2,
    ids::BIG_MOD_EXP,
    ids::STRICTER_SHREDS,
];

/// The feature gates whose id changed, each with its id in agave 4.4 and in agave 4.5.
const CHANGED_IDS: [[Pubkey; 2]; 2] = [
    [alpenglow_fast_leader_handover::ID, ids::FAST_LEADER_HANDOVER],
    [enable_big_mod_exp_syscall::ID, ids::BIG_MOD_EXP],
];

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::AGAVE_RELEASE};

    /// The expected feature-set ids are those of agave 4.5.0-beta.0 and of `agave-validator --version` of 4.4.0.
    #[test]
    fn the_gates_hash_to_the_feature_set_of_their_release() {
        assert_eq!((AGAVE_RELEASE, release_gates().len(), release_feature_set()), ("4.5.0", 302, 1_591_744_305));
        assert_eq!(AgaveRelease::V4_4.feature_set(), 0xddda_bd53);
    }
}
