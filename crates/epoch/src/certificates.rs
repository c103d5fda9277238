//! Whether a certificate of Alpenglow holds: enough of the stake signed what it says. Blocks have them in their footers, voters send them to each other.
//! Must match: agave-bls-cert-verify-4.4.0 cert_verify.rs, agave-votor-messages-4.4.0 certificate.rs (threshold).

use {
    crate::ranks::{Ranks, Voter},
    tandem_bls::{Aggregate, AggregateError, AsSignatureAffine, Certified, Vote},
};

/// Why a certificate proves nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(transparent)]
    Aggregate(#[from] AggregateError),
    #[error("too little of the stake signed it")]
    Stake,
}

impl Ranks {
    /// Those who prove it by their votes.
    pub fn certifiers(
        &self,
        proves: Certified,
        votes: Aggregate<'_, impl AsSignatureAffine>,
        shred_version: u16,
    ) -> Result<Vec<&Voter>, CertificateError> {
        let signers = votes.signers(proves.votes(), self.voters().len())?;
        let stake: u128 = signers.iter().map(|(rank, _)| u128::from(self.voters()[*rank].stake)).sum();
        // Before the signature: a pairing takes a thousand times as long.
        if stake * 100 < u128::from(self.total_stake()) * percent(proves) {
            return Err(CertificateError::Stake);
        }
        Ok(self.signed(&signers, votes, shred_version)?)
    }

    /// Those who cast `vote`, however few they are.
    pub fn casters(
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

/// Of the stake that has to sign.
fn percent(proves: Certified) -> u128 {
    match proves {
        Certified::FinalizedFast { .. } => 80,
        Certified::Notarized { .. }
        | Certified::NotarizedFallback { .. }
        | Certified::Finalized { .. }
        | Certified::Skipped { .. } => 60,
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

    /// Voters 1, 2, 3, … with these stakes, most first.
    fn ranks(stakes: &[u64]) -> Ranks {
        let account = |(n, stake): (u8, &u64)| {
            let bls = PubkeyCompressed::from(*pair(n).public).0;
            (key(n), (*stake, vote_account(key(n), Some(bls), 1)))
        };
        Ranks::new(&(1..).zip(stakes).map(account).collect::<VoteAccounts>())
    }

    /// By how each rank votes: not at all, the first vote, or the fallback one.
    fn proof(ranks: &Ranks, proves: Certified, votes: &[u8]) -> Result<Vec<u8>, CertificateError> {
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
        let voters = ranks.certifiers(proves, votes, CLUSTER)?;
        Ok(voters.into_iter().map(|voter| voter.vote.to_bytes()[0]).collect())
    }

    #[test]
    fn enough_is_exact() {
        let (slot, block) = (5, BlockId(Hash::new_from_array([7; 32])));
        let six_tenths = [
            Certified::Notarized { slot, block },
            Certified::NotarizedFallback { slot, block },
            Certified::Finalized { slot },
            Certified::Skipped { slot },
        ];
        // The stake of all clusters together is far below this: a product with 100 does not fit 64 bits.
        let all = u64::MAX / 10 * 10;
        for (proves, part) in
            six_tenths.map(|proves| (proves, 6)).into_iter().chain([(Certified::FinalizedFast { slot, block }, 8)])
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
        for proves in [Certified::Skipped { slot }, Certified::NotarizedFallback { slot, block }] {
            assert_eq!(proof(&ranks, proves, &[1, 0, 2, 0]), Ok(vec![1, 3]));
            assert_eq!(proof(&ranks, proves, &[2, 2, 0, 0]), Ok(vec![1, 2]));
            assert_eq!(proof(&ranks, proves, &[0, 1, 2, 0]), Err(CertificateError::Stake));
        }
    }
}
