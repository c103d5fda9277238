//! Builds correctly signed FEC sets that break a rule of SIMD-0504, for the tests of this and other crates.

use {
    crate::{
        erasure,
        header::{Body, FLAGS_LAST, ShredHeader},
        layout::*,
        merkle::{self, MerkleTree},
        shred::Shred,
        shredder::ShredBatch,
    },
    tandem_types::{Hash, Signature},
};

/// A way to break a FEC set. Each leaves the block's entry bytes as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The coding shred at this position among the FEC set's 64 shreds has one wrong parity bit.
    Parity(usize),
    /// The shred at this position in the FEC set names the next slot.
    Slot(usize),
    /// The shred at this position in the FEC set has another shred version.
    Version(usize),
    /// The shred at this position in the FEC set has the indices of the next FEC set.
    SetIndex(usize),
    /// The `resigned` flag of the shred at this position in the FEC set is flipped. That shred must hold no entry data.
    Variant(usize),
    /// The shred at this position in the FEC set has another chained Merkle root.
    ChainedRoot(usize),
    /// The data shred at this position in the FEC set names a parent that is one slot too high.
    ParentOffset(usize),
    /// The coding shred at this position in the FEC set has the index of the next one.
    CodeIndex(usize),
    /// The FEC set's last entry byte is moved to the next data shred.
    DataAfterPartialShred,
    /// The last data shred ends neither the batch nor the slot.
    MissingDataComplete,
}

impl Fault {
    /// One fault for each rule of SIMD-0504 and each shred kind. To apply all of them, a FEC set needs at least two
    /// bytes of entry data and three empty data shreds, and its slot must be at least two above its parent.
    pub const ALL: [Self; 16] = [
        Self::Parity(32),
        Self::Parity(63),
        Self::Slot(30),
        Self::Slot(40),
        Self::Version(30),
        Self::Version(40),
        Self::SetIndex(30),
        Self::SetIndex(40),
        Self::Variant(30),
        Self::Variant(40),
        Self::ChainedRoot(30),
        Self::ChainedRoot(40),
        Self::ParentOffset(30),
        Self::CodeIndex(40),
        Self::DataAfterPartialShred,
        Self::MissingDataComplete,
    ];

    /// Returns the last FEC set of `batch` with this fault: 32 data shreds, then 32 coding shreds. The erasure code
    /// fits the changed data shreds, every proof leads to the new Merkle root, and `sign` signs that root.
    pub fn apply(self, batch: &ShredBatch, sign: impl Fn(&Hash) -> Signature) -> Vec<Shred> {
        let start = batch.data.len() - DATA_SHREDS_PER_SET;
        let set: Vec<&Shred> = batch.data[start..].iter().chain(&batch.code[start..]).collect();
        let mut headers: Vec<ShredHeader> = set.iter().map(|shred| *shred.header()).collect();
        let mut payloads: Vec<Vec<u8>> = set.iter().map(|shred| shred.payload().to_vec()).collect();
        self.change(&mut headers, &mut payloads);
        let write_chained_root = |header: &ShredHeader, payload: &mut [u8]| {
            let layout = header.layout;
            payload[layout.chained_root_at()..layout.proof_at()].copy_from_slice(set[0].chained_root().as_ref());
        };
        headers.iter().zip(&mut payloads).for_each(|(header, payload)| header.write(payload));
        encode(&mut payloads, set[0].resigned());
        headers.iter().zip(&mut payloads).for_each(|(header, payload)| write_chained_root(header, payload));
        if let Self::Parity(place) = self {
            payloads[place][CODE_HEADERS_BYTES + 500] ^= 1;
        }
        if let Self::ChainedRoot(place) = self {
            payloads[place][headers[place].layout.chained_root_at()] ^= 1;
        }

        let leaf = |(header, payload): (&ShredHeader, &Vec<u8>)| merkle::leaf(payload, header.layout.proof_at());
        let tree = MerkleTree::new(headers.iter().zip(&payloads).map(leaf));
        let signature = sign(&tree.root());
        let seal = |(place, mut payload): (usize, Vec<u8>)| {
            let layout = headers[place].layout;
            payload[..SIGNATURE_BYTES].copy_from_slice(signature.as_ref());
            tree.write_proof(place, &mut payload[layout.proof_at()..layout.retransmitter_at()]);
            Shred::parse(payload).expect("invariant: no fault breaks a rule for a single shred")
        };
        payloads.into_iter().enumerate().map(seal).collect()
    }

    fn change(self, headers: &mut [ShredHeader], payloads: &mut [Vec<u8>]) {
        match self {
            Self::Parity(_) | Self::ChainedRoot(_) => {}
            Self::Slot(place) => headers[place].slot += 1,
            Self::Version(place) => headers[place].version ^= 1,
            Self::SetIndex(place) => {
                headers[place].index += DATA_SHREDS_PER_SET as u32;
                headers[place].fec_set_index += DATA_SHREDS_PER_SET as u32;
            }
            Self::Variant(place) => headers[place].layout.resigned ^= true,
            Self::ParentOffset(place) => *data_fields(&mut headers[place]).0 -= 1,
            Self::CodeIndex(place) => headers[place].index += 1,
            Self::DataAfterPartialShred => {
                let has_data = |header: &mut ShredHeader| usize::from(*data_fields(header).2) > DATA_HEADERS_BYTES;
                let last = headers[..DATA_SHREDS_PER_SET].iter_mut().rposition(has_data).unwrap_or(0);
                let size = data_fields(&mut headers[last]).2;
                *size -= 1;
                payloads[last + 1][DATA_HEADERS_BYTES] = payloads[last][usize::from(*size)];
                *data_fields(&mut headers[last + 1]).2 += 1;
            }
            Self::MissingDataComplete => *data_fields(&mut headers[DATA_SHREDS_PER_SET - 1]).1 &= !FLAGS_LAST,
        }
    }
}

/// Returns a data shred's parent offset, flags and size.
fn data_fields(header: &mut ShredHeader) -> (&mut u16, &mut u8, &mut u16) {
    match &mut header.body {
        Body::Data { parent_offset, flags, size } => (parent_offset, flags, size),
        Body::Code { .. } => panic!("this fault needs the place of a data shred"),
    }
}

fn encode(payloads: &mut [Vec<u8>], resigned: bool) {
    let (data, code) = payloads.split_at_mut(DATA_SHREDS_PER_SET);
    let data: Vec<&[u8]> = data.iter().map(|payload| &payload[Layout::data(resigned).shard()]).collect();
    let mut code: Vec<&mut [u8]> =
        code.iter_mut().map(|payload| &mut payload[Layout::code(resigned).shard()]).collect();
    erasure::encode(&data, &mut code);
}
