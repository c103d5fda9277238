//! Caches recently verified aggregate signatures, because each verification costs a pairing. A certificate is checked
//! when its block arrives and again during replay, and the next block may repeat it.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, MutexGuard},
    },
    tandem_bls::{CertificateType, Vote},
    tandem_entry::Aggregate,
    tandem_epoch::{CertificateError, Ranks},
    tandem_types::{Pubkey, Slot},
};

/// The vote or certificate against which an aggregate BLS signature is verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Statement {
    /// A vote that all signers cast. Unlike a certificate, it needs no minimum stake.
    Cast(Vote),
    Certified(CertificateType),
}

impl Statement {
    /// Returns the slot that the votes are for.
    pub fn slot(self) -> Slot {
        self.votes().0.slot()
    }

    fn votes(self) -> (Vote, Option<Vote>) {
        match self {
            Self::Cast(vote) => (vote, None),
            Self::Certified(proves) => proves.votes(),
        }
    }
}

/// One epoch's recently verified aggregate BLS signatures, each with what was signed and the shred version.
#[derive(Debug, Default)]
pub(crate) struct AggregateCache(Mutex<VecDeque<(Statement, u16, Aggregate)>>);

impl AggregateCache {
    /// Verifies an aggregate BLS signature unless it is cached. Every call must pass the same validator set, `ranks`.
    pub(super) fn check(
        &self,
        ranks: &Ranks,
        statement: Statement,
        votes: &Aggregate,
        shred_version: u16,
    ) -> Result<(), CertificateError> {
        let claim = (statement, shred_version, votes.clone());
        if self.known().contains(&claim) {
            return Ok(());
        }
        match statement {
            Statement::Cast(vote) => ranks.verify_votes(vote, read(votes), shred_version)?,
            Statement::Certified(proves) => ranks.verify_certificate(proves, read(votes), shred_version)?,
        };
        let mut known = self.known();
        known.push_front(claim);
        known.truncate(KNOWN_MAX);
        Ok(())
    }

    fn known(&self) -> MutexGuard<'_, VecDeque<(Statement, u16, Aggregate)>> {
        self.0.lock().expect("invariant: no panic while the list is held")
    }
}

/// Returns the vote accounts in an aggregate's signer bitmap, without verifying the signature.
pub(super) fn signer_accounts(
    ranks: &Ranks,
    statement: Statement,
    votes: &Aggregate,
) -> Result<Vec<Pubkey>, CertificateError> {
    let signers = read(votes).signers(statement.votes(), ranks.voters().len())?;
    Ok(signers.into_iter().map(|(rank, _)| ranks.voters()[rank].vote).collect())
}

fn read(votes: &Aggregate) -> tandem_bls::Aggregate<'_, [u8; 96]> {
    tandem_bls::Aggregate { signature: &votes.signature, signers: &votes.signers }
}

/// The number of verified aggregate signatures that are cached, enough for the certificates of about twenty blocks.
const KNOWN_MAX: usize = 64;
