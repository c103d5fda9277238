//! Serializes block markers for the leader (entry/src/block_component.rs). Entries and the tick use `encode_entries`.

use super::{Aggregate, FOOTER, FinalCertificate, Footer, HEADER, Header, UPDATE_PARENT, UpdateParent, VERSION};

impl Header {
    /// Serializes the header as the first component of a block.
    pub fn to_component(&self) -> Vec<u8> {
        parent_marker(HEADER, *self)
    }
}

impl UpdateParent {
    /// Serializes the UpdateParent marker as a block component of 54 bytes. It must begin a FEC set.
    pub fn to_component(&self) -> Vec<u8> {
        parent_marker(UPDATE_PARENT, self.as_header())
    }
}

impl Footer {
    /// Serializes the footer as a block component. Its certificates must be verified, so that their lengths fit.
    pub fn to_component(&self) -> Vec<u8> {
        let mut data = vec![VERSION];
        data.extend(self.bank_hash.to_bytes());
        data.extend(self.time_ns.to_le_bytes());
        data.push(u8::try_from(self.agent.len()).expect("invariant: a software's name is short"));
        data.extend(&self.agent);
        option(&mut data, self.finalized.as_ref(), finalized);
        option(&mut data, self.skipped.as_ref(), |data, votes| {
            data.extend(votes.slot.to_le_bytes());
            aggregate(data, &votes.votes, short_length);
        });
        option(&mut data, self.notarized.as_ref(), |data, (block, votes)| {
            data.extend(votes.slot.to_le_bytes());
            data.extend(block.0.to_bytes());
            aggregate(data, &votes.votes, short_length);
        });
        marker(FOOTER, &data)
    }
}

fn parent_marker(kind: u8, Header { parent, parent_id }: Header) -> Vec<u8> {
    let mut data = vec![VERSION];
    data.extend(parent.to_le_bytes());
    data.extend(parent_id.0.to_bytes());
    marker(kind, &data)
}

fn marker(kind: u8, data: &[u8]) -> Vec<u8> {
    // An entry count of zero distinguishes a marker from entries.
    let mut component = 0_u64.to_le_bytes().to_vec();
    component.extend(u16::from(VERSION).to_le_bytes());
    component.push(kind);
    component.extend(long_length(data.len()));
    component.extend(data);
    component
}

fn finalized(data: &mut Vec<u8>, finalized: &FinalCertificate) {
    data.extend(finalized.slot.to_le_bytes());
    data.extend(finalized.block.0.to_bytes());
    aggregate(data, &finalized.votes, long_length);
    option(data, finalized.notarized.as_ref(), |data, votes| aggregate(data, votes, long_length));
}

fn option<T>(data: &mut Vec<u8>, value: Option<T>, write: impl FnOnce(&mut Vec<u8>, T)) {
    data.push(value.is_some().into());
    if let Some(value) = value {
        write(data, value);
    }
}

fn aggregate<L: IntoIterator<Item = u8>>(data: &mut Vec<u8>, votes: &Aggregate, length: impl FnOnce(usize) -> L) {
    data.extend(votes.signature);
    data.extend(length(votes.signers.len()));
    data.extend(&votes.signers);
}

fn long_length(length: usize) -> [u8; 2] {
    u16::try_from(length).expect("invariant: a marker is short").to_le_bytes()
}

fn short_length(length: usize) -> Vec<u8> {
    let mut rest = length;
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push((rest & 0x7f) as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::block_component::RewardCertificate,
        proptest::prelude::*,
        tandem_types::{BlockId, Hash},
    };

    proptest! {
        /// Footers must parse back unchanged, even if a signer bitmap is so long that its length takes two bytes.
        #[test]
        fn what_is_written_is_read(
            signers in proptest::collection::vec(any::<u8>(), 0..600), has in any::<[bool; 4]>(), agent in any::<[u8; 9]>()
        ) {
            let votes = Aggregate { signature: [7; 96], signers };
            let block = BlockId(Hash::new_from_array([3; 32]));
            let paid = RewardCertificate { slot: 12, votes: votes.clone() };
            let notarized = has[1].then(|| votes.clone());
            let footer = Footer {
                bank_hash: Hash::new_from_array([1; 32]),
                time_ns: u64::MAX - 5,
                agent: agent.to_vec(),
                finalized: has[0].then_some(FinalCertificate { slot: 15, block, votes, notarized }),
                skipped: has[2].then(|| paid.clone()),
                notarized: has[3].then_some((block, paid)),
            };
            prop_assert_eq!(Footer::find(&footer.to_component()), Some(footer));
        }
    }
}
