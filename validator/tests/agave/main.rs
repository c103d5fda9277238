//! Tests beside a real agave, which `$TANDEM_PEER` names. Those in `long` belong to the release tier.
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

/// Returns a folder of the clients that are written in other languages.
fn interop(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../ci/interop").join(folder)
}

/// Returns the number in an environment variable, with which a run is made longer or shorter.
fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |number| number.parse().expect(variable))
}
