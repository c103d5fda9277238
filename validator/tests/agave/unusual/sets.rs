//! Writes FEC sets byte by byte, so that a test can send shreds that Tandem's shredder would never make.

use {
    sha2::{Digest, Sha256},
    std::ops::Range,
    tandem_shred::{CODE_PAYLOAD_BYTES, DATA_PAYLOAD_BYTES, SET_DATA_BYTES, erasure},
    tandem_types::{Hash, Keypair, Signer, Slot},
};

/// A FEC set before it is encoded and signed.
#[derive(Clone)]
pub struct RawFecSet {
    /// The bytes of each of the 32 data shreds.
    pub data: Vec<Vec<u8>>,
    /// The flags of the last data shred.
    pub flags: u8,
    pub parent_offset: u16,
    pub is_resigned: bool,
    pub proof_nodes: usize,
    /// A chained Merkle root to use instead of the previous FEC set's real root.
    pub chained_root: Option<Hash>,
    /// Hooks that edit the 64 shred payloads before and after erasure coding, before the Merkle tree is built.
    pub before_coding: fn(&mut [Vec<u8>]),
    pub after_coding: fn(&mut [Vec<u8>]),
    pub is_signed_by_leader: bool,
    /// The positions in the FEC set of the shreds to send. The coding shreds begin at 32.
    pub sent: Range<usize>,
}

/// Splits serialized block components into FEC sets, as an ordinary leader does.
pub fn cut(components: &[Vec<u8>], parent_offset: u16) -> Vec<RawFecSet> {
    let mut sets = Vec::new();
    for component in components {
        for bytes in component.chunks(SET_DATA_BYTES) {
            let mut data = Vec::from_iter(bytes.chunks(SET_DATA_BYTES / 32).map(<[u8]>::to_vec));
            data.resize(32, Vec::new());
            sets.push(RawFecSet {
                data,
                flags: 0,
                parent_offset,
                is_resigned: false,
                proof_nodes: 6,
                chained_root: None,
                before_coding: |_| {},
                after_coding: |_| {},
                is_signed_by_leader: true,
                sent: 0..32,
            });
        }
        sets.last_mut().unwrap().flags = DATA_COMPLETE;
    }
    let last = sets.last_mut().unwrap();
    (last.flags, last.is_resigned) = (LAST_IN_SLOT, true);
    sets
}

/// The header fields that all shreds of a FEC set share.
pub struct Position {
    pub slot: Slot,
    pub shred_version: u16,
    pub first_index: u32,
    pub chained_root: Hash,
}

impl RawFecSet {
    /// Returns the 64 signed shreds and their Merkle root.
    pub fn seal(&self, position: &Position, leader: &Keypair) -> (Vec<Vec<u8>>, Hash) {
        let mut shreds = Vec::from_iter((0..64).map(|place| self.up_to_chained_root(place, position)));
        (self.before_coding)(&mut shreds);
        let (data, code) = shreds.split_at_mut(32);
        let data = Vec::from_iter(data.iter().map(|shred| &shred[SIGNATURE_BYTES..]));
        erasure::encode(&data, &mut Vec::from_iter(code.iter_mut().map(|shred| &mut shred[CODE_HEADER_BYTES..])));
        let chained_root = self.chained_root.unwrap_or(position.chained_root);
        shreds.iter_mut().for_each(|shred| shred.extend(chained_root.as_ref()));
        (self.after_coding)(&mut shreds);

        let root = append_proofs(&mut shreds, self.proof_nodes);
        let signer = if self.is_signed_by_leader { leader } else { &Keypair::new() };
        let signature = signer.sign_message(root.as_ref());
        for (place, shred) in shreds.iter_mut().enumerate() {
            shred[..SIGNATURE_BYTES].copy_from_slice(signature.as_ref());
            shred.resize(payload_bytes(place), 0);
        }
        (shreds, root)
    }

    fn up_to_chained_root(&self, place: usize, position: &Position) -> Vec<u8> {
        let kind = [[0x90, 0xB0], [0x60, 0x70]][place / 32][usize::from(self.is_resigned)];
        let mut shred = vec![0; SIGNATURE_BYTES];
        shred.push(kind | self.proof_nodes as u8);
        shred.extend(position.slot.to_le_bytes());
        shred.extend((position.first_index + place as u32 % 32).to_le_bytes());
        shred.extend(position.shred_version.to_le_bytes());
        shred.extend(position.first_index.to_le_bytes());
        if let Some(data) = self.data.get(place) {
            shred.extend(self.parent_offset.to_le_bytes());
            shred.push(if place == 31 { self.flags } else { 0 });
            shred.extend(((DATA_HEADER_BYTES + data.len()) as u16).to_le_bytes());
            shred.extend(data);
        } else {
            shred.extend([32, 32, place as u16 - 32].map(u16::to_le_bytes).concat());
        }
        let trailer = 32 + self.proof_nodes * NODE_BYTES + usize::from(self.is_resigned) * SIGNATURE_BYTES;
        assert!(shred.len() + trailer <= payload_bytes(place), "the data does not fit into the shred");
        shred.resize(payload_bytes(place) - trailer, 0);
        shred
    }
}

/// Builds a Merkle tree of `height` over the first 2^`height` shreds, appends their proofs, and returns the root.
pub fn append_proofs(shreds: &mut [Vec<u8>], height: usize) -> Hash {
    let hash = |parts: &[&[u8]]| -> [u8; 32] { Sha256::digest(parts.concat()).into() };
    let leaf = |shred: &Vec<u8>| hash(&[b"\x00SOLANA_MERKLE_SHREDS_LEAF", &shred[SIGNATURE_BYTES..]]);
    let join =
        |two: &[[u8; 32]]| hash(&[b"\x01SOLANA_MERKLE_SHREDS_NODE", &two[0][..NODE_BYTES], &two[1][..NODE_BYTES]]);
    let mut nodes = Vec::from_iter(shreds.iter().map(leaf));
    nodes.resize(1 << height, [0; 32]);
    for level in 0..height {
        for (place, shred) in shreds.iter_mut().enumerate().take(1 << height) {
            shred.extend(&nodes[(place >> level) ^ 1][..NODE_BYTES]);
        }
        nodes = nodes.chunks(2).map(join).collect();
    }
    Hash::new_from_array(nodes[0])
}

fn payload_bytes(place: usize) -> usize {
    if place < 32 { DATA_PAYLOAD_BYTES } else { CODE_PAYLOAD_BYTES }
}

pub const DATA_COMPLETE: u8 = 0x40;
pub const LAST_IN_SLOT: u8 = 0xC0;
pub const AT_SLOT: usize = 65;
pub const AT_VERSION: usize = 77;
pub const AT_FLAGS: usize = 85;
pub const AT_SIZE: usize = 86;
const SIGNATURE_BYTES: usize = 64;
const DATA_HEADER_BYTES: usize = 88;
const CODE_HEADER_BYTES: usize = 89;
const NODE_BYTES: usize = 20;
