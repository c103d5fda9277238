//! Random chains that touch what a bank does, each from its seed: made on our bank, written down so that another bank can be asked the same.
//! Owns: the genesis, the accounts and transactions of such a chain, what our bank said of each block.   Never knows: the other bank.
//! In: a seed.  Out: `Block`s.  Invariant: the same seed gives the same chain on every machine.
//! Read first: `chain.rs`, then `world.rs`; what transactions do is in `acts/`.
//! Must match: ci/conformance, which asks agave's own bank and writes `golden/`.

mod acts;
mod block;
mod capture;
mod chain;
mod dice;
mod footers;
mod gates;
mod genesis;
mod world;

pub use tandem_genesis::Genesis;

pub use {
    block::{BankResult, Block, ChainHash, Outcome, Step},
    capture::CaptureWriter,
    chain::Chain,
    footers::SHRED_VERSION,
};
