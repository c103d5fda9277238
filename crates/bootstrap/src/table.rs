//! Holds the snapshot hashes that peers announce, and the servers whose downloads have failed. It does no I/O.

use {
    std::{collections::BTreeMap, net::SocketAddr, time::Duration},
    tandem_snapshot::{ArchiveName, Compression, Kind},
    tandem_types::{Hash, Pubkey, Slot},
};

/// A server from which snapshots can be downloaded. The variants are in the order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    /// The other machine of the failover pair, as an index into its addresses.
    Pair(usize),
    /// A `--snapshot-url` server, as an index into that flag's values.
    Url(usize),
    Node(SocketAddr),
}

pub type Snapshot = (Slot, Hash);

/// The snapshot hashes that one node announces in gossip, or that one server reports over HTTP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The node's identity, or `None` for a server that is not in gossip.
    pub identity: Option<Pubkey>,
    /// The server to download from, or `None` for a node without a public JSON-RPC port.
    pub source: Option<Source>,
    pub full: Option<Snapshot>,
    /// The newest incremental snapshot on top of `full`.
    pub incremental: Option<Snapshot>,
}

#[derive(Clone, Debug, Default)]
pub struct Table {
    pub peers: Vec<Peer>,
    /// The progress of gossip discovery, or `None` if the node has no entrypoint.
    pub gossip: Option<GossipProgress>,
}

/// The progress of gossip discovery, from which bootstrap estimates whether it has seen all nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct GossipProgress {
    pub since_start: Duration,
    /// The time since the first node appeared in gossip, if one has.
    pub since_first_node: Option<Duration>,
    pub since_last_new_node: Duration,
}

/// A full or incremental snapshot archive, regardless of its compression format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Archive {
    pub snapshot: Snapshot,
    /// The base slot of an incremental snapshot, or `None` for a full snapshot.
    pub base: Option<Slot>,
}

/// The retry delays of servers whose downloads have failed. A delay doubles with each failure.
#[derive(Default)]
pub struct Backoff(BTreeMap<Source, (u32, Duration)>);

impl Peer {
    /// Returns the slot of the peer's newest snapshot, full or incremental.
    pub fn slot(&self) -> Option<Slot> {
        self.full.map(|full| self.incremental.unwrap_or(full).0)
    }

    /// Returns whether the peer's identity is in `validators`.
    pub fn is_among(&self, validators: &[Pubkey]) -> bool {
        self.identity.is_some_and(|identity| validators.contains(&identity))
    }
}

impl Table {
    /// Returns whether `time` has passed since the first node appeared in gossip, or gossip seems to have no nodes.
    pub fn has_listened_for(&self, time: Duration) -> bool {
        self.gossip.is_none_or(|heard| heard.since_first_node.map_or(heard.since_start >= SILENCE_MAX, |it| it >= time))
    }

    /// Returns whether gossip has run long enough to have seen all snapshot offers. A large cluster takes a minute.
    pub fn is_complete(&self) -> bool {
        let is_quiet = self.gossip.is_none_or(|heard| heard.since_last_new_node >= QUIET_FOR);
        self.has_listened_for(if is_quiet { ONE_ROUND } else { FILL_TIME_MAX })
    }
}

impl Archive {
    /// Returns the archive's possible file names, because gossip does not say how it is compressed.
    pub fn names(&self) -> [String; 2] {
        let (kind, (slot, hash)) = (self.base.map_or(Kind::Full, |base| Kind::Incremental { base }), self.snapshot);
        [Compression::Zstd, Compression::Lz4]
            .map(|compression| ArchiveName { kind, slot, hash, compression }.to_string())
    }
}

impl Backoff {
    /// Records that the server `source` failed at `now`, which delays the next attempt on it.
    pub fn add(&mut self, now: Duration, source: Source) {
        let (failures, until) = self.0.entry(source).or_default();
        *until = now + (FIRST_PAUSE * (1 << (*failures).min(5))).min(PAUSE_MAX);
        *failures += 1;
    }

    /// Resets the retry delay of a snapshot server after a download from it has made progress.
    pub fn clear_failures(&mut self, source: Source) {
        self.0.remove(&source);
    }

    /// Returns how many times in a row the server `source` has failed.
    pub fn failures(&self, source: Source) -> u32 {
        self.0.get(&source).map_or(0, |(failures, _)| *failures)
    }

    /// Returns whether a snapshot server has no retry delay from an earlier failure left at `now`.
    pub fn is_due(&self, now: Duration, source: Source) -> bool {
        self.0.get(&source).is_none_or(|(_, until)| now >= *until)
    }
}

/// The least time to listen to gossip before choosing a snapshot, so that the newest one is among the offers.
pub const LISTEN_MIN: Duration = Duration::from_secs(3);
pub const FILL_TIME_MAX: Duration = Duration::from_secs(60);
/// The time without download progress after which the snapshot search gives up.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(300);
/// The most snapshot servers that are probed at once.
pub const PROBES_MAX: usize = 32;
/// The time in which gossip's pull requests cover the whole CRDS table once.
const ONE_ROUND: Duration = Duration::from_secs(8);
const QUIET_FOR: Duration = Duration::from_secs(3);
/// The time without any gossip peer after which bootstrap assumes that it is the first node or the cluster is down.
const SILENCE_MAX: Duration = Duration::from_secs(16);
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(60);
