//! Fuzzes the decoding of Alpenglow votes and certificates, including the certificates' signer bitmaps.

use {
    crate::{
        Target,
        fixtures::{repository_file, round_trip},
    },
    std::collections::BTreeSet,
    tandem_bls::{Certificate, CertificateType, Message, bitmap},
};

pub static TARGET: Target = Target { name: "votes", check, seeds, heap_bytes_max: 1 << 20 };

fn check(input: &[u8]) -> bool {
    let message =
        round_trip(input, |bytes| Message::read(bytes, SHRED_VERSION), |message| message.write(SHRED_VERSION));
    if let Some(Message::Certificate(certificate)) = &message {
        [10, 2_000].into_iter().for_each(|validators| check_signers(certificate, validators));
    }
    message.is_some()
}

/// Asserts that a certificate's decoded signers all have a rank below `validators`, and that none appears twice.
fn check_signers(certificate: &Certificate, validators: usize) {
    let (vote, fallback) = certificate.proves.votes();
    let Ok(signers) = certificate.votes().signers((vote, fallback), validators) else { return };
    let mut ranks = BTreeSet::new();
    for (rank, signed) in signers {
        assert!(rank < validators && ranks.insert(rank), "rank {rank} of {validators}");
        assert!(signed == vote || Some(signed) == fallback);
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let text = String::from_utf8(repository_file("crates/bls/testdata/messages.txt")).unwrap();
    let from_hex = |line: &str| {
        Vec::from_iter((0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap()))
    };
    // Kinds 6 and 12 belong to the migration from Tower BFT, and are refused.
    let mut seeds = Vec::from_iter(text.lines().map(from_hex).filter(|message| ![6, 12].contains(&message[1])));
    let signers = bitmap(&[0, 3, 1_999], &[1, 70]);
    let skip = Certificate { proves: CertificateType::Skipped { slot: 7 }, signature: [1; 192], signers };
    seeds.push(Message::Certificate(skip).write(SHRED_VERSION));
    seeds
}

const SHRED_VERSION: u16 = 0x1234;
