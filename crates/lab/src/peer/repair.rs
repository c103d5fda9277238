//! Fetches blocks that the scripted test validator has missed, with repair requests by block id.

use {
    super::{NodeKey, chain::Chain},
    std::{io, net::UdpSocket, time::Instant},
    tandem_env::wall_clock,
    tandem_repair::{BlockFetcher, Effect, Packet, RepairPeer, Signer},
    tandem_types::{MonoTime, PACKET_BYTES_MAX},
    tandem_wire::{
        ping::Pong,
        repair::{PING_RESPONSE_BYTES, RepairRequest, RepairResponse},
    },
};

pub(super) struct Repair {
    fetcher: BlockFetcher,
    socket: UdpSocket,
    key: NodeKey,
    started: Instant,
}

impl Repair {
    pub(super) fn new(socket: UdpSocket, key: NodeKey, peers: Vec<RepairPeer>) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let mut fetcher = BlockFetcher::new(key.pubkey().to_bytes());
        fetcher.set_peers(peers);
        Ok(Self { fetcher, socket, key, started: Instant::now() })
    }

    /// Sends repair requests for the block that `chain` lacks, and adds fully repaired blocks to `chain`.
    pub(super) fn step(&mut self, chain: &mut Chain) -> io::Result<()> {
        let Self { fetcher, socket, key, started } = self;
        let (now, mut effects, mut buffer) = (MonoTime::ZERO + started.elapsed(), Vec::new(), [0; PACKET_BYTES_MAX]);
        if let Some(block) = chain.missing.take() {
            fetcher.want(now, block.slot, block.id);
        }
        while let Ok((size, from)) = socket.recv_from(&mut buffer) {
            let packet = Packet { from, bytes: buffer[..size].to_vec() };
            if fetcher.is_answer(&packet) {
                fetcher.take_answer(
                    packet,
                    |shred| chain.leader(shred.slot()).is_some_and(|leader| shred.verify(&leader)),
                    &mut effects,
                );
            } else if size == PING_RESPONSE_BYTES
                && let Ok(RepairResponse::Ping(ping)) = RepairResponse::decode(&packet.bytes)
            {
                let pong = Pong::answering(&ping, key.pubkey(), |bytes| key.sign(bytes));
                socket.send_to(&RepairRequest::Pong(pong).encode(), from)?;
                fetcher.pinged(from);
            }
        }
        fetcher.ask(now, wall_clock(), key, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, bytes } => _ = socket.send_to(&bytes, to)?,
                Effect::Request(request) => _ = socket.send_to(&request.sign(key), request.to)?,
                Effect::Block { shreds, .. } => chain.insert_block(&shreds),
                Effect::Shred { .. } | Effect::Counted(_) => {}
            }
        }
        Ok(())
    }
}
