//! Fetches an Alpenglow block by its id from a real node, and compares it with the copy in a stopped node's blockstore:
//! `cargo run -p tandem-node --example fetch_block -- SERVE_REPAIR_ADDRESS IDENTITY LEDGER_FOLDER SLOT`

use {
    std::{
        error::Error,
        net::{SocketAddr, UdpSocket},
        time::{Duration, Instant},
    },
    tandem_block_processor::block_tree,
    tandem_env::wall_clock,
    tandem_ledger::{Blockstore, Options},
    tandem_repair::{BlockFetcher, ClientEvent, Effect, Packet, RepairClient, RepairPeer, Signer},
    tandem_shred::Shred,
    tandem_types::{Keypair, MonoTime, Pubkey, Signature, Signer as _, Slot},
    tandem_wire::NodeMessage,
};

struct Key(Keypair);

impl Signer for Key {
    fn pubkey(&self) -> Pubkey {
        self.0.pubkey()
    }

    fn sign(&self, bytes: &NodeMessage<'_>) -> Signature {
        self.0.sign_message(bytes)
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [addr, pubkey, folder, slot] = arguments.as_slice() else {
        return Err("usage: fetch_block SERVE_REPAIR_ADDRESS IDENTITY LEDGER_FOLDER SLOT".into());
    };
    let (addr, slot): (SocketAddr, Slot) = (addr.parse()?, slot.parse()?);
    let (_ledger, reader) = Blockstore::open(folder.as_ref(), Options::default())?;
    let id = block_tree(&reader, slot).ok_or("that slot has no complete block of Alpenglow in the ledger")?.id();

    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_read_timeout(Some(Duration::from_millis(5)))?;
    let start = Instant::now();
    let now = || MonoTime(u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX));
    // The repair client also answers pings on behalf of the fetcher.
    let (key, mut client, mut fetcher) = (Key(Keypair::new()), RepairClient::new([7; 32]), BlockFetcher::new([8; 32]));
    fetcher.set_peers(vec![RepairPeer { pubkey: pubkey.parse()?, addr, stake: 1, lowest_slot: 0 }]);
    fetcher.want(now(), slot, id);
    while start.elapsed() < Duration::from_secs(20) {
        let mut out = Vec::new();
        fetcher.ask(now(), wall_clock(), &key, &mut out);
        let mut buffer = [0; 2_048];
        if let Ok((size, from)) = socket.recv_from(&mut buffer) {
            let packet = Packet { from, bytes: buffer[..size].to_vec() };
            if fetcher.is_answer(&packet) {
                fetcher.take_answer(packet, |_leader_is_unknown| true, &mut out);
            } else {
                fetcher.pinged(from);
                client.handle(now(), wall_clock(), ClientEvent::Packet(packet), &key, &mut out);
            }
        }
        for effect in out {
            match effect {
                Effect::Send { to, bytes } => _ = socket.send_to(&bytes, to)?,
                Effect::Request(request) => _ = socket.send_to(&request.sign(&key), request.to)?,
                Effect::Counted(reason) => println!("counted: {}", reason.label()),
                Effect::Shred { .. } => {}
                Effect::Block { shreds, .. } => {
                    let is_same = |shred: &Shred| {
                        reader.shred(slot, shred.index()).is_some_and(|ours| ours.merkle_root() == shred.merkle_root())
                    };
                    if !shreds.iter().all(is_same) {
                        return Err("it is another one than ours, under the same id".into());
                    }
                    println!(
                        "slot {slot}: all {} data shreds of {id} after {} ms",
                        shreds.len(),
                        start.elapsed().as_millis()
                    );
                    return Ok(());
                }
            }
        }
    }
    Err("not whole after 20 s".into())
}
