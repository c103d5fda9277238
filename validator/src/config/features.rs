//! Validates the flags that say how to treat feature gates, such as `--allow-unknown-feature`.

use {crate::args::FeatureFlags, tandem_env::exit::Failure, tandem_types::FeatureSettings};

/// Parses `--allow-unknown-feature` and `--feature` into the settings for feature gates.
pub fn features(flags: &FeatureFlags) -> Result<FeatureSettings, Failure> {
    tandem_bank::feature_settings(&flags.allow_unknown_feature, &flags.feature, flags.forget_feature_for_tests)
        .map(|settings| FeatureSettings { without_rules: flags.forget_feature_rules_for_tests, ..settings })
        .map_err(Failure::usage)
}
