//! The gates of the release that is followed (`AGAVE_RELEASE`), where the engine that is linked is a pre-release of the next one.
//!
//! A pre-release has rules that no release has yet, and ids that a release has given up since. What is made here or told to others goes by the release.

use {
    agave_feature_set::{
        FEATURE_NAMES, early_instruction_trace_overflow_detection, pass_input_metadata_in_vm_r3_r5,
        unbound_loader_v3_instruction_data,
    },
    sha2::{Digest, Sha256},
    std::collections::BTreeSet,
    tandem_types::Pubkey,
};

/// SIMD-0550, as the clusters know it.
pub const DOUBLE_DISINFLATION: Pubkey = Pubkey::from_str_const("ddibiks7RHZR69QXYMCmk4EZNt6WckspTqEEWv6cS38");
/// What the engine's list has in its place. It means nothing to any cluster of today.
pub const GIVEN_UP_GATE: Pubkey = Pubkey::from_str_const("55oikhjJ2LUi1xdgJ17ueRyHFURZEw32asT3iAKfh7gg");

/// The engine has their rules, and the release has not heard of them.
pub const GATES_AHEAD: [Pubkey; 3] = [
    early_instruction_trace_overflow_detection::ID,
    unbound_loader_v3_instruction_data::ID,
    pass_input_metadata_in_vm_r3_r5::ID,
];

/// All that the release knows.
pub fn release_gates() -> BTreeSet<Pubkey> {
    let listed = FEATURE_NAMES.keys().copied().filter(|id| *id != GIVEN_UP_GATE && !GATES_AHEAD.contains(id));
    listed.chain([DOUBLE_DISINFLATION]).collect()
}

/// By which nodes tell each other which gates they know: the first four bytes of the hash of their ids.
pub fn release_feature_set() -> u32 {
    let hash = release_gates().iter().fold(Sha256::new(), Digest::chain_update).finalize();
    u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]])
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::AGAVE_RELEASE};

    /// As `agave-validator --version` says it.
    #[test]
    fn the_gates_are_those_of_the_release() {
        assert_eq!((AGAVE_RELEASE, release_feature_set()), ("4.4.0", 0xddda_bd53));
    }
}
