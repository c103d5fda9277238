//! The words every other crate speaks: slots, times, hashes, keys, terms.
//! Owns: newtypes that carry a safety argument, and the one place that re-exports the Solana SDK's types.
//! Never knows: anything that does something.
//! Read first: `block.rs`, then `time.rs`.

mod block;
mod exit_status;
mod feature_settings;
mod signature;
mod term;
mod time;

pub use block::{Block, BlockId, BlockKey};
pub use exit_status::ExitStatus;
pub use feature_settings::FeatureSettings;
pub use signature::verify_signature;
pub use solana_clock::{DEFAULT_TICKS_PER_SLOT, Epoch, Slot, UnixTimestamp};
pub use solana_epoch_schedule::EpochSchedule;
pub use solana_hash::Hash;
pub use solana_keypair::Keypair;
pub use solana_pubkey::Pubkey;
pub use solana_signature::Signature;
pub use solana_signer::Signer;
pub use solana_transaction::versioned::VersionedTransaction;
pub use solana_transaction_error::{TransactionError, TransactionResult};
pub use tandem_ed25519::{is_portable_crypto, use_portable_crypto};
pub use term::{InstanceId, Term};
pub use time::{Tick, UnixMillis};

/// The release of agave that this version follows, as gossip, RPC and `--version` report it. The linked execution
/// engine may be a pre-release of it; `crates/epoch/src/release.rs` lists the differences in their feature gates.
pub const AGAVE_RELEASE: &str = "4.5.0";

/// A leader gets this many slots in a row (solana-leader-schedule 4.4.0: NUM_CONSECUTIVE_LEADER_SLOTS).
pub const NUM_CONSECUTIVE_LEADER_SLOTS: u64 = 4;

/// Largest UDP payload of the protocol: IPv6 minimum MTU 1280 minus 40 (IP) and 8 (UDP) bytes.
pub const PACKET_BYTES_MAX: usize = 1232;
