//! Signatures for the price of an addition. As with BLS, a sum tells exactly whose votes are in it. Anybody could forge them, and nobody here does.

use {tandem_bls::Vote, tandem_votor::Signatures};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Token(u64);

/// For those who do not ask whose it is.
pub const ANYBODY: Token = Token(1);

impl Signatures for Token {
    fn add(&mut self, other: &Self) {
        self.0 = self.0.wrapping_add(other.0);
    }
}

/// The signature of this voter, which is no secret.
pub fn sign(voter: usize, vote: Vote) -> Token {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3).rotate_left(23);
    Token(vote.signed_bytes(0).into_iter().fold(0x9e37_79b9_7f4a_7c15 ^ voter as u64, mix))
}

/// Ranks in a certificate's bitmap, and whether each cast the fallback. Read by the words of the specification, not by the code that wrote them.
pub fn signers(bitmap: &[u8]) -> Vec<(usize, bool)> {
    let [form, _, _, data @ ..] = bitmap else { return vec![] };
    let digits = |base: u8, count: u32| {
        data.iter().flat_map(move |byte| (0..count).map(move |at| byte / base.pow(at) % base)).enumerate()
    };
    let digits: Vec<_> = if *form == 0 { digits(2, 8).collect() } else { digits(3, 5).collect() };
    digits.into_iter().filter(|(_, digit)| *digit > 0).map(|(rank, digit)| (rank, digit == 2)).collect()
}
