//! Surveys a cluster through gossip without downloading anything, for the checks before a validator is started.

use {
    crate::{
        FetchOptions, GossipSpy, Network, Server,
        download::probe,
        fetcher::PROBE_TIME_MAX,
        gossip_spy::COPY_EVERY,
        search::{LocalState, NextStep, Offer, Search},
        table::{Archive, Source, Table},
    },
    std::{
        net::SocketAddr,
        thread,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
    tokio::runtime::Runtime,
};

/// A summary of what the nodes of a cluster advertise in gossip.
#[derive(Clone, Debug)]
pub struct Survey {
    /// How many nodes were seen in gossip.
    pub nodes: usize,
    /// The public JSON-RPC addresses, those of known validators first.
    pub rpc_addresses: Vec<SocketAddr>,
    /// The size of the newest snapshot's archives, if a node that serves them has reported it.
    pub snapshot_bytes: Option<u64>,
}

/// Listens to gossip until a node offers a snapshot, all nodes have been seen without one, or `timeout` passes.
pub fn survey(
    network: &Network,
    rules: &FetchOptions,
    timeout: Duration,
    runtime: &Runtime,
) -> Result<Survey, Failure> {
    let (listening, mut search, began) =
        (GossipSpy::default(), Search::new(rules, LocalState::default(), 0), Instant::now());
    let (mut table, offers) = loop {
        let table = listening.table(network)?;
        match search.next(began.elapsed(), &table) {
            NextStep::Try { offers, .. } => break (table, offers),
            NextStep::Wait(_) if began.elapsed() < timeout => thread::sleep(COPY_EVERY),
            NextStep::Wait(_) | NextStep::Start { .. } | NextStep::GiveUp(_) => break (table, Vec::new()),
        }
    };
    table.peers.sort_by_key(|peer| !peer.is_among(&rules.known_validators));
    Ok(Survey {
        nodes: table.peers.len(),
        rpc_addresses: table.peers.iter().filter_map(|peer| address(peer.source?)).collect(),
        snapshot_bytes: offers.iter().take(OFFERS_ASKED_MAX).find_map(|offer| size_of_offer(offer, &table, runtime)),
    })
}

/// Returns the bytes of a server's full snapshot, plus those of its incremental snapshot if that still exists.
fn size_of_offer(offer: &Offer, table: &Table, runtime: &Runtime) -> Option<u64> {
    let server = Server::Node(address(offer.source)?);
    let size = |archive: Archive| runtime.block_on(probe(&server, archive.names().to_vec(), PROBE_TIME_MAX)).ok()?.1;
    let incremental = table.peers.iter().find(|peer| peer.source == Some(offer.source))?.incremental;
    let incremental = incremental.map(|snapshot| Archive { snapshot, base: Some(offer.archive.snapshot.0) });
    Some(size(offer.archive)?.saturating_add(incremental.and_then(size).unwrap_or(0)))
}

fn address(source: Source) -> Option<SocketAddr> {
    if let Source::Node(address) = source { Some(address) } else { None }
}

const OFFERS_ASKED_MAX: usize = 10;
