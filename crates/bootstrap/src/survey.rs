//! Looks at a cluster through gossip without downloading anything, for the checks that come before a start.

use {
    crate::{
        Fetch, LISTEN_MIN, LISTEN_STEP, NONE_AFTER, Network,
        archives::names,
        download::length,
        listen::Listener,
        offers::{Offer, ranked},
    },
    std::{
        net::SocketAddr,
        time::{Duration, Instant},
    },
    tandem_env::{exit::Failure, random_seed},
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

/// Listens to gossip until a snapshot is on offer or clearly none is, and for `patience` at most.
pub fn survey(network: &Network, rules: &Fetch, patience: Duration, runtime: &Runtime) -> Result<Survey, Failure> {
    let (mut listener, started) = (Listener::start(network)?, Instant::now());
    // Finding a few known validators among thousands of nodes takes longer than finding any node.
    let none_after = if rules.known_validators.is_empty() { NONE_AFTER } else { patience };
    let (mut seen, offers) = loop {
        listener.listen(LISTEN_STEP)?;
        let seen = listener.seen();
        let offers = ranked(&seen, &rules.known_validators, rules.only_known, &random_seed());
        let enough = if offers.is_empty() { none_after } else { LISTEN_MIN };
        if listener.heard_for() >= enough || started.elapsed() >= patience {
            break (seen, offers);
        }
    };
    seen.sort_by_key(|seen| !rules.known_validators.contains(&seen.node));
    Ok(Survey {
        nodes: seen.len(),
        rpc_addresses: seen.iter().filter_map(|seen| seen.rpc).collect(),
        snapshot_bytes: offers.iter().take(OFFERS_ASKED_MAX).find_map(|offer| size_of_offer(offer, runtime)),
    })
}

/// Returns the size of the full archive, plus that of the incremental one unless the node has replaced it already.
fn size_of_offer(offer: &Offer, runtime: &Runtime) -> Option<u64> {
    let size = |names: [String; 2]| names.iter().find_map(|name| runtime.block_on(length(&offer.from, name)));
    let mut sizes = names(offer).into_iter().map(size);
    Some(sizes.next()??.saturating_add(sizes.next().flatten().unwrap_or(0)))
}

const OFFERS_ASKED_MAX: usize = 3;
