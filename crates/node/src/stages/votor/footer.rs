//! Builds the finalization and reward certificates for the footer of our own block.

use {
    tandem_bls::{AggregateSignature, CertificateType},
    tandem_entry::{Aggregate, FinalCertificate, Footer, RewardCertificate},
    tandem_types::Slot,
    tandem_votor::{AggregateVote, Certificate, RewardCertificates},
};

/// Returns a footer with the finalization and reward (`paid`) certificates. The producer fills in the other fields.
pub fn footer(
    finality: &[&Certificate<AggregateSignature>],
    paid: Option<(Slot, RewardCertificates<AggregateSignature>)>,
) -> Footer {
    let (skipped, notarized) = paid.map_or((None, None), |(slot, RewardCertificates { skipped, notarized })| {
        let votes = |AggregateVote { signature, signers }: AggregateVote<AggregateSignature>| RewardCertificate {
            slot,
            votes: Aggregate { signature: signature.to_compressed(), signers },
        };
        (skipped.map(votes), notarized.map(|(block, signed)| (block, votes(signed))))
    });
    Footer { finalized: finalized(finality), skipped, notarized, ..Footer::default() }
}

fn finalized(finality: &[&Certificate<AggregateSignature>]) -> Option<FinalCertificate> {
    let votes = |certificate: &Certificate<AggregateSignature>| Aggregate {
        signature: certificate.signature.to_compressed(),
        signers: certificate.signers.to_vec(),
    };
    match finality {
        [first, rest @ ..] => {
            let (CertificateType::FinalizedFast { slot, block } | CertificateType::Notarized { slot, block }) =
                first.proves
            else {
                return None;
            };
            let (last, notarized) = rest.first().map_or((first, None), |last| (last, Some(votes(first))));
            Some(FinalCertificate { slot, block, votes: votes(last), notarized })
        }
        [] => None,
    }
}
