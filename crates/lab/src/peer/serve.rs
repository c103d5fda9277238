//! Answers repair requests for the scripted test validator's blocks, even for deliberately malformed blocks.

use {
    super::{NodeKey, network::bind},
    std::{
        collections::BTreeMap,
        net::{SocketAddr, UdpSocket},
        time::Instant,
    },
    tandem_env::{exit::Failure, wall_clock},
    tandem_repair::{Effect, Packet, RepairServer, ServerEvent, ShredSource},
    tandem_shred::BlockTree,
    tandem_types::{Block, Hash, Keypair, MonoTime, PACKET_BYTES_MAX, Signer, Slot},
};

/// The repair server of the scripted test validator.
pub struct BlockServer {
    pub address: SocketAddr,
    blocks: Blocks,
    server: RepairServer,
    socket: UdpSocket,
    key: NodeKey,
    started: Instant,
}

/// The parent, data shreds and FEC set roots of a block, for answering repair requests.
pub struct ServedBlock {
    pub parent: Block,
    pub data_shreds: Vec<Vec<u8>>,
    pub set_roots: Vec<Hash>,
}

#[derive(Default)]
struct Blocks(BTreeMap<Slot, ServedBlock>);

impl BlockServer {
    /// Opens a port on loopback.
    pub fn open(identity: Keypair) -> Result<Self, Failure> {
        let (socket, server) = (bind()?, RepairServer::new(identity.pubkey().to_bytes()));
        let address = socket.set_nonblocking(true).and_then(|()| socket.local_addr()).map_err(Failure::failed)?;
        Ok(Self { address, blocks: Blocks::default(), server, socket, key: NodeKey(identity), started: Instant::now() })
    }

    /// Adds a block for which repair requests are answered from now on.
    pub fn insert(&mut self, slot: Slot, block: ServedBlock) {
        self.blocks.0.insert(slot, block);
    }

    /// Answers the requests that have arrived.
    pub fn answer(&mut self) -> Result<(), Failure> {
        let (mut packets, mut effects, mut buffer) = (Vec::new(), Vec::new(), [0; PACKET_BYTES_MAX]);
        while let Ok((size, from)) = self.socket.recv_from(&mut buffer) {
            packets.push(Packet { from, bytes: buffer[..size].to_vec() });
        }
        let (now, event) = (MonoTime::ZERO + self.started.elapsed(), ServerEvent::Requests(packets));
        self.server.handle(now, wall_clock(), event, &mut self.blocks, &self.key, &mut effects);
        for effect in effects {
            if let Effect::Send { to, bytes } = effect {
                self.socket.send_to(&bytes, to).map_err(Failure::failed)?;
            }
        }
        Ok(())
    }
}

impl ShredSource for Blocks {
    fn shred(&mut self, slot: Slot, index: u64) -> Option<Vec<u8>> {
        self.0.get(&slot)?.data_shreds.get(usize::try_from(index).ok()?).cloned()
    }

    fn highest(&mut self, slot: Slot) -> Option<Vec<u8>> {
        self.0.get(&slot)?.data_shreds.last().cloned()
    }

    fn parent(&mut self, slot: Slot) -> Option<Slot> {
        Some(self.0.get(&slot)?.parent.slot)
    }

    fn tree(&mut self, slot: Slot) -> Option<BlockTree> {
        self.0.get(&slot).map(|block| BlockTree::new(&block.set_roots, block.parent.slot, block.parent.id))
    }
}
