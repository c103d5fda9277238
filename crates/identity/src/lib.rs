//! The keys, and the few things that may be signed with them.
//! Owns: every secret key of the node; the permit that locks them at once; key files.   Never knows: what a good vote is.
//! In: `PromisedVotes`, `PromisedTowerVote`, `LeaderSlotClaim`, a tip crank, a login challenge, gossip and repair messages.
//! Out: signatures.
//! Invariant: no vote and no block is signed without the store's proof and a valid permit.
//! Read first: `handles.rs` (who may sign what), `vote.rs`, `block.rs`, then `permit.rs` and `vault.rs`.
//! Must match: agave 4.4.0 replay_stage.rs:generate_vote_tx, solana-keypair's JSON files.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block;
mod engine;
mod handles;
mod history;
mod key;
mod keypair_file;
mod node;
mod permit;
mod refusal;
#[cfg(test)]
mod tests;
mod tower_vote;
mod vault;
mod vote;

pub use {
    block::BlockSigner,
    engine::EngineKeys,
    handles::{AuthorizedVoters, BlockKeys, Speaker, VoteKeys},
    history::signed_history,
    keypair_file::{
        KeypairFileError, explain_non_path, is_readable_by_others, is_stream, read_keypair, read_keypair_file,
        write_keypair_file,
    },
    node::NodeKey,
    permit::Permit,
    refusal::Refusal,
    tower_vote::SignedTowerVote,
    vault::{HeldKey, Vault},
    vote::{HashedVotes, SignedVotes, Signing, VoteSigner},
};
