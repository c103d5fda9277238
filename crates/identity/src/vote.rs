//! Signs Alpenglow votes. [`SignedVotes`] has private fields and one constructor, which takes `RecordedVotes`. There is
//! no other way to sign such a vote in this program.

use {
    crate::{keyring::Keyring, permit::Permit, refusal::Refusal},
    tandem_bls::Vote,
    tandem_fence::proofs::{RecordPosition, RecordedVotes},
    tandem_signer::{Key, Payload, Request},
    tandem_types::{Pubkey, Slot},
};

/// Identifies the key that must sign a vote account's Alpenglow votes in a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteSigner {
    /// The vote account's BLS public key in the slot's epoch, against which peers verify its votes. It need not be
    /// derived from the current authorized voter: an earlier voter or the identity is possible too.
    Key([u8; 48]),
    /// The authorized voter, whose derived BLS key signs in an epoch in which the account's votes do not count.
    Authorized(Pubkey),
}

/// Recorded and signed Alpenglow votes, ready to be sent and added to our own consensus pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedVotes {
    votes: Vec<(Vote, [u8; 192])>,
    at: RecordPosition,
}

impl SignedVotes {
    /// Returns each vote with its uncompressed BLS signature.
    pub fn votes(&self) -> &[(Vote, [u8; 192])] {
        &self.votes
    }

    /// Returns the position of the votes' record in the vote store.
    pub fn at(&self) -> RecordPosition {
        self.at
    }

    /// Returns whether none of the recorded votes could be signed.
    pub fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }
}

/// The Alpenglow votes that were signed, and the slot and reason for each that was not, such as a missing BLS key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SigningResult {
    pub signed: SignedVotes,
    pub unsigned: Vec<(Slot, Refusal)>,
}

impl Keyring {
    pub(crate) fn prepare_votes(&self, votes: Vec<Vote>) {
        // All voters are usually in one signer. Another one hashes a vote when it signs it.
        if let Some(key) = self.voting_keys().first().filter(|_| !votes.is_empty()) {
            let _signing_reports_a_loss =
                key.signer().call(&Request::PrepareVotes { votes, shred_version: self.shred_version });
        }
    }

    /// Returns whether this node can sign votes for this BLS public key.
    pub fn holds_bls_key(&self, public: &[u8; 48]) -> bool {
        self.bls_key(public).is_some()
    }

    fn bls_key(&self, public: &[u8; 48]) -> Option<Key> {
        self.voting_keys().into_iter().find(|key| key.bls_public_key() == Some(*public))
    }

    pub(crate) fn sign_votes(
        &self,
        recorded: &RecordedVotes,
        permit: &Permit,
        mut voter_of: impl FnMut(Slot) -> Option<VoteSigner>,
    ) -> Result<SigningResult, Refusal> {
        permit.admits(recorded.term())?;
        // A vote does not name its sender. Peers take that from the connection, which needs the identity's key.
        self.identity_key(recorded.identity())?;
        let mut sign = |vote: Vote| {
            let voter = voter_of(vote.slot()).ok_or(Refusal::NoVoter(vote.slot()))?;
            let (key, refusal) = match voter {
                VoteSigner::Key(public) => (self.bls_key(&public), Refusal::NoBlsKey(vote.slot())),
                VoteSigner::Authorized(voter) => (self.voter(&voter).ok(), Refusal::NoVoterKey(voter)),
            };
            Ok(key.ok_or(refusal)?.sign_payload_as(Payload::Vote { vote, shred_version: self.shred_version })?)
        };
        let (mut votes, mut unsigned) = (Vec::new(), Vec::new());
        for vote in recorded.votes() {
            match sign(*vote) {
                Ok(signature) => votes.push((*vote, signature)),
                Err(refusal) => unsigned.push((vote.slot(), refusal)),
            }
        }
        Ok(SigningResult { signed: SignedVotes { votes, at: recorded.at() }, unsigned })
    }
}
