//! Sums of votes that were found true a moment ago. A block's certificate is looked at when the block arrives and again when it is executed, and the next
//! block may bring the same; each look would cost a pairing.

use {
    std::{
        collections::VecDeque,
        sync::{Mutex, MutexGuard},
    },
    tandem_bls::{Certified, Vote},
    tandem_entry::Aggregate,
    tandem_epoch::{CertificateError, Ranks},
    tandem_types::{Pubkey, Slot},
};

/// What a sum of votes is to show.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shows {
    /// These have cast it, however few they are.
    Cast(Vote),
    Certified(Certified),
}

impl Shows {
    /// Which the votes are for.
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

/// Of one epoch's voters; with the shred version.
#[derive(Debug, Default)]
pub(crate) struct Proven(Mutex<VecDeque<(Shows, u16, Aggregate)>>);

impl Proven {
    /// Whether it is true. `ranks`: always the same.
    pub(super) fn check(
        &self,
        ranks: &Ranks,
        shows: Shows,
        votes: &Aggregate,
        shred_version: u16,
    ) -> Result<(), CertificateError> {
        let claim = (shows, shred_version, votes.clone());
        if self.known().contains(&claim) {
            return Ok(());
        }
        match shows {
            Shows::Cast(vote) => ranks.casters(vote, read(votes), shred_version)?,
            Shows::Certified(proves) => ranks.certifiers(proves, read(votes), shred_version)?,
        };
        let mut known = self.known();
        known.push_front(claim);
        known.truncate(KNOWN_MAX);
        Ok(())
    }

    fn known(&self) -> MutexGuard<'_, VecDeque<(Shows, u16, Aggregate)>> {
        self.0.lock().expect("invariant: no panic while the list is held")
    }
}

/// The vote accounts that it names, true or not.
pub(super) fn named(ranks: &Ranks, shows: Shows, votes: &Aggregate) -> Result<Vec<Pubkey>, CertificateError> {
    let signers = read(votes).signers(shows.votes(), ranks.voters().len())?;
    Ok(signers.into_iter().map(|(rank, _)| ranks.voters()[rank].vote).collect())
}

fn read(votes: &Aggregate) -> tandem_bls::Aggregate<'_, [u8; 96]> {
    tandem_bls::Aggregate { signature: &votes.signature, signers: &votes.signers }
}

/// Those of some twenty blocks.
const KNOWN_MAX: usize = 64;
