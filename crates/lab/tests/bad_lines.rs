//! Runs real validators in network namespaces, with partitions and lossy lines between them.
#![allow(clippy::unwrap_used)]

#[path = "bad_lines/catching_up.rs"]
mod catching_up;
#[path = "bad_lines/filler.rs"]
mod filler;
#[path = "bad_lines/partition.rs"]
mod partition;

use {
    std::path::{Path, PathBuf},
    tandem_lab::harness::network::Network,
};

fn validator() -> PathBuf {
    let beside = || Path::new(env!("CARGO_BIN_EXE_tandem-lab")).with_file_name("validator");
    std::env::var_os("TANDEM_VALIDATOR").map_or_else(beside, PathBuf::from)
}

/// Returns `None`, and says that the test is skipped, if this process cannot create namespaces.
fn network_of(hosts: &[&str]) -> Option<Network> {
    if !Network::is_available() {
        println!("skipped: this needs root, iproute2 and nftables");
        return None;
    }
    Some(Network::create(hosts).unwrap())
}
