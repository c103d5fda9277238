//! Ballots of Alpenglow. [`SignedBallots`] has private fields and one constructor, and that takes `PromisedBallots`: there is no other way to a
//! ballot's signature in this program.

use {
    crate::{key::SecretKey, permit::Permit, refusal::Refusal, vault::Vault},
    std::{collections::BTreeMap, sync::Arc},
    tandem_bls::{Ballot, HashedVote},
    tandem_tower_storage::{PromisedAt, PromisedBallots},
    tandem_types::{Pubkey, Slot},
};

/// By what the key is known that signs a vote account's ballots in some slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BallotVoter {
    /// The BLS key that the slot's epoch counts the account by. It may be that of an earlier voter, or of the identity: others look at nothing else.
    Key([u8; 48]),
    /// Nobody counts the account then. This is who may vote for it.
    Authorized(Pubkey),
}

/// Ballots that may be sent, and counted by ourselves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedBallots {
    ballots: Vec<(Ballot, [u8; 192])>,
    at: PromisedAt,
}

impl SignedBallots {
    /// Each with its signature.
    pub fn ballots(&self) -> &[(Ballot, [u8; 192])] {
        &self.ballots
    }

    /// Where their promise stands.
    pub fn at(&self) -> PromisedAt {
        self.at
    }

    /// Whether none of the promised ones could be signed.
    pub fn is_empty(&self) -> bool {
        self.ballots.is_empty()
    }
}

/// The account may have another voter in each epoch: a slot whose key is missing does not keep back the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Signing {
    pub signed: SignedBallots,
    pub unsigned: Vec<(Slot, Refusal)>,
}

/// Holds the hashes of votes that are about to be signed. They take no key, so they can be made during the write.
pub struct HashedVotes {
    votes: BTreeMap<Ballot, HashedVote>,
    shred_version: u16,
}

/// Hashing more votes than this could take longer than the write, and would delay the first vote of the batch.
const HASHED_AHEAD_MAX: usize = 8;

impl Vault {
    pub(crate) fn hash_votes(&self, votes: impl Iterator<Item = Ballot>, shred_version: u16) -> HashedVotes {
        let votes = votes.take(if self.leaves_ballots_blank { 0 } else { HASHED_AHEAD_MAX });
        HashedVotes { votes: votes.map(|vote| (vote, HashedVote::new(vote, shred_version))).collect(), shred_version }
    }

    /// Whether ballots can be signed here that are checked with this BLS key.
    pub fn holds_ballot_key(&self, public: &[u8; 48]) -> bool {
        self.ballot_key(public).is_some()
    }

    fn ballot_key(&self, public: &[u8; 48]) -> Option<Arc<SecretKey>> {
        let is_it = |key: &Arc<SecretKey>| key.for_ballots().is_some_and(|secret| secret.public_key() == *public);
        self.voting_keys().into_iter().find(is_it)
    }

    pub(crate) fn sign_ballots(
        &self,
        promised: &PromisedBallots,
        permit: &Permit,
        mut voter_of: impl FnMut(Slot) -> Option<BallotVoter>,
        hashed: &HashedVotes,
    ) -> Result<Signing, Refusal> {
        permit.admits(promised.term())?;
        // A ballot names nobody: who receives it goes by the connection, which is the identity's.
        self.identity_key(promised.identity())?;
        let mut sign = |ballot: Ballot| {
            let voter = voter_of(ballot.slot()).ok_or(Refusal::NoVoter(ballot.slot()))?;
            let (key, refusal) = match voter {
                BallotVoter::Key(public) => (self.ballot_key(&public), Refusal::NoBallotKey(ballot.slot())),
                BallotVoter::Authorized(voter) => (self.voter(&voter).ok(), Refusal::NoVoterKey(voter)),
            };
            let key = key.ok_or(refusal)?;
            let secret = key.for_ballots().ok_or(refusal)?;
            Ok(match hashed.votes.get(&ballot) {
                _ if self.leaves_ballots_blank => [0; 192],
                Some(point) => secret.sign_hashed(point),
                None => secret.sign(ballot, hashed.shred_version),
            })
        };
        let (mut ballots, mut unsigned) = (Vec::new(), Vec::new());
        for ballot in promised.ballots() {
            match sign(*ballot) {
                Ok(signature) => ballots.push((*ballot, signature)),
                Err(refusal) => unsigned.push((ballot.slot(), refusal)),
            }
        }
        Ok(Signing { signed: SignedBallots { ballots, at: promised.at() }, unsigned })
    }
}
