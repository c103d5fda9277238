//! Verifies the stake threshold and signature of an Alpenglow certificate, from a block footer or a peer. Results must
//! match cert_verify.rs of agave-bls-cert-verify-4.4.0, and certificate.rs of agave-votor-messages-4.4.0.

use {
    crate::ranks::{Ranks, Voter},
    tandem_bls::{Aggregate, AggregateError, AsSignatureAffine, CertificateType, Vote},
};

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(transparent)]
    Aggregate(#[from] AggregateError),
    #[error("too little of the stake signed it")]
    Stake,
}

impl Ranks {
    /// Verifies a certificate's stake threshold and signature, and returns its signers.
    pub fn verify_certificate(
        &self,
        proves: CertificateType,
        votes: Aggregate<'_, impl AsSignatureAffine>,
        shred_version: u16,
    ) -> Result<Vec<&Voter>, CertificateError> {
        let signers = votes.signers(proves.votes(), self.voters().len())?;
        let stake: u128 = signers.iter().map(|(rank, _)| u128::from(self.voters()[*rank].stake)).sum();
        // The stake is checked first, because a pairing takes a thousand times as long.
        if stake * 100 < u128::from(self.total_stake()) * percent(proves) {
            return Err(CertificateError::Stake);
        }
        Ok(self.signed(&signers, votes, shred_version)?)
    }

    /// Verifies an aggregate signature of `vote` without a stake threshold, and returns its signers.
    pub fn verify_votes(
        &self,
        vote: Vote,
        votes: Aggregate<'_, impl AsSignatureAffine>,
        shred_version: u16,
    ) -> Result<Vec<&Voter>, CertificateError> {
        let signers = votes.signers((vote, None), self.voters().len())?;
        Ok(self.signed(&signers, votes, shred_version)?)
    }

    fn signed(
        &self,
        signers: &[(usize, Vote)],
        votes: Aggregate<'_, impl AsSignatureAffine>,
        shred_version: u16,
    ) -> Result<Vec<&Voter>, AggregateError> {
        let voters: Vec<&Voter> = signers.iter().map(|(rank, _)| &self.voters()[*rank]).collect();
        let keys: Vec<_> = signers.iter().zip(&voters).map(|((_, vote), voter)| (*vote, voter.key)).collect();
        votes.verify(&keys, shred_version)?;
        Ok(voters)
    }
}

/// Returns the percentage of the stake that must sign this kind of certificate.
fn percent(proves: CertificateType) -> u128 {
    match proves {
        CertificateType::FinalizedFast { .. } => 80,
        CertificateType::Notarized { .. }
        | CertificateType::NotarizedFallback { .. }
        | CertificateType::Finalized { .. }
        | CertificateType::Skipped { .. } => 60,
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            test_accounts::{key, vote_account},
            vote_accounts::VoteAccounts,
        },
        solana_bls_signatures::{Keypair, PubkeyCompressed, Signature, SignatureProjective},
        tandem_types::{BlockId, Hash},
    };

    const CLUSTER: u16 = 9;

    fn pair(n: u8) -> Keypair {
        Keypair::derive(&[n; 32]).unwrap()
    }

    /// Returns a ranked set of test validators, numbered from 1, with these stakes, which must be descending.
    fn ranks(stakes: &[u64]) -> Ranks {
        let account = |(n, stake): (u8, &u64)| {
            let bls = PubkeyCompressed::from(*pair(n).public).0;
            (key(n), (*stake, vote_account(key(n), Some(bls), 1)))
        };
        Ranks::new(&(1..).zip(stakes).map(account).collect::<VoteAccounts>())
    }

    /// Builds and verifies a certificate. `votes[rank]` is that validator's vote: 0 for none, 1 main, 2 fallback.
    fn proof(ranks: &Ranks, proves: CertificateType, votes: &[u8]) -> Result<Vec<u8>, CertificateError> {
        let (first, fallback) = proves.votes();
        let signatures: Vec<_> = (1..)
            .zip(votes)
            .filter(|(_, vote)| **vote > 0)
            .map(|(n, vote)| {
                let vote = if *vote == 1 { first } else { fallback.unwrap() };
                pair(n).sign(&vote.signed_bytes(CLUSTER))
            })
            .collect();
        let signature = Signature::from(SignatureProjective::aggregate(signatures.iter()).unwrap()).0;
        let digits = votes.iter().rev().fold(0, |sum, vote| sum * 3 + vote);
        let signers = [1, votes.len() as u8, 0, digits];
        let bits = votes.iter().rev().fold(0, |sum, vote| sum * 2 + vote);
        let signers = if fallback.is_some() { signers } else { [0, votes.len() as u8, 0, bits] };
        let votes = Aggregate { signature: &signature, signers: &signers };
        let voters = ranks.verify_certificate(proves, votes, CLUSTER)?;
        Ok(voters.into_iter().map(|voter| voter.vote.to_bytes()[0]).collect())
    }

    #[test]
    fn enough_is_exact() {
        let (slot, block) = (5, BlockId(Hash::new_from_array([7; 32])));
        let six_tenths = [
            CertificateType::Notarized { slot, block },
            CertificateType::NotarizedFallback { slot, block },
            CertificateType::Finalized { slot },
            CertificateType::Skipped { slot },
        ];
        // This total is far above any real stake, and overflows 64 bits when it is multiplied by 100.
        let all = u64::MAX / 10 * 10;
        for (proves, part) in six_tenths
            .map(|proves| (proves, 6))
            .into_iter()
            .chain([(CertificateType::FinalizedFast { slot, block }, 8)])
        {
            let enough = all / 10 * part;
            assert_eq!(proof(&ranks(&[enough, all - enough]), proves, &[1, 0]), Ok(vec![1]), "{proves:?}");
            let short = ranks(&[enough - 1, all - enough + 1]);
            assert_eq!(proof(&short, proves, &[1, 0]), Err(CertificateError::Stake), "{proves:?}");
        }
    }

    #[test]
    fn fallback_votes_count_where_they_may() {
        let (slot, block) = (5, BlockId(Hash::new_from_array([7; 32])));
        let ranks = ranks(&[40, 30, 20, 10]);
        for proves in [CertificateType::Skipped { slot }, CertificateType::NotarizedFallback { slot, block }] {
            assert_eq!(proof(&ranks, proves, &[1, 0, 2, 0]), Ok(vec![1, 3]));
            assert_eq!(proof(&ranks, proves, &[2, 2, 0, 0]), Ok(vec![1, 2]));
            assert_eq!(proof(&ranks, proves, &[0, 1, 2, 0]), Err(CertificateError::Stake));
        }
    }
}
