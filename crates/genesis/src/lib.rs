//! Reads and writes genesis.bin and genesis.tar.bz2, builds slot 0, and creates the genesis of a development cluster. A
//! configuration is validated before it becomes a `Genesis`.
//!
//! Read `genesis.rs` first, then `development.rs`. Results must match solana-genesis 4.4.0 (main.rs) and
//! solana-ledger's `create_new_ledger`; `tests/peer.rs` compares them.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod archive;
mod begin;
mod development;
mod error;
mod genesis;
mod programs;
mod public_clusters;
mod slot_zero;

pub use begin::{NewClusterMarker, mark_new_cluster};
pub use development::{
    ALPENGLOW, BlsKeyError, DevelopmentError, DevelopmentGenesis, FEATURES_ALWAYS_OBEYED, ValidatorSpec, bls_pubkey,
    features_for_steady_slots,
};
pub use error::GenesisError;
pub use genesis::{ARCHIVE_FILE, GENESIS_BYTES_MAX, GENESIS_FILE, Genesis};
pub use programs::{Program, standard_programs};
pub use public_clusters::{DEVNET_GENESIS_HASH, MAINNET_BETA_GENESIS_HASH, TESTNET_GENESIS_HASH};
pub use slot_zero::SlotZero;
pub use solana_genesis_config::GenesisConfig;
pub use tandem_epoch::{AgaveRelease, gate_ids};
