//! The scenarios in which a Byzantine test validator sends bad votes, all with valid signatures.

use {
    super::{
        Outcome,
        leader::{finalized_version, split},
        mixed::{AGAVE, MixedCluster, TANDEM, tip},
    },
    crate::peer::{Peer, network::FirstVote},
    serde_json::{Value, json},
    std::time::{Duration, Instant},
    tandem_bls::{CertificateType, Vote},
    tandem_env::exit::Failure,
    tandem_types::{Block, BlockId, Hash, NUM_CONSECUTIVE_LEADER_SLOTS as WINDOW, Slot},
};

/// Sends votes for slots just beyond the consensus pool's range, in unknown epochs, and near `u64::MAX`.
pub(super) fn future_votes(mixed: &mut MixedCluster, _round: usize) -> Result<Outcome, Failure> {
    wait_for_end_of_ban(mixed)?;
    let started = Instant::now();
    let counter = ("vote_too_far_in_future", r#"tandem_alpenglow_refused_total{reason="ahead"}"#);
    let refused = send_until_counted(mixed, counter, |tip| {
        let slots = [tip + 100, tip + 20_000, tip + 1_000_000, Slot::MAX];
        slots.into_iter().flat_map(|slot| [Vote::Notarize { slot, block: UNKNOWN }, Vote::Finalize { slot }]).collect()
    })?;
    mixed.converge(tip(&mixed.peer))?;
    // A Tandem node that believed the votes would report that it is behind.
    for client in &mixed.peer.clients()[TANDEM..] {
        client.rpc().call::<Value>("getHealth", json!([])).map_err(Failure::failed)?;
    }
    Ok(Outcome { took: started.elapsed(), evidence: format!("votes refused as too far ahead: {refused}") })
}

/// Makes the Byzantine validator send different votes to different nodes, first for honest leaders' blocks and then for
/// its own duplicate blocks. Finally it sends each node votes that conflict with each other.
pub(super) fn double_votes(mixed: &mut MixedCluster, round: usize) -> Result<Outcome, Failure> {
    wait_for_end_of_ban(mixed)?;
    let winner = [AGAVE, TANDEM][round % 2];
    let first = tip(&mixed.peer) + 1;
    for slot in first..first + WINDOW {
        let vote = mixed.until("a client votes", Duration::ZERO, |peer| {
            Ok(peer.network.votes(slot).into_iter().flatten().next())
        })?;
        let id = if let FirstVote::Notarize(id) = vote { id } else { UNKNOWN };
        for client in 0..3 {
            match client == winner {
                true => support(&mixed.peer, client, Block { slot, id }),
                false => mixed.peer.network.send_vote_to(client, Vote::Skip { slot }),
            }
        }
    }

    let split = split(mixed, [0, 2, 3][round % 3], winner, support)?;
    let Block { slot, id } = split.versions[winner].block;
    mixed.converge(slot | (WINDOW - 1))?;
    let took = split.sent_at.elapsed();
    // The honest votes for this version have 43 % of the stake, so its certificate contains the lab validator's.
    if !mixed.peer.network.certificates.contains(&CertificateType::Notarized { slot, block: id }) {
        return Err(Failure::failed(format!("slot {slot}: no client counted the lab validator's vote")));
    }
    let outcome = match finalized_version(mixed, &split)? {
        Some(client) => format!("{}'s was finalized", mixed.peer.clients()[client].name),
        None => "the slot was skipped".to_owned(),
    };

    let counter = ("invalid_vote_banning_validator", "tandem_conflicting_votes_received_total");
    let refused = send_until_counted(mixed, counter, |tip| {
        let slot = tip + WINDOW;
        vec![Vote::Notarize { slot, block: UNKNOWN }, Vote::Skip { slot }, Vote::Finalize { slot }]
    })?;
    mixed.banned_until = Instant::now() + BAN;
    mixed.converge(tip(&mixed.peer) + WINDOW)?;
    let evidence = format!(
        "slot {slot}: the double vote notarized one of two versions, {outcome}; votes refused as conflicting: {refused}"
    );
    Ok(Outcome { took, evidence })
}

fn support(peer: &Peer<3>, client: usize, Block { slot, id }: Block) {
    peer.network.send_vote_to(client, Vote::Notarize { slot, block: id });
    peer.network.send_vote_to(client, Vote::Finalize { slot });
}

/// Keeps sending `votes` until every node has counted them in the given metric. Returns each node's count as text.
fn send_until_counted(
    mixed: &mut MixedCluster,
    (agave_field, tandem_series): (&str, &str),
    votes: fn(Slot) -> Vec<Vote>,
) -> Result<String, Failure> {
    let read = |peer: &Peer<3>| -> Result<Vec<u64>, Failure> {
        let names = [agave_field, tandem_series, tandem_series];
        peer.clients().iter().zip(names).map(|(client, name)| client.counter(name)).collect()
    };
    let before = read(&mixed.peer)?;
    mixed.until(&format!("{agave_field} and {tandem_series} grow"), Duration::from_millis(500), |peer| {
        let grown: Vec<u64> = read(peer)?.iter().zip(&before).map(|(now, before)| now - before).collect();
        if grown.contains(&0) {
            votes(tip(peer)).into_iter().for_each(|vote| peer.network.send_vote(vote));
            return Ok(None);
        }
        let counts = peer.clients().iter().zip(grown).map(|(client, count)| format!("{} {count}", client.name));
        Ok(Some(Vec::from_iter(counts).join(", ")))
    })
}

fn wait_for_end_of_ban(mixed: &mut MixedCluster) -> Result<(), Failure> {
    let end = mixed.banned_until;
    mixed.until("agave's ban ends", Duration::ZERO, |_| Ok((Instant::now() >= end).then_some(())))
}

/// The id of a block that nobody has made.
const UNKNOWN: BlockId = BlockId(Hash::new_from_array([7; 32]));
/// The wait after agave bans a voter: 10 s (agave-bls-sigverify 4.4.0, BAN_TIMEOUT), plus time to reconnect.
const BAN: Duration = Duration::from_secs(12);
