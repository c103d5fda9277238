//! Verifies the pool's certificates with real BLS signatures and the libraries that agave uses.
#![allow(clippy::unwrap_used)]

use {
    solana_bls_signatures::{Keypair, Signature, SignatureProjective},
    solana_signer_store::{Decoded, decode},
    std::time::Duration,
    tandem_bls::{AggregateSignature, CertificateType, Vote},
    tandem_types::{BlockId, Hash, MonoTime},
    tandem_votor::{Block, Certificate, Effect, Epoch, Event, Stakes, Start, Voter},
};

const CLUSTER: u16 = 9;
const BLOCK: BlockId = BlockId(Hash::new_from_array([7; 32]));

fn pair(rank: usize) -> Keypair {
    Keypair::derive(&[rank as u8 + 1; 32]).unwrap()
}

/// Returns the certificates that a pool of five equally staked validators builds from these votes.
fn certificates(votes: &[(usize, Vote)]) -> Vec<Certificate<AggregateSignature>> {
    let (slots, block_time) = (0..=100, Duration::from_millis(400));
    let epochs = vec![Epoch { slots, stakes: Stakes::new(vec![20; 5]), block_time }];
    let root = Block { slot: 3, id: BlockId::default() };
    let mut out = vec![];
    let mut voter = Voter::new(MonoTime::ZERO, Start { root, epochs }, &mut out);
    for (rank, vote) in votes {
        let signature = Signature::from(pair(*rank).sign(&vote.signed_bytes(CLUSTER))).0;
        let signature = AggregateSignature::of_verified(signature).unwrap();
        voter.handle(MonoTime::ZERO, Event::Vote { rank: *rank, vote: *vote, signature }, &mut out);
    }
    let certificate = |effect| match effect {
        Effect::Certificate(certificate) => Some(certificate),
        _other => None,
    };
    out.into_iter().filter_map(certificate).collect()
}

/// Verifies that each signer of the certificate has signed `vote` or `fallback`, and returns their ranks.
fn signers(certificate: &Certificate<AggregateSignature>, vote: Vote, fallback: Vote) -> Vec<usize> {
    let mut signed: Vec<(usize, Vote)> = match decode(&certificate.signers, 5).unwrap() {
        Decoded::Base2(ranks) => ranks.iter_ones().map(|rank| (rank, vote)).collect(),
        Decoded::Base3(ranks, others) => {
            let others = others.iter_ones().map(|rank| (rank, fallback));
            ranks.iter_ones().map(|rank| (rank, vote)).chain(others).collect()
        }
    };
    let keys: Vec<_> = signed.iter().map(|(rank, _)| pair(*rank).public).collect();
    let messages: Vec<_> = signed.iter().map(|(_, vote)| vote.signed_bytes(CLUSTER)).collect();
    let signature = Signature(certificate.signature.to_bytes());
    let messages = messages.iter().map(Vec::as_slice);
    SignatureProjective::verify_distinct_aggregated(keys.iter(), &signature, messages).unwrap();
    signed.sort_by_key(|(rank, _)| *rank);
    signed.into_iter().map(|(rank, _)| rank).collect()
}

#[test]
fn certificates_of_one_kind_of_votes_hold() {
    let slot = 5;
    let (notarize, finalize) = (Vote::Notarize { slot, block: BLOCK }, Vote::Finalize { slot });
    let built = certificates(&[4, 0, 2, 1].map(|rank| (rank, notarize)));
    let proves: Vec<_> = built.iter().map(|certificate| certificate.proves).collect();
    assert_eq!(
        proves,
        [CertificateType::Notarized { slot, block: BLOCK }, CertificateType::FinalizedFast { slot, block: BLOCK }]
    );
    assert_eq!(signers(&built[0], notarize, notarize), [0, 2, 4]);
    assert_eq!(signers(&built[1], notarize, notarize), [0, 1, 2, 4]);
    let built = certificates(&[0, 1, 2].map(|rank| (rank, finalize)));
    assert_eq!(signers(&built[0], finalize, finalize), [0, 1, 2]);
}

#[test]
fn certificates_of_two_kinds_of_votes_hold() {
    let slot = 5;
    let (skip, fallback) = (Vote::Skip { slot }, Vote::SkipFallback { slot });
    let built = certificates(&[(3, fallback), (0, skip), (1, skip)]);
    assert_eq!(signers(&built[0], skip, fallback), [0, 1, 3]);
    let built = certificates(&[(3, fallback), (0, fallback), (1, fallback)]);
    assert_eq!(signers(&built[0], skip, fallback), [0, 1, 3]);
    let (notarize, fallback) = (Vote::Notarize { slot, block: BLOCK }, Vote::NotarizeFallback { slot, block: BLOCK });
    let built = certificates(&[(2, notarize), (0, notarize), (4, fallback)]);
    assert_eq!(built[0].proves, CertificateType::NotarizedFallback { slot, block: BLOCK });
    assert_eq!(signers(&built[0], notarize, fallback), [0, 2, 4]);
}
