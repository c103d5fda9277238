//! Holds the snapshot hashes that peers announce, and the servers whose downloads have failed. It does no I/O.

use {
    std::{collections::BTreeMap, net::SocketAddr, time::Duration},
    tandem_snapshot::{ArchiveName, Compression, Kind},
    tandem_types::{Hash, Pubkey, Slot},
};

/// Identifies a server. The variants are in the order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Source {
    /// Holds an index into the addresses of the pair's other machine.
    Pair(usize),
    /// Holds an index into the values of `--snapshot-url`.
    Url(usize),
    Node(SocketAddr),
}

/// The slot and the hash of a snapshot.
pub type Snapshot = (Slot, Hash);

/// Holds the snapshot hashes that one node announces in gossip, or that one server reports over HTTP.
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

/// Says how complete the gossip table is likely to be.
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
    /// The slot of the full snapshot under an incremental one.
    pub base: Option<Slot>,
}

/// Keeps the servers that have failed out of use for a time, which doubles with each failure.
#[derive(Default)]
pub struct Backoff(BTreeMap<Source, (u32, Duration)>);

impl Peer {
    /// Returns the slot at which a start from its snapshots would begin.
    pub fn slot(&self) -> Option<Slot> {
        self.full.map(|full| self.incremental.unwrap_or(full).0)
    }

    /// Returns true if it is one of these validators.
    pub fn is_among(&self, validators: &[Pubkey]) -> bool {
        self.identity.is_some_and(|identity| validators.contains(&identity))
    }
}

impl Table {
    /// Returns true if gossip has been heard for `time`, or if nobody seems to be there.
    pub fn has_listened_for(&self, time: Duration) -> bool {
        self.gossip.is_none_or(|heard| heard.since_first_node.map_or(heard.since_start >= SILENCE_MAX, |it| it >= time))
    }

    /// Returns true if the absence of an offer means that there is none. A large cluster takes a minute to be heard.
    pub fn is_complete(&self) -> bool {
        let is_quiet = self.gossip.is_none_or(|heard| heard.since_last_new_node >= QUIET_FOR);
        self.has_listened_for(if is_quiet { ONE_ROUND } else { FILL_TIME_MAX })
    }
}

impl Archive {
    /// Returns the names that the file may have, because gossip does not say how it is compressed.
    pub fn names(&self) -> [String; 2] {
        let (kind, (slot, hash)) = (self.base.map_or(Kind::Full, |base| Kind::Incremental { base }), self.snapshot);
        [Compression::Zstd, Compression::Lz4]
            .map(|compression| ArchiveName { kind, slot, hash, compression }.to_string())
    }
}

impl Backoff {
    /// Records a failure at the time `now`.
    pub fn add(&mut self, now: Duration, source: Source) {
        let (failures, until) = self.0.entry(source).or_default();
        *until = now + (FIRST_PAUSE * (1 << (*failures).min(5))).min(PAUSE_MAX);
        *failures += 1;
    }

    /// Forgets the failures of a server that has delivered something.
    pub fn clear_failures(&mut self, source: Source) {
        self.0.remove(&source);
    }

    /// Returns the number of failures in a row.
    pub fn failures(&self, source: Source) -> u32 {
        self.0.get(&source).map_or(0, |(failures, _)| *failures)
    }

    /// Returns true if the server may be asked at the time `now`.
    pub fn is_due(&self, now: Duration, source: Source) -> bool {
        self.0.get(&source).is_none_or(|(_, until)| now >= *until)
    }
}

/// This is the time for more than one node to be heard, so that the newest snapshot is among the offers.
pub const LISTEN_MIN: Duration = Duration::from_secs(3);
pub const FILL_TIME_MAX: Duration = Duration::from_secs(60);
/// A start gives up after this time without a new byte.
pub const SEARCH_TIMEOUT: Duration = Duration::from_secs(300);
/// This many servers are probed at once.
pub const PROBES_MAX: usize = 32;
/// Gossip asks for every part of the table within this time.
const ONE_ROUND: Duration = Duration::from_secs(8);
const QUIET_FOR: Duration = Duration::from_secs(3);
/// If nobody is heard for this long, this is the first node or the cluster is down.
const SILENCE_MAX: Duration = Duration::from_secs(16);
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(60);
