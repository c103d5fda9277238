//! The syscalls of SIMD-0529, SIMD-0565 and SIMD-0670.
//!
//! Each of these gates changes the syscall registry. The program cache compares registries, so at an activation it
//! compiles its programs again, and forks on either side of the epoch boundary each run their own compilation.

mod invoke_signed_v2;
mod secp256r1;

use {
    agave_feature_set::FeatureSet,
    solana_program_runtime::{
        loaded_programs::ProgramRuntimeEnvironment,
        solana_sbpf::program::{BuiltinFunctionDefinition, BuiltinProgram},
    },
    solana_svm_feature_set::SVMFeatureSet,
    tandem_epoch::gate_ids::{BIG_MOD_EXP, INVOKE_SIGNED_V2, SECP256R1_SYSCALLS},
};

/// A syscall's error. The SVM downcasts it to find the transaction's status, so the boxed type must match agave's.
type Error = Box<dyn std::error::Error>;

/// Converts a feature set for the linked SVM, which has `sol_big_mod_exp` but knows only its withdrawn gate.
pub(crate) fn svm_features(features: &FeatureSet) -> SVMFeatureSet {
    let mut svm_features = features.runtime_features();
    svm_features.enable_big_mod_exp_syscall |= features.is_active(&BIG_MOD_EXP);
    svm_features
}

/// Returns the SVM's runtime environment with the syscalls that the active gates add or replace. Programs can tell
/// which names are registered, so this must add no name that agave lacks.
pub(crate) fn extend(
    engine: ProgramRuntimeEnvironment,
    features: &FeatureSet,
) -> Result<ProgramRuntimeEnvironment, Error> {
    let mut registry = BuiltinProgram::new_loader(engine.get_config().clone());
    for (_, (name, function)) in engine.get_function_registry().iter() {
        registry.register_function(str::from_utf8(name)?, function)?;
    }
    if features.is_active(&SECP256R1_SYSCALLS) {
        secp256r1::replace_curve_syscalls(&mut registry)?;
    }
    if features.is_active(&INVOKE_SIGNED_V2) {
        invoke_signed_v2::InvokeSignedV2::register(&mut registry, "sol_invoke_signed_v2")?;
    }
    Ok(ProgramRuntimeEnvironment::from(registry))
}
