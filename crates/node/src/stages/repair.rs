//! The repair stage drives the repair client and server. It requests the shreds that the blockstore lacks, passes the
//! responses to the shred stage, and serves other nodes' requests from the blockstore.

mod candidates;
mod plan;
mod request_signer;
mod source;
#[cfg(test)]
mod tests;
mod versions;

use {
    super::{relay::Ownership, signer::NodeSigner},
    crate::{
        shared::Shared,
        stage::{Progress, Stage},
        topology::{RepairInput, RepairOut, ReplayInput, ShredInput, VotorInput},
    },
    candidates::Candidates,
    plan::PlanInputs,
    request_signer::{RequestSigner, send},
    source::{CompleteSlot, Source, inspect_slot},
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
        net::SocketAddr,
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_bank::Bank,
    tandem_env::{Doorbell, Rx, exit::Failure, wall_clock},
    tandem_net::{Packet, UdpPort},
    tandem_repair::{BlockFetcher, ClientEvent, Effect, Reason, RepairClient, RepairPeer, RepairServer, ServerEvent},
    tandem_shred::Shred,
    tandem_telemetry::Counter,
    tandem_types::{Epoch, MonoTime, Pubkey, Slot, UnixMillis},
    tandem_votor::Block,
    tandem_wire::{contact_info::SocketTag, repair::PING_RESPONSE_BYTES},
    versions::{Evidence, Versions},
};

#[doc(alias("RepairService", "ServeRepairService"))]
pub struct RepairStage {
    shared: Shared,
    out: RepairOut,
    answers: Rx<Packet>,
    requests: Rx<Packet>,
    inbox: Rx<RepairInput>,
    /// The socket that sends our repair requests and receives their responses.
    client_port: UdpPort,
    /// The serve-repair socket that is announced in gossip.
    server_port: UdpPort,
    client: RepairClient,
    signing: RequestSigner,
    /// The client that fetches an Alpenglow block by its id when a slot has several versions.
    fetcher: BlockFetcher,
    versions: Versions,
    candidates: Candidates,
    server: RepairServer,
    asked: Vec<Effect>,
    answered: Vec<Effect>,
    /// The slots that replay or Votor is waiting for.
    wanted: BTreeSet<Slot>,
    /// A cache of the metadata of complete slots, which no longer changes.
    complete: BTreeMap<Slot, CompleteSlot>,
    /// The time since which the cluster's tip has been ahead of the blockstore's shreds.
    behind_since: Option<MonoTime>,
    /// The highest slot in the blockstore, and the time when it became the highest.
    newest: (Slot, MonoTime),
    next_plan: MonoTime,
    next_peers: MonoTime,
    /// The number of gossip peers at the last update.
    peers: usize,
    /// The epoch whose stakes were last given to the repair server.
    epoch: Option<Epoch>,
    leader: Option<Pubkey>,
    ownership: Ownership,
}

pub struct RepairLinks {
    pub answers: Rx<Packet>,
    pub requests: Rx<Packet>,
    pub inbox: Rx<RepairInput>,
}

pub struct RepairPorts {
    pub client: UdpPort,
    pub server: UdpPort,
}

impl RepairStage {
    /// Creates the repair stage, and starts the threads that sign its requests. They wake it with `bell`.
    pub fn new(
        shared: Shared,
        out: RepairOut,
        links: RepairLinks,
        ports: RepairPorts,
        bell: &Doorbell,
        [client_seed, fetcher_seed, server_seed]: [[u8; 32]; 3],
    ) -> io::Result<Self> {
        Ok(Self {
            signing: RequestSigner::start(ports.client.clone(), bell)?,
            shared,
            out,
            answers: links.answers,
            requests: links.requests,
            inbox: links.inbox,
            client_port: ports.client,
            server_port: ports.server,
            client: RepairClient::new(client_seed),
            fetcher: BlockFetcher::new(fetcher_seed),
            versions: Versions::default(),
            candidates: Candidates::new(fetcher_seed.map(|byte| !byte)),
            server: RepairServer::new(server_seed),
            asked: Vec::new(),
            answered: Vec::new(),
            wanted: BTreeSet::new(),
            complete: BTreeMap::new(),
            behind_since: None,
            newest: (0, MonoTime::ZERO),
            next_plan: MonoTime::ZERO,
            next_peers: MonoTime::ZERO,
            peers: 0,
            epoch: None,
            leader: None,
            ownership: Ownership::default(),
        })
    }

    fn ask(&mut self, now: MonoTime, wall: UnixMillis, event: ClientEvent, signer: &NodeSigner) {
        self.client.handle(now, wall, event, signer, &mut self.asked);
    }

    fn serve(&mut self, now: MonoTime, wall: UnixMillis, event: ServerEvent, signer: &NodeSigner) {
        let mut source = Source(&self.shared.node_state.blockstore);
        self.server.handle(now, wall, event, &mut source, signer, &mut self.answered);
    }

    /// Updates the peers that the clients may ask, and the stakes by which the server ranks requests.
    fn update_peers(&mut self, now: MonoTime, wall: UnixMillis, bank: &Bank, signer: &NodeSigner) {
        let stakes = bank.epoch_stakes(bank.epoch());
        let stake = |node| stakes.as_ref().and_then(|stakes| stakes.staked_nodes().get(node).copied()).unwrap_or(0);
        let leader = self.leader;
        let peers = self.shared.node_state.peers.load();
        self.peers = peers.len();
        let peers = peers.values().filter_map(|peer| {
            let addr = peer.socket(SocketTag::ServeRepair)?;
            // Avoid the current leader, which serves only a tenth of its usual budget.
            let stake = if Some(peer.pubkey) == leader { 0 } else { stake(&peer.pubkey) };
            Some(RepairPeer { pubkey: peer.pubkey, addr, stake, lowest_slot: 0 })
        });
        let peers: Vec<RepairPeer> = peers.collect();
        self.fetcher.set_peers(peers.clone());
        self.candidates.fetcher.set_peers(peers.clone());
        self.ask(now, wall, ClientEvent::Peers(peers), signer);
        if self.epoch != Some(bank.epoch())
            && let Some(stakes) = &stakes
        {
            self.epoch = Some(bank.epoch());
            let stakes = stakes.staked_nodes().iter().map(|(node, stake)| (*node, *stake)).collect();
            self.serve(now, wall, ServerEvent::Stakes(Arc::new(stakes)), signer);
        }
        self.serve(now, wall, ServerEvent::Leading(leader == Some(signer.pubkey())), signer);
    }

    fn poll(&mut self, now: MonoTime, wall: UnixMillis, signer: &NodeSigner) {
        let node_state = &self.shared.node_state;
        let bank = node_state.chain.load().processed.clone();
        // Turbine still sends a new owner's shreds to the old one, which may be dead.
        self.ownership.update(now, node_state.gossip_identity.is_owner() && bank.is_alpenglow());
        let is_eager = self.ownership.is_new_owner(now);
        self.client.set_eager(is_eager);
        self.next_plan = now + if is_eager { EAGER_PLAN_EVERY } else { PLAN_EVERY };
        let tip = bank.slot().max(node_state.cluster_tip.load(Relaxed));
        let leader = bank.leader_at(tip.saturating_add(1)).map(|leader| leader.identity);
        // A node with few peers uses each new one at once, because it may have nobody else to ask.
        let few = self.peers < PEERS_FEW && node_state.peers.load().len() != self.peers;
        if now >= self.next_peers || few || leader != self.leader {
            self.next_peers = now + PEERS_EVERY;
            self.leader = leader;
            self.update_peers(now, wall, &bank, signer);
        }
        self.plan(now, wall, &bank, signer);
    }

    /// Works out which shreds and blocks are missing, and passes them to the repair clients.
    fn plan(&mut self, now: MonoTime, wall: UnixMillis, bank: &Bank, signer: &NodeSigner) {
        let node_state = &self.shared.node_state;
        let root = node_state.root.load(Relaxed).max(node_state.blockstore.settled());
        self.wanted = self.wanted.split_off(&root.saturating_add(1));
        self.complete = self.complete.split_off(&root);
        let mut known = BTreeMap::new();
        let mut holes = 0;
        for slot in node_state.blockstore.slots_from(root).take(SLOTS_MAX) {
            let Some(mut found) = inspect_slot(&node_state.blockstore, slot, wall, &mut self.complete) else {
                continue;
            };
            if !found.complete && holes < plan::HOLES_MAX {
                found.missing = node_state.blockstore.missing(slot, HOLES_A_SLOT);
                found.missing.retain(|index| !self.client.has_received(slot, *index));
                holes += found.missing.len();
            }
            known.insert(slot, found);
        }
        let tip = node_state.cluster_tip.load(Relaxed);
        let highest = plan::newest_upto(&known, tip).unwrap_or(root);
        self.behind_since = (tip > highest).then(|| self.behind_since.unwrap_or(now));
        let behind_for = self.behind_since.map_or(Duration::ZERO, |since| now.since(since));
        let newest = node_state.blockstore.highest_slot().unwrap_or_default();
        if newest != self.newest.0 {
            self.newest = (newest, now);
        }
        let quiet_for = if self.peers > 0 { now.since(self.newest.1) } else { Duration::ZERO };
        // Repair has no negative response, but a peer's ping proves that our request arrived.
        if !node_state.others_asked.load(Relaxed) && has_third_of_stake(bank, self.client.reached()) {
            node_state.others_asked.store(true, Relaxed);
        }
        let outlook = PlanInputs { root, tip, behind_for, quiet_for, wanted: &self.wanted };
        let outlook = if self.ownership.is_new_owner(now) { outlook.eager() } else { outlook };
        // Without its leader a shred cannot be verified, and would be asked for again and again.
        let gaps = plan::gaps(&outlook, &known, |slot| bank.leader_at(slot).is_some());
        tracing::trace!(root, tip = outlook.tip, wanted = self.wanted.len(), ?gaps, "repair plan");
        self.wanted.retain(|slot| !known.get(slot).is_some_and(|known| known.complete));
        node_state.counters.add(Counter::RepairPlansWithGaps, u64::from(!gaps.is_empty()));
        let is_enforced = bank.is_in_force_for_shreds(&agave_feature_set::enforce_correct_proof_size::ID, root + 1);
        self.fetcher.enforces_proof_length = is_enforced;
        self.candidates.fetcher.enforces_proof_length = is_enforced;
        self.fetcher.forget(root);
        for block in self.versions.poll(now, root, bank.slot(), &node_state.blockstore) {
            match self.candidates.take_shreds(block) {
                Some(shreds) => self.asked.push(Effect::Block { slot: block.slot, id: block.id, shreds }),
                None => self.fetcher.want(now, block.slot, block.id),
            }
        }
        let report = |block, parent| self.out.votor.offer(VotorInput::Received { block, parent });
        self.candidates.forget(root.max(self.versions.finalized()));
        self.candidates.poll(now, bank.slot(), &node_state.blockstore, &self.versions, report);
        if let Some(block) = self.versions.finalized_dead(root, &node_state.blockstore) {
            self.out.versions.offer(ReplayInput::FinalizedDead(block));
        }
        if let Some((block, reject)) = self.fetcher.unreadable().find(|(block, _)| self.versions.is_final(*block)) {
            self.out.versions.offer(ReplayInput::Unreadable(block, reject));
        }
        if let Some(block) = self.versions.disagreed(now, root, &node_state.blockstore) {
            self.out.versions.offer(ReplayInput::Disagreed(block));
        }
        self.ask(now, wall, ClientEvent::Missing(gaps), signer);
    }

    fn perform(&mut self, now: MonoTime, signer: &NodeSigner) -> Result<(), Failure> {
        let node_state = &self.shared.node_state;
        let (mut requests, mut unsigned) = (Vec::new(), Vec::new());
        for effect in self.asked.drain(..) {
            match effect {
                Effect::Send { to, bytes } => requests.push((to, bytes)),
                Effect::Request(request) => unsigned.push(request),
                Effect::Shred { bytes, .. } => match Shred::parse(bytes) {
                    Ok(shred) => {
                        node_state.counters.add(Counter::RepairShreds, 1);
                        self.out.shreds.send(ShredInput::Repaired(shred))?;
                    }
                    Err(_) => node_state.counters.add(Counter::RepairShredsMalformed, 1),
                },
                Effect::Block { slot, id, shreds } => {
                    tracing::info!(slot, block = %id, shreds = shreds.len(), "a block was fetched by its id");
                    let block = Block { slot, id };
                    if self.versions.received(now, block) {
                        self.out.versions.offer(ReplayInput::Version { block, shreds });
                    }
                }
                Effect::Counted(reason) => {
                    tracing::trace!(reason = reason.label(), "repair answer or request dropped");
                    node_state.counters.add(Counter::RepairDropped, 1);
                }
            }
        }
        let mut answers: Vec<(SocketAddr, Vec<u8>)> = Vec::new();
        for effect in self.answered.drain(..) {
            match effect {
                Effect::Send { to, bytes } => answers.push((to, bytes)),
                Effect::Counted(reason) => {
                    tracing::trace!(reason = reason.label(), "repair request refused");
                    node_state.counters.add(Counter::RepairRequestsRefused, 1);
                    node_state.counters.add(Counter::RepairRequestsLimited, u64::from(reason == Reason::TooMany));
                }
                Effect::Request(_) | Effect::Shred { .. } | Effect::Block { .. } => {
                    unreachable!("the server asks for nothing")
                }
            }
        }
        // Pongs go first, because a peer ignores our requests until it has one.
        let sent = send(&self.client_port, &requests) + self.signing.send(&unsigned, signer);
        node_state.counters.add(Counter::RepairRequestsSent, sent);
        node_state.counters.add(Counter::RepairAnswersSent, send(&self.server_port, &answers));
        Ok(())
    }
}

impl Stage for RepairStage {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure> {
        let wall = wall_clock();
        let signer = NodeSigner::of(&self.shared.node_state.gossip_identity);
        let mut taken = 0;
        while let Some(input) = self.inbox.pop() {
            let slot = match input {
                RepairInput::Wanted(slot) => slot,
                RepairInput::Candidate(block) => {
                    self.candidates.add(now, block);
                    block.slot
                }
                RepairInput::Certified { block, is_final } => {
                    self.versions.agree(now, block, if is_final { Evidence::Final } else { Evidence::Certified });
                    block.slot
                }
            };
            if self.wanted.len() < WANTED_MAX {
                self.wanted.insert(slot);
            }
        }
        let bank = self.shared.node_state.chain.load().processed.clone();
        let is_signed =
            |shred: &Shred| bank.leader_at(shred.slot()).is_some_and(|leader| shred.verify(&leader.identity));
        // Take all queued responses, so that the code below does not request them again.
        for _ in 0..self.answers.len() {
            let Some(Packet { from, bytes }) = self.answers.pop() else { break };
            let packet = tandem_repair::Packet { from, bytes };
            if self.fetcher.is_answer(&packet) {
                self.fetcher.take_answer(packet, is_signed, &mut self.asked);
            } else if self.candidates.fetcher.is_answer(&packet) {
                self.candidates.take_answer(packet, is_signed, &mut self.asked);
            } else {
                if packet.bytes.len() == PING_RESPONSE_BYTES {
                    self.fetcher.pinged(from);
                    self.candidates.fetcher.pinged(from);
                }
                self.ask(now, wall, ClientEvent::Packet(packet), &signer);
            }
            taken += 1;
        }
        let requests: Vec<_> = std::iter::from_fn(|| self.requests.pop())
            .take(PACKETS_A_STEP)
            .map(|Packet { from, bytes }| tandem_repair::Packet { from, bytes })
            .collect();
        if !requests.is_empty() {
            taken += requests.len();
            self.serve(now, wall, ServerEvent::Requests(requests), &signer);
        }
        if now >= self.next_plan {
            self.poll(now, wall, &signer);
        }
        if self.client.next_deadline().is_some_and(|deadline| deadline <= now) {
            let unwritten = self.out.shreds.waiting();
            self.ask(now, wall, ClientEvent::Timer { unwritten }, &signer);
        }
        self.fetcher.ask(now, wall, &signer, &mut self.asked);
        self.candidates.fetcher.ask(now, wall, &signer, &mut self.asked);
        self.perform(now, &signer)?;
        if taken > 0 {
            return Ok(Progress::Busy);
        }
        let asks = self.client.next_deadline().into_iter().chain(self.fetcher.next_deadline());
        Ok(Progress::Idle(asks.chain(self.candidates.fetcher.next_deadline()).chain([self.next_plan]).min()))
    }
}

fn has_third_of_stake<'a>(bank: &Bank, nodes: impl Iterator<Item = &'a Pubkey>) -> bool {
    let Some(stakes) = bank.epoch_stakes(bank.epoch()) else { return false };
    let stake: u128 = nodes.filter_map(|node| stakes.staked_nodes().get(node)).map(|stake| u128::from(*stake)).sum();
    stake > 0 && stake * 3 >= u128::from(stakes.total_stake())
}

const PACKETS_A_STEP: usize = 256;
const PLAN_EVERY: Duration = Duration::from_millis(50);
const EAGER_PLAN_EVERY: Duration = Duration::from_millis(20);
const PEERS_EVERY: Duration = Duration::from_secs(1);
const PEERS_FEW: usize = 8;
const WANTED_MAX: usize = 1_024;
const SLOTS_MAX: usize = 4_096;
const HOLES_A_SLOT: usize = 512;
