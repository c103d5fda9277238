//! Holds all secret keys of the node, and signs votes, blocks, Jito tip cranks and logins, and messages to peers. A
//! vote or block is signed only with a valid `Permit`, and after the vote store has recorded the vote or leader slot.
//!
//! Read `handles.rs` first, then `vote.rs`, `block.rs` and `permit.rs`. Whether a vote is safe is not checked here.
//! Vote transactions match agave 4.4.0 (replay_stage.rs:generate_vote_tx), and key files match solana-keypair.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod block;
mod engine;
mod handles;
mod history;
mod key;
mod keypair_file;
mod keyring;
mod node;
mod permit;
mod refusal;
#[cfg(test)]
mod tests;
mod tower_vote;
mod vote;

pub use {
    block::BlockSigner,
    engine::EngineKeys,
    handles::{AuthorizedVoters, BlockKeys, GossipIdentity, VoteKeys},
    history::signed_history,
    keypair_file::{
        KeypairFileError, explain_non_path, is_readable_by_others, is_stream, read_existing_keypair, read_keypair,
        read_keypair_file, write_keypair_file,
    },
    keyring::{HeldKey, Keyring},
    node::NodeKey,
    permit::Permit,
    refusal::Refusal,
    tower_vote::SignedTowerVote,
    vote::{HashedVotes, SignedVotes, SigningResult, VoteSigner},
};
