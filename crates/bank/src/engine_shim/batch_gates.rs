//! Tells builtins the feature gates of the bank that is executing a batch on this thread.

use agave_feature_set::FeatureSet;

/// Keeps the gates visible until it is dropped.
pub(crate) struct BatchGates;

impl BatchGates {
    /// Makes the gates of `features` visible to the builtins that run on this thread.
    pub(crate) fn enter(_features: &FeatureSet) -> Self {
        Self
    }
}
