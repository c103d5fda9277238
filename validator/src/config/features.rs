//! Validates the flags for new feature gates.

use {crate::args::FeatureFlags, tandem_env::exit::Failure, tandem_types::FeatureSettings};

/// Parses the flags for new feature gates into settings.
pub fn features(flags: &FeatureFlags) -> Result<FeatureSettings, Failure> {
    tandem_bank::feature_settings(&flags.allow_unknown_feature, &flags.feature, flags.forget_feature_for_tests)
        .map_err(Failure::usage)
}
