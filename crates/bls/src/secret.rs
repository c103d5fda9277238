//! The BLS key that signs votes. It has no key file: it is derived from the authorized voter's key as in agave, so that
//! it matches the vote accounts that `solana create-vote-account` makes.

use {
    crate::Vote,
    blst::{blst_hash_to_g2, blst_p2, blst_p2_serialize, blst_scalar, blst_sign_pk_in_g1},
    solana_bls_signatures::{Keypair, PubkeyCompressed, SecretBytes, hash::HASH_TO_POINT_DST},
    std::ptr,
    tandem_types::Signer,
};

/// The BLS secret key of a voter. blst wipes the scalar when it is dropped.
pub struct BlsSecretKey {
    scalar: blst_scalar,
    public: [u8; 48],
}

impl BlsSecretKey {
    /// Derives the BLS key from the authorized voter (agave-votor-messages 4.4.0: BLS_KEYPAIR_DERIVE_SEED). Returns
    /// `None` if the signer fails.
    pub fn derive(voter: &dyn Signer) -> Option<Self> {
        let keypair = Keypair::derive_from_signer(voter, SEED).ok()?;
        let mut scalar = blst_scalar::default();
        // Both libraries keep the scalar as little-endian bytes.
        scalar.b.copy_from_slice(SecretBytes::<32>::from(&keypair.secret).as_ref());
        Some(Self { scalar, public: PubkeyCompressed::from(*keypair.public).0 })
    }

    /// Returns the compressed public key that the vote account stores.
    pub fn public_key(&self) -> [u8; 48] {
        self.public
    }

    /// Signs a vote. BLS is deterministic, so two machines with one key make the same bytes for the same vote.
    pub fn sign(&self, vote: Vote, shred_version: u16) -> [u8; 192] {
        self.sign_hashed(&HashedVote::new(vote, shred_version))
    }

    /// Signs a vote that `HashedVote::new` has already hashed to a curve point.
    pub fn sign_hashed(&self, hashed: &HashedVote) -> [u8; 192] {
        let (mut point, mut signature) = (blst_p2::default(), [0; 192]);
        // SAFETY: the pointers are to live values of the types that blst expects, and `signature` has the 192 bytes of
        // an uncompressed point.
        unsafe {
            blst_sign_pk_in_g1(&mut point, &hashed.0, &self.scalar);
            blst_p2_serialize(signature.as_mut_ptr(), &point);
        }
        signature
    }
}

/// The point on the curve that a vote's bytes hash to. Computing it is the part of signing that needs no key.
pub struct HashedVote(blst_p2);

impl HashedVote {
    /// Hashes the bytes that are signed for `vote` in the cluster with this shred version.
    pub fn new(vote: Vote, shred_version: u16) -> Self {
        let (message, tag) = (vote.signed_bytes(shred_version), HASH_TO_POINT_DST);
        let mut point = blst_p2::default();
        // SAFETY: each pointer comes with the length of its slice, and the unused augmentation is null with length 0.
        unsafe {
            blst_hash_to_g2(&mut point, message.as_ptr(), message.len(), tag.as_ptr(), tag.len(), ptr::null(), 0)
        };
        Self(point)
    }
}

const SEED: &[u8] = b"alpenglow";

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Aggregate, BlsPublicKey},
        tandem_types::Keypair as VoterKey,
    };

    #[test]
    fn the_key_is_the_one_that_agaves_tools_put_into_a_vote_account() {
        let secret = BlsSecretKey::derive(&VoterKey::new_from_array([7; 32])).unwrap();
        // `solana-keygen bls-pubkey` 4.4.0 for the same key file.
        let expected = "74kEwpo7ozg1Er7eNDjvWsNS3P3EPVfYpR9mP3zJHySe6dG2Wx5Mkuhukeez6BZ441";
        assert_eq!(bs58::encode(secret.public_key()).into_string(), expected);
        let key = BlsPublicKey::read(secret.public_key()).unwrap();
        let vote = Vote::Skip { slot: 9 };
        let votes = Aggregate { signature: &secret.sign(vote, 3), signers: &[] };
        assert_eq!(votes.verify(&[(vote, key)], 3), Ok(()));
    }

    #[test]
    fn signing_in_two_steps_gives_the_signature_of_solanas_library() {
        for seed in 0..8 {
            let voter = VoterKey::new_from_array([seed; 32]);
            let vote = Vote::Finalize { slot: u64::from(seed) << 30 };
            let expected = Keypair::derive_from_signer(&voter, SEED).unwrap().sign(&vote.signed_bytes(7));
            let signature = BlsSecretKey::derive(&voter).unwrap().sign_hashed(&HashedVote::new(vote, 7));
            assert_eq!(signature, solana_bls_signatures::Signature::from(expected).0);
        }
    }
}
