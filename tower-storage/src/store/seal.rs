//! Seals the vote store when the identity moves to another validator, so that neither failover machine votes again.
//!
//! Sealing claims the identity and marks the vote account's record so that later claims are refused. That one
//! transaction locks out any owner and reads the votes, so the votes cannot change afterwards.

use {
    super::claim::Purpose,
    crate::{
        error::ClaimError,
        store::{Claim, ClaimRequest, StoreSnapshot, VoteStore},
    },
    tandem_types::UnixMillis,
};

impl VoteStore {
    /// Stops all voting from this vote store until it is unsealed. Fails if the identity's owner has changed since
    /// `snapshot`. The vote store must have been opened with a vote account.
    pub fn seal(&mut self, snapshot: &StoreSnapshot, at: UnixMillis) -> Result<Claim, ClaimError> {
        self.claim_and_release(snapshot, Purpose::Seal, "validator vote-history export --seal", at)
    }

    /// Allows claiming the identity again after [`Self::seal`], unless its owner has changed since `snapshot`.
    pub fn unseal(&mut self, snapshot: &StoreSnapshot, at: UnixMillis) -> Result<Claim, ClaimError> {
        self.claim_and_release(snapshot, Purpose::Unseal, "validator vote-history unseal", at)
    }

    fn claim_and_release(
        &mut self,
        snapshot: &StoreSnapshot,
        purpose: Purpose<'_>,
        command: &str,
        at: UnixMillis,
    ) -> Result<Claim, ClaimError> {
        assert!(self.vote_account().is_some(), "the seal is in the vote account's record");
        let reason = if purpose == Purpose::Seal { "the store was sealed" } else { "the seal was lifted" };
        let request = ClaimRequest::of_command(snapshot, command, snapshot.last_vote().unwrap_or(0), reason.into(), at);
        let claim = self.claim_for(&request, purpose)?;
        // The claim has done the work. Without the release, the store only goes on naming this command as its owner.
        if let Err(error) = self.release(at) {
            tracing::warn!("{reason}, but the identity was not released: {error}");
        }
        Ok(claim)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            store::{
                tests::claim,
                vote_tests::{beginner, decision},
            },
            testing::{SharedKv, open, request},
        },
        tandem_bls::Vote::Skip,
        tandem_fence::error::RecordError,
    };

    #[test]
    fn a_seal_fences_the_owner_and_refuses_claims_until_it_is_lifted() {
        let kv = SharedKv::new();
        let (mut owner, mut standby, mut command) = (beginner(&kv, 1, 7), open(&kv, 2), open(&kv, 3));
        let (earlier, snapshot) = (standby.read().unwrap(), command.read().unwrap());
        drop(owner.record_votes(decision(&[Skip { slot: 8 }], 7)).unwrap());
        assert_eq!(command.seal(&snapshot, UnixMillis(1)).unwrap().facts().last_vote, Some(8));
        assert!(matches!(owner.record_votes(decision(&[Skip { slot: 9 }], 7)), Err(RecordError::Fenced { .. })));

        let Err(ClaimError::Refused(sealed)) = standby.claim(request(&earlier)) else { panic!("it has claimed") };
        assert!(sealed.is_sealed);
        assert_eq!(standby.claim(request(&sealed)), Err(ClaimError::Sealed));

        let snapshot = command.read().unwrap();
        command.unseal(&snapshot, UnixMillis(2)).unwrap();
        claim(&mut standby);
        assert_eq!(standby.open_history(0).unwrap().votes, [Skip { slot: 8 }]);
    }
}
