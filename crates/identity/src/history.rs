//! Exports an identity's Alpenglow votes as agave's signed vote history file.

use {
    tandem_bls::VoteHistory,
    tandem_signer::{Denial, Key, Payload},
    tandem_types::{Keypair, Signer},
};

/// Returns the bytes of `vote_history-<identity>.bin`. Signing it needs no `Permit`, because it casts no new vote.
pub fn signed_history(identity: &Keypair, history: &VoteHistory) -> Vec<u8> {
    history.write(|data| identity.sign_message(data))
}

/// Returns the bytes of the vote history file like [`signed_history`], for a key that a signer holds.
pub fn sign_history(identity: &Key, history: &VoteHistory) -> Result<Vec<u8>, Denial> {
    let mut signed = Err(Denial::Lost);
    let file = history.write(|data| {
        signed = identity.sign_payload(Payload::VoteHistoryFile(data));
        signed.unwrap_or_default()
    });
    signed.map(|_| file)
}
