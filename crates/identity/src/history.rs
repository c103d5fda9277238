//! Exports an identity's Alpenglow votes as agave's signed vote history file.

use {
    tandem_bls::VoteHistory,
    tandem_types::{Keypair, Signer},
};

/// Returns the bytes of `vote_history-<identity>.bin`. Signing it needs no `Permit`, because it casts no new vote.
pub fn signed_history(identity: &Keypair, history: &VoteHistory) -> Vec<u8> {
    history.write(|data| identity.sign_message(data))
}
