//! The responses of Alpenglow's repair by block id (serve_repair.rs: BlockIdRepairResponse).

use {
    crate::{
        Reject,
        codec::{Reader, Writer},
        ping::Ping,
    },
    tandem_types::{BlockId, PACKET_BYTES_MAX, Slot},
};

/// A response with a block's metadata and its Merkle proof. On the wire, a nonce follows every variant but `Ping`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BlockIdResponse {
    ParentFecSetCount {
        fec_set_count: u32,
        parent: Slot,
        parent_id: BlockId,
        proof: Vec<u8>,
    },
    /// The first 20 bytes of a FEC set's Merkle root, and their proof against the block id.
    FecSetRoot {
        root: [u8; 20],
        proof: Vec<u8>,
    },
    Ping(Ping),
}

impl BlockIdResponse {
    /// Encodes the response without a nonce.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(PACKET_BYTES_MAX);
        match self {
            Self::ParentFecSetCount { fec_set_count, parent, parent_id, proof } => {
                out.u32(0).u32(*fec_set_count).u64(*parent).bytes(parent_id.0.as_ref()).count(proof.len()).bytes(proof);
            }
            Self::FecSetRoot { root, proof } => {
                out.u32(1).bytes(root).count(proof.len()).bytes(proof);
            }
            Self::Ping(ping) => ping.write(out.u32(2)),
        }
        out.0
    }

    /// Decodes a response whose nonce has been removed.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reject> {
        let mut input = Reader::new(bytes, "block id response");
        let response = match input.u32()? {
            0 => {
                let (fec_set_count, parent) = (input.u32()?, input.u64()?);
                Self::ParentFecSetCount {
                    fec_set_count,
                    parent,
                    parent_id: BlockId(input.hash()?),
                    proof: proof(&mut input)?,
                }
            }
            1 => Self::FecSetRoot { root: input.array()?, proof: proof(&mut input)? },
            2 => Self::Ping(Ping::read(&mut input)?),
            tag => return Err(Reject::Tag("block id response", tag)),
        };
        input.finish()?;
        Ok(response)
    }
}

fn proof(input: &mut Reader) -> Result<Vec<u8>, Reject> {
    input.byte_string().map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::repair::RepairResponse,
        tandem_types::{Hash, Keypair, Signer},
    };

    /// Block id repair responses are encoded like agave's: a four-byte tag, and an eight-byte length only for proofs.
    #[test]
    fn layout() {
        let parent_id = BlockId(Hash::new_from_array([7; 32]));
        let count = BlockIdResponse::ParentFecSetCount { fec_set_count: 3, parent: 5, parent_id, proof: vec![8; 40] };
        let bytes = count.encode();
        let expected =
            [&[0, 0, 0, 0, 3, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0][..], &[7; 32], &[40, 0, 0, 0, 0, 0, 0, 0], &[8; 40]];
        assert_eq!(bytes, expected.concat());
        let root = BlockIdResponse::FecSetRoot { root: [9; 20], proof: vec![8; 20] };
        assert_eq!(root.encode(), [&[1, 0, 0, 0][..], &[9; 20], &[20, 0, 0, 0, 0, 0, 0, 0], &[8; 20]].concat());
        for response in [count, root] {
            assert_eq!(BlockIdResponse::decode(&response.encode()), Ok(response));
        }
        let me = Keypair::new();
        let ping = Ping::signed(me.pubkey(), [3; 8], |bytes| me.sign_message(bytes));
        let bytes = BlockIdResponse::Ping(ping.clone()).encode();
        assert_eq!(
            RepairResponse::decode(&bytes),
            Ok(RepairResponse::Ping(ping)),
            "whoever asks answers all pings alike"
        );
    }
}
