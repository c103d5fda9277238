//! Decodes the signer bitmap of an aggregate BLS signature, and verifies the signature.

use {
    crate::{BlsPublicKey, Vote},
    solana_bls_signatures::{
        HashedMessage, PubkeyProjective, SignatureProjective, VerifySignature, signature::AsSignatureAffine,
    },
    solana_signer_store::{Decoded, decode},
    std::iter::repeat_n,
};

/// An aggregate BLS signature and its signer bitmap. The signature `S` has 96 bytes in blocks and 192 in datagrams.
#[derive(Clone, Copy, Debug)]
pub struct Aggregate<'a, S> {
    pub signature: &'a S,
    pub signers: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AggregateError {
    #[error("the list of signers cannot be read")]
    Signers,
    #[error("the signature is not that of the signers")]
    Signature,
}

impl<S: AsSignatureAffine> Aggregate<'_, S> {
    /// Returns each signer's rank with the vote that it signed, `vote` or `fallback`. `ranked` is the validator count.
    pub fn signers(
        &self,
        (vote, fallback): (Vote, Option<Vote>),
        ranked: usize,
    ) -> Result<Vec<(usize, Vote)>, AggregateError> {
        match (decode(self.signers, ranked), fallback) {
            (Ok(Decoded::Base2(ranks)), _) => Ok(ranks.iter_ones().map(|rank| (rank, vote)).collect()),
            (Ok(Decoded::Base3(ranks, fallback_ranks)), Some(fallback)) => {
                let first = ranks.iter_ones().map(|rank| (rank, vote));
                Ok(first.chain(fallback_ranks.iter_ones().map(|rank| (rank, fallback))).collect())
            }
            (Ok(Decoded::Base3(..)), None) | (Err(_), _) => Err(AggregateError::Signers),
        }
    }

    /// Verifies the aggregate against each signer's vote and key, ordered as by `signers`. Fails without signers.
    pub fn verify(&self, signed: &[(Vote, BlsPublicKey)], shred_version: u16) -> Result<(), AggregateError> {
        let failed = |_| AggregateError::Signature;
        let keys = signed.iter().map(|(_, key)| &key.key);
        let same: Vec<_> = signed.chunk_by(|(one, _), (other, _)| one == other).collect();
        if let [all] = same[..] {
            let sum = PubkeyProjective::aggregate(keys).map_err(failed)?;
            return sum.verify_signature(self.signature, &all[0].0.signed_bytes(shred_version)).map_err(failed);
        }
        // Two votes, one pairing check, which adds up the keys under each message by itself.
        let hashed = |some: &[(Vote, _)]| HashedMessage::new(&some[0].0.signed_bytes(shred_version));
        let messages: Vec<_> = same.into_iter().flat_map(|some| repeat_n(hashed(some), some.len())).collect();
        SignatureProjective::verify_distinct_aggregated_pre_hashed(keys, self.signature, messages.iter())
            .map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_bls_signatures::{Keypair, PubkeyCompressed, Signature, SignatureCompressed},
        tandem_types::{BlockId, Hash},
    };

    const BLOCK: BlockId = BlockId(Hash::new_from_array([7; 32]));
    const NOTARIZE: Vote = Vote::Notarize { slot: 5, block: BLOCK };
    const FALLBACK: Vote = Vote::NotarizeFallback { slot: 5, block: BLOCK };

    fn pair(n: u8) -> Keypair {
        Keypair::derive(&[n; 32]).unwrap()
    }

    fn key(n: u8) -> BlsPublicKey {
        BlsPublicKey::read(PubkeyCompressed::from(*pair(n).public).0).unwrap()
    }

    fn sum(signed: &[(Vote, u8)]) -> SignatureProjective {
        let signatures: Vec<_> = signed.iter().map(|(vote, n)| pair(*n).sign(&vote.signed_bytes(9))).collect();
        SignatureProjective::aggregate(signatures.iter()).unwrap()
    }

    #[test]
    fn a_sum_of_signatures_holds_for_exactly_its_signers() {
        let sum = sum(&[(NOTARIZE, 1), (NOTARIZE, 2)]);
        let (short, long) = (SignatureCompressed::from(sum).0, Signature::from(sum).0);
        let check = |vote, version, keys: &[u8]| {
            let signed: Vec<_> = keys.iter().map(|n| (vote, key(*n))).collect();
            let result = Aggregate { signature: &short, signers: &[] }.verify(&signed, version);
            assert_eq!(Aggregate { signature: &long, signers: &[] }.verify(&signed, version), result);
            result
        };
        assert_eq!(check(NOTARIZE, 9, &[1, 2]), Ok(()));
        let wrong = Err(AggregateError::Signature);
        assert_eq!(check(NOTARIZE, 9, &[1, 2, 3]), wrong);
        assert_eq!(check(NOTARIZE, 9, &[1]), wrong);
        assert_eq!(check(NOTARIZE, 9, &[]), wrong);
        assert_eq!(check(NOTARIZE, 8, &[1, 2]), wrong);
        assert_eq!(check(Vote::Finalize { slot: 5 }, 9, &[1, 2]), wrong);
    }

    #[test]
    fn two_kinds_of_votes_add_up_to_one_signature() {
        let signature = Signature::from(sum(&[(NOTARIZE, 1), (NOTARIZE, 2), (FALLBACK, 3)])).0;
        let votes = Aggregate { signature: &signature, signers: &[] };
        let check = |first: &[u8], fallback: &[u8]| {
            let first = first.iter().map(|n| (NOTARIZE, key(*n)));
            votes.verify(&first.chain(fallback.iter().map(|n| (FALLBACK, key(*n)))).collect::<Vec<_>>(), 9)
        };
        assert_eq!(check(&[1, 2], &[3]), Ok(()));
        let wrong = Err(AggregateError::Signature);
        assert_eq!(check(&[1, 3], &[2]), wrong);
        assert_eq!(check(&[1, 2, 3], &[]), wrong);
        assert_eq!(check(&[], &[1, 2, 3]), wrong);
        assert_eq!(check(&[1], &[3]), wrong);
    }

    #[test]
    fn signers_are_read_from_bits_or_digits_of_ranks() {
        let read =
            |signers: &[u8], fallback| Aggregate { signature: &[0_u8; 96], signers }.signers((NOTARIZE, fallback), 10);
        let voted = |ranks: &[usize]| ranks.iter().map(|rank| (*rank, NOTARIZE)).collect::<Vec<_>>();
        assert_eq!(read(&[0, 10, 0, 0b1000_0001, 0b10], None), Ok(voted(&[0, 7, 9])));
        assert_eq!(read(&[0, 10, 0, 0b1000_0001, 0b10], Some(FALLBACK)), Ok(voted(&[0, 7, 9])));
        // The base-3 digits are 1 0 2 0 0, then 0 1.
        let digits = [1, 7, 0, 1 + 2 * 9, 3];
        assert_eq!(read(&digits, Some(FALLBACK)), Ok([voted(&[0, 6]), vec![(2, FALLBACK)]].concat()));
        assert_eq!(read(&digits, None), Err(AggregateError::Signers));
        for signers in [&[][..], &[0, 10, 0, 1], &[0, 11, 0, 1, 1], &[1, 3, 0, 5, 1], &[2, 1, 0, 1]] {
            assert_eq!(read(signers, Some(FALLBACK)), Err(AggregateError::Signers), "{signers:?}");
        }
    }
}
