//! Cheap, insecure mock BLS signatures. As with BLS, an aggregate verifies only for the votes that were added to it.

use {tandem_bls::Vote, tandem_votor::Signatures};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Token(u64);

/// A placeholder signature for receivers that do not verify it.
pub const ANYBODY: Token = Token(1);

impl Signatures for Token {
    fn add(&mut self, other: &Self) {
        self.0 = self.0.wrapping_add(other.0);
    }
}

/// Returns a validator's mock signature of a vote, which needs no secret key.
pub fn sign(voter: usize, vote: Vote) -> Token {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3).rotate_left(23);
    Token(vote.signed_bytes(0).into_iter().fold(0x9e37_79b9_7f4a_7c15 ^ voter as u64, mix))
}

/// Decodes a certificate's bitmap into ranks, each with whether it cast the fallback vote. It follows the
/// specification, and shares no code with the encoder.
pub fn signers(bitmap: &[u8]) -> Vec<(usize, bool)> {
    let [form, _, _, data @ ..] = bitmap else { return vec![] };
    let digits = |base: u8, count: u32| {
        data.iter().flat_map(move |byte| (0..count).map(move |at| byte / base.pow(at) % base)).enumerate()
    };
    let digits: Vec<_> = if *form == 0 { digits(2, 8).collect() } else { digits(3, 5).collect() };
    digits.into_iter().filter(|(_, digit)| *digit > 0).map(|(rank, digit)| (rank, digit == 2)).collect()
}
