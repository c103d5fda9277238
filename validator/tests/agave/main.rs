//! Tests with a real agave, which `$TANDEM_PEER` names. Those in `long` run only before a release.
#![allow(clippy::unwrap_used)]

mod bam;
mod block_engine;
mod hot_spare;
mod long;
mod test_validator;
mod unusual;

use {
    std::path::{Path, PathBuf},
    tandem_lab::harness::ClusterSpec,
};

const VALIDATOR: &str = env!("CARGO_BIN_EXE_validator");
const AGAVE: &str = "agave";
const TANDEM: &str = "tandem";

fn spec() -> ClusterSpec {
    ClusterSpec::new(VALIDATOR)
}

/// Returns the path of a folder in `ci/interop`, which has the test clients written in other languages.
fn interop(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../ci/interop").join(folder)
}

/// Returns the number in an environment variable, with which a run is made longer or shorter.
fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |number| number.parse().expect(variable))
}
