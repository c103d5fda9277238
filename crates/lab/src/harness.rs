//! Real processes on this machine, for the playground, the fault tests and the tests of every crate: each has a log, dies with its owner, and
//! is waited for with a limit. What goes wrong is a `Failure` with the end of the log; only `bench`, which is for tests, panics.

pub mod agave;
mod bench;
mod beside_agave;
pub mod cities;
pub mod client;
pub mod cluster;
pub mod etcd;
mod etcdctl;
pub mod finalized;
mod genesis;
pub mod network;
mod nodes;
pub mod pki;
mod place;
pub mod ports;
pub mod process;
mod relay;
pub mod small_voter;
mod transactions;
mod wait;

pub use {
    bench::Bench,
    genesis::{Genesis, SHORT_EPOCH_SLOTS},
    nodes::{ACTIVE, active, standing_by},
    place::Place,
    ports::Ports,
    process::Process,
    rustix::process::Signal,
    transactions::send,
    wait::until,
};

use {
    serde_json::json,
    std::{path::Path, time::Duration},
    tandem_admin::{client::AdminClient, status::NodeStatus},
    tandem_env::exit::Failure,
};

/// What the validator of this ledger says of itself.
pub fn status(ledger: &Path) -> Result<NodeStatus, Failure> {
    AdminClient::connect_within(ledger, Duration::from_secs(2))?.call("tandemStatus", json!([]))
}
