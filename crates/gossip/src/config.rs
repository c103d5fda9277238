//! Gossip's settings, and its protocol constants. Names in parentheses are agave's.

use std::{net::SocketAddr, time::Duration};

#[derive(Clone, Debug)]
pub struct Config {
    /// The gossip addresses to pull from while no peer is known. The first node of a cluster has none.
    pub entrypoints: Vec<SocketAddr>,
    /// Whether private and loopback addresses are accepted and sent to (`--allow-private-addr`).
    pub allow_private_addresses: bool,
    /// The most origins in the CRDS table. agave's `CRDS_UNIQUE_PUBKEY_CAPACITY` is 8,192.
    pub origins_max: usize,
    pub values_max: usize,
    /// The most CRDS values of one unstaked origin. agave has no such limit, and allows about 800.
    pub values_per_unstaked_origin_max: usize,
}

impl Config {
    /// Returns a configuration whose table limits are agave's or tighter.
    pub fn new(entrypoints: Vec<SocketAddr>, allow_private_addresses: bool) -> Self {
        Self {
            entrypoints,
            allow_private_addresses,
            origins_max: 8_192,
            values_max: 131_072,
            values_per_unstaked_origin_max: 64,
        }
    }
}

/// The clock tolerance of pushes and pulls, and the life of unstaked values (CRDS_GOSSIP_PULL_CRDS_TIMEOUT_MS).
pub(crate) const TIMEOUT_MS: u64 = 15_000;
/// A silent staked node's values are kept for two days, whatever the epoch length (CRDS_GOSSIP_PURGE_DURATION).
pub(crate) const STAKED_TIMEOUT_MS: u64 = 48 * 3_600 * 1_000;
/// The interval at which we re-sign our contact info and rotate the active set.
pub(crate) const REFRESH: Duration = Duration::from_millis(TIMEOUT_MS / 2);
/// The highest age of an accepted prune message (CRDS_GOSSIP_PRUNE_MSG_TIMEOUT_MS).
pub(crate) const PRUNE_TIMEOUT_MS: u64 = 500;
/// A peer that has been silent this long gets no pulls or pushes (crds_gossip.rs:ACTIVE_TIMEOUT).
pub(crate) const ACTIVE_MS: u64 = 60_000;
/// A node counts as silent when it has missed two renewals of its contact info.
pub(crate) const SILENT_AFTER_MS: u64 = 20_000;
/// The most silent staked nodes that are sent our contact info each second.
pub(crate) const SILENT_CALLS_PER_SECOND: usize = 8;
/// Hashes of replaced values stay in our pull filters this long, so that peers do not resend them.
pub(crate) const PURGED_MS: u64 = 5 * TIMEOUT_MS;

/// One pull round covers an eighth of the hash space (crds_gossip_pull.rs:SAMPLE_RATE). agave picks a random eighth
/// twice a second. We take them in turn, so one round a second covers everything in eight seconds.
pub(crate) const PULL_SHARE: u64 = 8;
pub(crate) const PULL_EVERY: Duration = Duration::from_secs(1);
/// The delays after the first pull rounds, which each cover the whole hash space. They repeat because values of unknown
/// origins are dropped and each peer pings before it responds, and are short because start-up waits for votes.
pub(crate) const FIRST_PULLS: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(200), Duration::from_millis(400)];
/// The delay from the first pong to the first pull. The other peers' pongs arrive at about the same time.
pub(crate) const FIRST_PULL_DELAY: Duration = Duration::from_millis(20);
/// The interval of single pull requests to an entrypoint while no peer is known. `SWEEP_EVERY` is for full pulls.
pub(crate) const POKE_EVERY: Duration = Duration::from_millis(500);
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(4);
/// The interval of pulls from an entrypoint that is not among our peers, once we have peers.
pub(crate) const ENTRYPOINT_EVERY: Duration = REFRESH;
pub(crate) const PURGE_EVERY: Duration = Duration::from_secs(1);
/// Received values wait this long before we push them on, so that a burst needs few packets.
pub(crate) const FORWARD_AFTER: Duration = Duration::from_millis(20);
/// The delay between our pong and pushing our contact info to the same peer. agave drops contact infos from unverified
/// addresses, and would otherwise learn ours only 7.5 s later.
pub(crate) const GREET_AFTER: Duration = Duration::from_millis(100);

/// The number of active-set peers that each value is pushed to (push_active_set.rs, crds_gossip_push.rs).
pub(crate) const FANOUT: usize = 9;
pub(crate) const ACTIVE_SET: usize = FANOUT + 3;
/// The most value-to-peer pushes in one round (crds_gossip_push.rs:MAX_NUM_PUSHES).
pub(crate) const PUSHES_MAX: usize = 1 << 12;

/// With this many staked nodes, some kinds of CRDS value are accepted only from staked origins (crds_filter.rs).
pub(crate) const STAKED_NODES_MIN: usize = 500;
pub(crate) const STAKE_MIN: u64 = 1_000_000_000;
