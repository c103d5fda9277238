//! Signs Alpenglow votes. [`SignedVotes`] has private fields and one constructor, which takes `RecordedVotes`. There is
//! no other way to sign such a vote in this program.

use {
    crate::{key::SecretKey, keyring::Keyring, permit::Permit, refusal::Refusal},
    std::{collections::BTreeMap, sync::Arc},
    tandem_bls::{HashedVote, Vote},
    tandem_fence::proofs::{RecordPosition, RecordedVotes},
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

/// The hashes of votes to sign. Hashing needs no key, so it runs while the vote store records the votes.
pub struct HashedVotes {
    votes: BTreeMap<Vote, HashedVote>,
    shred_version: u16,
}

/// The most votes hashed while the vote store write runs. Hashing more could outlast the write and so delay signing.
const HASHED_AHEAD_MAX: usize = 8;

impl Keyring {
    pub(crate) fn hash_votes(&self, votes: impl Iterator<Item = Vote>, shred_version: u16) -> HashedVotes {
        let votes = votes.take(if self.leaves_votes_blank { 0 } else { HASHED_AHEAD_MAX });
        HashedVotes { votes: votes.map(|vote| (vote, HashedVote::new(vote, shred_version))).collect(), shred_version }
    }

    /// Returns whether this node can sign votes for this BLS public key.
    pub fn holds_bls_key(&self, public: &[u8; 48]) -> bool {
        self.bls_key(public).is_some()
    }

    fn bls_key(&self, public: &[u8; 48]) -> Option<Arc<SecretKey>> {
        let is_it = |key: &Arc<SecretKey>| key.bls_key().is_some_and(|secret| secret.public_key() == *public);
        self.voting_keys().into_iter().find(is_it)
    }

    pub(crate) fn sign_votes(
        &self,
        recorded: &RecordedVotes,
        permit: &Permit,
        mut voter_of: impl FnMut(Slot) -> Option<VoteSigner>,
        hashed: &HashedVotes,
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
            let key = key.ok_or(refusal)?;
            let secret = key.bls_key().ok_or(refusal)?;
            Ok(match hashed.votes.get(&vote) {
                _ if self.leaves_votes_blank => [0; 192],
                Some(point) => secret.sign_hashed(point),
                None => secret.sign(vote, hashed.shred_version),
            })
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
