//! The scenarios in which a Byzantine test validator sends duplicate or partial blocks as the leader.

use {
    super::{
        Outcome,
        mixed::{AGAVE, EPOCH_SLOTS, MixedCluster, RPC_EVERY, SMALL, TANDEM, tip},
    },
    crate::{
        harness::Signal,
        peer::{Peer, blocks::BuiltBlock, chain::ReplayedBlock, network::FirstVote},
    },
    serde_json::json,
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tandem_gossip::Publication,
    tandem_shred::{DATA_SHREDS_PER_SET, Shred},
    tandem_types::{Block, Hash, NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Slot},
    tandem_wire::duplicate_shred::DuplicateProof,
};

/// One of a slot's duplicate blocks, with a child block if the leader window has room for one.
pub(super) struct Version {
    pub block: Block,
    bank_hash: Hash,
    shreds: Vec<Vec<u8>>,
}

impl Version {
    fn last_shred(&self) -> &[u8] {
        &self.shreds[self.shreds.len() - 1]
    }
}

/// Two duplicate blocks, one voted for by agave and one by Tandem. `versions` is indexed by `AGAVE` and `TANDEM`.
pub(super) struct Split {
    pub versions: [Version; 2],
    pub sent_at: Instant,
}

/// Sends agave and Tandem different blocks for one slot, twice: first agave's must be finalized, then Tandem's.
pub(super) fn duplicate_block(mixed: &mut MixedCluster, round: usize) -> Result<Outcome, Failure> {
    let (mut took, mut evidence) = (Duration::ZERO, Vec::new());
    for winner in [AGAVE, TANDEM] {
        let split = split(mixed, [1, 0, 3][round % 3], winner, |_, _, _| {})?;
        let Version { block: Block { slot, .. }, .. } = split.versions[winner];
        mixed.converge(slot | (WINDOW - 1))?;
        took = took.max(split.sent_at.elapsed());
        if finalized_version(mixed, &split)? != Some(winner) {
            return Err(Failure::failed(format!("slot {slot}: the version with 43 % of the stake was not finalized")));
        }
        let (name, proofs) = (mixed.peer.clients()[winner].name.clone(), check_proofs(mixed, &split)?);
        evidence.push(format!("slot {slot}: the clients voted for two versions, {name}'s was finalized, {proofs}"));
    }
    Ok(Outcome { took, evidence: evidence.join("; ") })
}

/// Sends only part of a block: it stops inside an FEC set, after the transactions, or one shred before the end.
pub(super) fn partial_block(mixed: &mut MixedCluster, round: usize) -> Result<Outcome, Failure> {
    let (position, sent) = [(1, 64), (0, 48), (3, 127)][round % 3];
    for _ in 0..TRIES_MAX {
        let Some((slot, parent)) = lead_until(mixed, position)? else { continue };
        let (version, sent_at) = (build(&mut mixed.peer, slot, &parent, false)?, Instant::now());
        send_until_voted(&mut mixed.peer, &[AGAVE, TANDEM, SMALL], slot, &version.shreds[..sent])?;
        // Nobody else has shreds of this slot or a later one before the slot is skipped.
        let mut retransmitted = [0; 3];
        mixed.until("the clients retransmit the shreds", RPC_EVERY, |peer| {
            for (client, newest) in peer.clients().iter().zip(&mut retransmitted).filter(|(_, newest)| **newest < slot)
            {
                *newest = client.call("getMaxRetransmitSlot", json!([]))?;
            }
            Ok(retransmitted.iter().all(|newest| *newest >= slot).then_some(()))
        })?;
        let votes = mixed.first_votes(slot)?;
        mixed.converge(slot)?;
        if votes.iter().flatten().any(|vote| *vote != FirstVote::Skip) || is_finalized(mixed, slot)? {
            return Err(Failure::failed(format!("slot {slot} is incomplete, but was not skipped: {votes:?}")));
        }
        if retransmitted == [slot; 3] {
            let all = version.shreds.len();
            let evidence =
                format!("slot {slot}: {sent} of {all} shreds were sent, all clients saw the slot, it was skipped");
            return Ok(Outcome { took: sent_at.elapsed(), evidence });
        }
        println!("  slot {slot}: trying again, the clients reported shreds of {retransmitted:?}");
    }
    Err(Failure::failed(format!("the partial block did not reach all clients in {TRIES_MAX} windows")))
}

/// Sends agave and Tandem different blocks for the slot at `position` in a leader window, retrying until each votes for
/// the one it got. The small third node gets the same block as node `winner`, which decides the outcome. `also_send` is
/// called with each node and its block.
pub(super) fn split(
    mixed: &mut MixedCluster,
    position: u64,
    winner: usize,
    also_send: impl Fn(&Peer<3>, usize, Block),
) -> Result<Split, Failure> {
    for _ in 0..TRIES_MAX {
        let Some((slot, parent)) = lead_until(mixed, position)? else { continue };
        let (peer, has_child) = (&mut mixed.peer, position + 1 < WINDOW);
        let versions = [build(peer, slot, &parent, has_child)?, build(peer, slot, &parent, has_child)?];
        let (assigned, sent_at) = ([AGAVE, TANDEM, winner].map(|index| &versions[index]), Instant::now());
        // A client retransmits what it gets. The Tandem nodes are paused for a moment, so that every client reads its
        // own version before the other one.
        let signal = |peer: &Peer<3>, signal| peer.clients()[TANDEM..].iter().for_each(|it| it.signal(signal));
        signal(peer, Signal::STOP);
        assigned.iter().enumerate().for_each(|(client, version)| also_send(peer, client, version.block));
        let sent = [SMALL, TANDEM].into_iter().try_for_each(|to| peer.network.send_shreds_to(to, &assigned[to].shreds));
        let waited = send_until_voted(peer, &[AGAVE], slot, &assigned[AGAVE].shreds);
        signal(peer, Signal::CONT);
        sent.and(waited)?;
        let votes = mixed.first_votes(slot)?;
        if votes == assigned.map(|version| Some(FirstVote::Notarize(version.block.id))) {
            // Turbine may not have shown each client the other version, which it needs to have a proof.
            mixed.peer.network.send_shreds(&versions.each_ref().map(|version| version.last_shred().to_vec()))?;
            return Ok(Split { versions, sent_at });
        }
        println!("  slot {slot}: trying again, the clients voted {votes:?}");
    }
    Err(Failure::failed(format!("the clients did not vote for two versions in {TRIES_MAX} windows")))
}

/// Returns the index of the duplicate block that agave has finalized, or `None` if it skipped the slot.
pub(super) fn finalized_version(mixed: &MixedCluster, split: &Split) -> Result<Option<usize>, Failure> {
    let slot = split.versions[AGAVE].block.slot;
    let frozen = mixed.peer.clients()[AGAVE].bank_hashes().get(&slot).copied();
    let index = split.versions.iter().position(|version| Some(version.bank_hash) == frozen);
    Ok(if is_finalized(mixed, slot)? { index } else { None })
}

fn is_finalized(mixed: &MixedCluster, slot: Slot) -> Result<bool, Failure> {
    let slots = mixed.peer.clients()[AGAVE].rpc().call::<Vec<Slot>>("getBlocks", json!([slot, slot]));
    Ok(slots.map_err(Failure::failed)? == [slot])
}

/// Checks that no honest node gossips a duplicate-block proof for an Alpenglow slot, and that Tandem accepts a proof
/// from the Byzantine test validator only in the epoch in which Alpenglow began.
fn check_proofs(mixed: &mut MixedCluster, split: &Split) -> Result<&'static str, Failure> {
    let accepted = |peer: &Peer<3>| peer.clients()[TANDEM].counter("tandem_duplicate_proofs_seen_total");
    let (slot, before, now) = (split.versions[AGAVE].block.slot, accepted(&mixed.peer)?, tip(&mixed.peer));
    let [shred1, shred2] = split.versions.each_ref().map(|version| version.last_shred().to_vec());
    mixed.peer.network.publish(Publication::DuplicateShred { slot, proof: DuplicateProof { shred1, shred2 } });
    let verdict = if now.abs_diff(EPOCH_SLOTS) < 4 * WINDOW {
        "no client gossiped a proof"
    } else if now < EPOCH_SLOTS {
        mixed.until("Tandem accepts the proof", RPC_EVERY, |peer| Ok((accepted(peer)? > before).then_some(())))?;
        "no client gossiped a proof, tandem accepted the lab's (first epoch)"
    } else {
        mixed.converge(now + 2)?;
        if accepted(&mixed.peer)? > before {
            return Err(Failure::failed(format!("slot {slot}: Tandem accepted a proof after the first epoch")));
        }
        "no client gossiped a proof, tandem dropped the lab's (later epoch)"
    };
    match mixed.peer.network.duplicate_proofs(slot) {
        [false, false, false] => Ok(verdict),
        proofs => Err(Failure::failed(format!("slot {slot}: clients gossiped a duplicate-block proof: {proofs:?}"))),
    }
}

/// Has the Byzantine validator produce valid blocks in its next leader window until `position`. Returns the slot there
/// and its parent, or `None` if a node did not vote for a block, as happens after a timeout on a busy machine.
fn lead_until(mixed: &mut MixedCluster, position: u64) -> Result<Option<(Slot, Arc<ReplayedBlock>)>, Failure> {
    let (first, mut parent) = mixed.next_window()?;
    for slot in first..first + position {
        let BuiltBlock { replayed, sets } = mixed.peer.builder(slot).plain(&parent)?;
        parent = Arc::new(replayed);
        mixed.peer.chain.blocks.insert(slot, parent.clone());
        send_until_voted(&mut mixed.peer, &[AGAVE, TANDEM, SMALL], slot, &sets.concat())?;
        let votes = mixed.first_votes(slot)?;
        if votes != [Some(FirstVote::Notarize(parent.block.id)); 3] {
            println!("  slot {slot}: trying again, the clients voted {votes:?} on a valid block");
            return Ok(None);
        }
    }
    Ok(Some((first + position, parent)))
}

/// Sends a block's FEC sets one at a time, repeatedly, until `clients` have voted or `SEND_FOR` has passed. Sent at
/// once, they would overflow a default socket buffer, and the test validator serves no repair for the lost shreds.
fn send_until_voted(peer: &mut Peer<3>, clients: &[usize], slot: Slot, shreds: &[Vec<u8>]) -> Result<(), Failure> {
    let mut sets = shreds.chunks(DATA_SHREDS_PER_SET).cycle();
    peer.wait(SEND_FOR, |peer| {
        let (set, votes) = (sets.next().unwrap_or_default(), peer.network.votes(slot));
        clients.iter().try_for_each(|client| peer.network.send_shreds_to(*client, set))?;
        Ok(clients.iter().all(|client| votes[*client].is_some()))
    })?;
    Ok(())
}

/// Builds one of the duplicate blocks for `slot`, and purges its banks so that the same slot can be built again.
fn build(peer: &mut Peer<3>, slot: Slot, parent: &ReplayedBlock, has_child: bool) -> Result<Version, Failure> {
    let first = peer.builder(slot).plain(parent)?;
    let child = has_child.then(|| peer.builder(slot + 1).plain(&first.replayed)).transpose()?;
    let mut shreds = Vec::new();
    for BuiltBlock { replayed, sets } in child.iter().chain([&first]) {
        let parsed: Result<Vec<_>, _> = sets.iter().flatten().map(|payload| Shred::parse_slice(payload)).collect();
        peer.chain.insert_block(&parsed.map_err(Failure::failed)?);
        replayed.bank.forks().purge(replayed.block.slot);
        // The child goes first, so that a client which has voted for the block has read the child too.
        shreds.extend(sets.concat());
    }
    Ok(Version { block: first.replayed.block, bank_hash: first.replayed.bank.hash(), shreds })
}

/// The most leader windows in which a bad block is tried. A busy node may skip the slot before the block arrives.
const TRIES_MAX: usize = 5;
/// How long a block's shreds are resent: well below the 800 ms that voters wait for a leader window's first block.
const SEND_FOR: Duration = Duration::from_millis(300);
