//! Signs Alpenglow votes. [`SignedVotes`] has private fields and one constructor, which takes `PromisedVotes`. There is
//! no other way to sign such a vote in this program.

use {
    crate::{key::SecretKey, permit::Permit, refusal::Refusal, vault::Vault},
    std::{collections::BTreeMap, sync::Arc},
    tandem_bls::{HashedVote, Vote},
    tandem_tower_storage::{PromisedAt, PromisedVotes},
    tandem_types::{Pubkey, Slot},
};

/// By what the key is known that signs a vote account's votes in some slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteSigner {
    /// The BLS key that the slot's epoch counts the account by. It may be that of an earlier voter, or of the identity: others look at nothing else.
    Key([u8; 48]),
    /// Nobody counts the account then. This is who may vote for it.
    Authorized(Pubkey),
}

/// Votes that may be sent, and counted by ourselves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedVotes {
    votes: Vec<(Vote, [u8; 192])>,
    at: PromisedAt,
}

impl SignedVotes {
    /// Each with its signature.
    pub fn votes(&self) -> &[(Vote, [u8; 192])] {
        &self.votes
    }

    /// Where their promise stands.
    pub fn at(&self) -> PromisedAt {
        self.at
    }

    /// Whether none of the promised ones could be signed.
    pub fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }
}

/// The account may have another voter in each epoch: a slot whose key is missing does not keep back the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Signing {
    pub signed: SignedVotes,
    pub unsigned: Vec<(Slot, Refusal)>,
}

/// Holds the hashes of votes that are about to be signed. They take no key, so they can be made during the write.
pub struct HashedVotes {
    votes: BTreeMap<Vote, HashedVote>,
    shred_version: u16,
}

/// Hashing more votes than this could take longer than the write, and would delay the first vote of the batch.
const HASHED_AHEAD_MAX: usize = 8;

impl Vault {
    pub(crate) fn hash_votes(&self, votes: impl Iterator<Item = Vote>, shred_version: u16) -> HashedVotes {
        let votes = votes.take(if self.leaves_votes_blank { 0 } else { HASHED_AHEAD_MAX });
        HashedVotes { votes: votes.map(|vote| (vote, HashedVote::new(vote, shred_version))).collect(), shred_version }
    }

    /// Whether votes can be signed here that are checked with this BLS key.
    pub fn holds_bls_key(&self, public: &[u8; 48]) -> bool {
        self.bls_key(public).is_some()
    }

    fn bls_key(&self, public: &[u8; 48]) -> Option<Arc<SecretKey>> {
        let is_it = |key: &Arc<SecretKey>| key.bls_key().is_some_and(|secret| secret.public_key() == *public);
        self.voting_keys().into_iter().find(is_it)
    }

    pub(crate) fn sign_votes(
        &self,
        promised: &PromisedVotes,
        permit: &Permit,
        mut voter_of: impl FnMut(Slot) -> Option<VoteSigner>,
        hashed: &HashedVotes,
    ) -> Result<Signing, Refusal> {
        permit.admits(promised.term())?;
        // A vote names nobody: who receives it goes by the connection, which is the identity's.
        self.identity_key(promised.identity())?;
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
        for vote in promised.votes() {
            match sign(*vote) {
                Ok(signature) => votes.push((*vote, signature)),
                Err(refusal) => unsigned.push((vote.slot(), refusal)),
            }
        }
        Ok(Signing { signed: SignedVotes { votes, at: promised.at() }, unsigned })
    }
}
