//! Builds the two parts of a certificate: the aggregate signature and the signer bitmap.

use {
    solana_bls_signatures::{Signature, SignatureCompressed, SignatureProjective, signature::SignatureAffineUnchecked},
    std::iter,
};

/// The sum of several validators' BLS signatures. The default is the empty sum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AggregateSignature(SignatureProjective);

impl Default for AggregateSignature {
    fn default() -> Self {
        Self(SignatureProjective::identity())
    }
}

impl AggregateSignature {
    /// Wraps a verified signature. It skips the costly subgroup check, which verification has already made.
    pub fn of_verified(signature: [u8; 192]) -> Option<Self> {
        let point = SignatureAffineUnchecked::try_from(Signature(signature)).ok()?;
        SignatureProjective::aggregate(iter::once(&point)).ok().map(Self)
    }

    /// Wraps a verified signature in the compressed form of block footers, without a subgroup check.
    pub fn of_verified_compressed(signature: [u8; 96]) -> Option<Self> {
        let point = SignatureAffineUnchecked::try_from(SignatureCompressed(signature)).ok()?;
        SignatureProjective::aggregate(iter::once(&point)).ok().map(Self)
    }

    /// Adds the signatures of `other` to this aggregate.
    pub fn add(&mut self, other: &Self) {
        self.0.aggregate_with(iter::once(&other.0)).expect("invariant: points of the curve can be added");
    }

    /// Returns the compressed signature used in block footers.
    pub fn to_compressed(self) -> [u8; 96] {
        SignatureCompressed::from(self.0).0
    }

    /// Returns the uncompressed signature used in consensus messages.
    pub fn to_bytes(self) -> [u8; 192] {
        Signature::from(self.0).0
    }
}

/// Encodes a certificate's signer bitmap from the disjoint ranks of those who cast the main and the fallback vote.
pub fn bitmap(ranks: &[usize], fallback: &[usize]) -> Vec<u8> {
    let bits = ranks.iter().chain(fallback).max().map_or(0, |last| last + 1);
    let (form, ranks_a_byte) = if fallback.is_empty() { (0, 8) } else { (1, 5) };
    let mut bytes = vec![form];
    bytes.extend_from_slice(
        &u16::try_from(bits).expect("invariant: an epoch ranks 2,000 validators at most").to_le_bytes(),
    );
    let data = bytes.len();
    bytes.resize(data + bits.div_ceil(ranks_a_byte), 0);
    if fallback.is_empty() {
        for rank in ranks {
            bytes[data + rank / 8] |= 1 << (rank % 8);
        }
        return bytes;
    }
    // Each rank gets a base-3 digit, five to a byte and the lowest first. 0 means that it has not signed.
    for (digit, ranks) in [(1, ranks), (2, fallback)] {
        for rank in ranks {
            bytes[data + rank / 5] += digit * [1, 3, 9, 27, 81][rank % 5];
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_signer_store::{Decoded, decode},
    };

    fn read(bytes: &[u8]) -> (Vec<usize>, Vec<usize>) {
        match decode(bytes, 2000).unwrap() {
            Decoded::Base2(ranks) => (ranks.iter_ones().collect(), vec![]),
            Decoded::Base3(ranks, fallback) => (ranks.iter_ones().collect(), fallback.iter_ones().collect()),
        }
    }

    #[test]
    fn a_bitmap_is_read_as_it_was_written() {
        let cases: [(&[usize], &[usize]); 6] = [
            (&[0], &[]),
            (&[0, 7, 8, 1999], &[]),
            (&[], &[3]),
            (&[1, 4], &[0, 2, 3, 5]),
            (&[0, 1, 2, 3, 4], &[9]),
            (&[11], &[5, 6, 7, 8, 9]),
        ];
        for (ranks, fallback) in cases {
            let bytes = bitmap(ranks, fallback);
            assert_eq!(read(&bytes), (ranks.to_vec(), fallback.to_vec()));
        }
        assert_eq!(bitmap(&[2, 0], &[]), [0, 3, 0, 0b101], "it ends with the last who signed");
        assert_eq!(bitmap(&[0], &[4]), [1, 5, 0, 163]);
    }
}
