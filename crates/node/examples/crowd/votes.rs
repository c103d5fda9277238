//! Slots of 200 ms: in the first half every voter notarizes, in any order, and in the second it finalizes. Nobody sends certificates, which would spare
//! us votes; then one comes behind as many votes as a slot has.

use {
    crate::{
        Cluster, Outcome, processor_time, shuffle,
        world::{leader, port},
    },
    rayon::prelude::*,
    solana_bls_signatures::{Keypair, Signature},
    std::{
        sync::{Arc, atomic::Ordering::Relaxed},
        thread::sleep,
        time::{Duration, Instant},
    },
    tandem_bls::{AggregateSignature, Certificate, Certified, Message, Vote, bitmap},
    tandem_net::{DatagramPeers, DatagramSender, PeerDatagram, TpuIdentity},
    tandem_node::{
        stage::{ExitLatch, StageThread},
        stages::votor::{VotorLinks, VotorPorts, VotorStage},
        topology::{ChainInput, VotorOut},
    },
    tandem_types::{BlockId, Hash, Pubkey, Signer, Slot},
};

pub fn measure(cluster: Cluster) -> Outcome {
    let Cluster { world, readers, voters, place, .. } = cluster;
    let others = voters.par_iter().enumerate().filter(|(at, _)| *at != place);
    let keys = others.filter_map(|(_, key)| Some((key.pubkey(), Keypair::derive_from_signer(key, b"alpenglow").ok()?)));
    let others = Others { keys: keys.collect(), version: world.genesis.shred_version };
    let slots: Vec<_> = (1..=SLOTS).map(|slot| others.say(slot)).collect();
    let ranks = world.root.ranks(1)?;
    let ranks: Vec<usize> = others.keys.iter().filter_map(|(node, _)| ranks.rank_of(node)).collect();
    let (flood, certificate) = (others.say(SLOTS + 1), others.certify(SLOTS + 2, &ranks));

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let sender =
        DatagramSender::spawn(runtime.handle(), port().socket()?, &TpuIdentity::new(&leader()), Arc::default())?;
    let (out, links) = (
        VotorOut::of(&world.writers),
        VotorLinks { packets: readers.ballot_packets, blocks: readers.ballots, voter: readers.voter },
    );
    let (ports, bell) = (VotorPorts { peers: DatagramPeers::default(), sender }, &world.bells.ballots);
    let stage = VotorStage::new(world.shared.clone(), out, links, ports, bell, &world.root)?;
    let exit = ExitLatch::default();
    let thread = StageThread::spawn("ballots", Box::new(stage), bell.clone(), world.shared.clock, exit.clone())?;
    let link = world.writers.ballot_packets.drops();
    let send = |datagram: &PeerDatagram| assert!(link.offer(datagram.clone()), "the stage keeps up");

    let (began, worked) = (Instant::now(), processor_time()?);
    for (step, some) in (1..).zip(slots.iter().flat_map(|slot| slot.chunks(slot.len().div_ceil(STEPS)))) {
        some.iter().for_each(send);
        sleep((began + SLOT / STEPS as u32 * step).saturating_duration_since(Instant::now()));
    }
    sleep(SLOT);
    let each = (processor_time()? - worked) / SLOTS as u32;
    let finals = std::iter::from_fn(|| readers.vote.pop()).filter(|told| matches!(told, ChainInput::Final(_))).count();
    assert_eq!(finals, SLOTS as usize, "the ballots have made every block final");
    println!("{} ballots of {} voters in a slot of {SLOT:?}: {each:.0?} of processor time", flood.len(), voters.len());

    flood.iter().for_each(send);
    let began = Instant::now();
    send(&certificate);
    while world.shared.views.cluster_tip.load(Relaxed) < SLOTS + 2 {
        assert!(began.elapsed() < 10 * SLOT, "the certificate is taken");
        sleep(Duration::from_micros(200));
    }
    println!("a certificate that comes behind all of them at once is known after {:.1?}", began.elapsed());
    exit.stop_stages();
    thread.join();
    Ok(())
}

struct Others {
    keys: Vec<(Pubkey, Keypair)>,
    version: u16,
}

impl Others {
    fn say(&self, slot: Slot) -> Vec<PeerDatagram> {
        let all_say = |vote| {
            let mut signed = self.sign(vote);
            shuffle(&mut signed, slot);
            signed.into_iter().map(move |(peer, signature)| self.sent(peer, &Message::Vote { vote, signature }))
        };
        [Vote::Notarize { slot, block: BLOCK }, Vote::Finalize { slot }].into_iter().flat_map(all_say).collect()
    }

    fn certify(&self, slot: Slot, ranks: &[usize]) -> PeerDatagram {
        let (proves, mut sum) = (Certified::FinalizedFast { slot, block: BLOCK }, AggregateSignature::default());
        let signed = self.sign(proves.votes().0);
        signed
            .iter()
            .filter_map(|(_, signature)| AggregateSignature::of_verified(*signature))
            .for_each(|one| sum.add(&one));
        let certificate = Certificate { proves, signature: sum.to_bytes(), signers: bitmap(ranks, &[]) };
        self.sent(signed[0].0, &Message::Certificate(certificate))
    }

    fn sign(&self, vote: Vote) -> Vec<(Pubkey, [u8; 192])> {
        let bytes = vote.signed_bytes(self.version);
        self.keys.par_iter().map(|(node, key)| (*node, Signature::from(key.sign(&bytes)).0)).collect()
    }

    fn sent(&self, peer: Pubkey, message: &Message) -> PeerDatagram {
        PeerDatagram { peer, bytes: message.write(self.version).into() }
    }
}

const BLOCK: BlockId = BlockId(Hash::new_from_array([7; 32]));
const SLOTS: Slot = 10;
const SLOT: Duration = Duration::from_millis(200);
/// In which a slot's votes come.
const STEPS: usize = 200;
