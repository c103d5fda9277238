//! Builds the finalization and reward certificates for the footer of our own block.

use {
    tandem_bls::{AggregateSignature, Certified},
    tandem_entry::{Aggregate, Finalized, Footer, SlotVotes},
    tandem_types::Slot,
    tandem_votor::{Certificate, Earned, Signed},
};

/// Returns a footer with the finalization and reward (`paid`) certificates. The producer fills in the other fields.
pub fn footer(
    finality: &[&Certificate<AggregateSignature>],
    paid: Option<(Slot, Earned<AggregateSignature>)>,
) -> Footer {
    let (skipped, notarized) = paid.map_or((None, None), |(slot, Earned { skipped, notarized })| {
        let votes = |Signed { signature, signers }: Signed<AggregateSignature>| SlotVotes {
            slot,
            votes: Aggregate { signature: signature.to_short_bytes(), signers },
        };
        (skipped.map(votes), notarized.map(|(block, signed)| (block, votes(signed))))
    });
    Footer { finalized: finalized(finality), skipped, notarized, ..Footer::default() }
}

fn finalized(finality: &[&Certificate<AggregateSignature>]) -> Option<Finalized> {
    let votes = |certificate: &Certificate<AggregateSignature>| Aggregate {
        signature: certificate.signature.to_short_bytes(),
        signers: certificate.signers.to_vec(),
    };
    match finality {
        [first, rest @ ..] => {
            let (Certified::FinalizedFast { slot, block } | Certified::Notarized { slot, block }) = first.proves else {
                return None;
            };
            let (last, notarized) = rest.first().map_or((first, None), |last| (last, Some(votes(first))));
            Some(Finalized { slot, block, votes: votes(last), notarized })
        }
        [] => None,
    }
}
