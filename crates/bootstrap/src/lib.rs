//! What a node lacks to begin, fetched from the nodes of its cluster: the genesis, and a snapshot of now. Entrypoints are asked over gossip who
//! offers what; the files come over HTTP, from the nodes' JSON-RPC ports. Nothing that comes is believed: the genesis has the hash that the
//! operator expects, and a snapshot is checked when it is loaded.
//! Owns: whom to ask, downloads.   Never knows: what a snapshot says, the running node.
//! In: what is here (`Here`), the operator's rules (`Fetch`), the network.   Out: files in their folders.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod archives;
mod download;
mod increment;
mod listen;
mod offers;
mod pair;
mod part;
mod survey;

pub use {
    download::Server,
    survey::{Survey, survey},
};

use {
    download::{Download, get},
    listen::Listener,
    offers::{Offer, Seen, ranked, with_pair},
    pair::first_offer,
    part::Part,
    std::{
        fs, io,
        net::{IpAddr, SocketAddr},
        ops::RangeInclusive,
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_env::{
        exit::{Failure, Status},
        random_seed, sync_folder,
    },
    tandem_genesis::{ARCHIVE_FILE, GENESIS_FILE, Genesis},
    tandem_ledger::LedgerReader,
    tandem_snapshot::{ArchiveName, find_newest},
    tandem_types::{Hash, Pubkey, Slot},
    tokio::runtime::Runtime,
};

/// What a node fetches from its cluster before it begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// When there is none here.
    pub genesis: bool,
    /// When there is none here, or it is too old.
    pub snapshots: bool,
    /// Only snapshots that one of these has too are fetched. Empty: anybody's.
    pub known_validators: Vec<Pubkey>,
    /// And only from them.
    pub only_known: bool,
    /// Slots that what is here may be behind the cluster's newest snapshot.
    pub local_age_max: u64,
    /// Bytes a second; slower peers are left, as long as there are others, and so often at most.
    pub speed_min: u64,
    pub aborts_max: u32,
}

/// How to hear of the cluster.
#[derive(Clone, Debug)]
pub struct Network {
    pub bind: IpAddr,
    /// Announced in gossip. `None`: an entrypoint says how it sees us.
    pub announce: Option<IpAddr>,
    /// One of them is used, and free again afterwards.
    pub ports: RangeInclusive<u16>,
    pub entrypoints: Vec<SocketAddr>,
    /// Where the other machine of the pair answers this one. It is asked first.
    pub pair: Vec<Server>,
    pub allow_private_addresses: bool,
    /// `None`: as an entrypoint says.
    pub shred_version: Option<u16>,
}

/// Where files belong, and what is there already.
pub struct Here<'a> {
    /// The folder of the ledger, and of the genesis.
    pub folder: &'a Path,
    pub ledger: &'a LedgerReader,
    /// The folder of the archives; `None`: the node starts from its genesis.
    pub snapshots: Option<&'a Path>,
    /// The last run's root, and its age.
    pub kept: Option<(Slot, Duration)>,
    /// What the operator expects of the genesis.
    pub genesis_hash: Option<Hash>,
    pub wanted: Wanted,
    pub observer: &'a dyn Observer,
}

/// Says which archives a node can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// An incremental archive alone will do, if its base is not later than the node's root.
    Anything,
    /// The node has just loaded a snapshot, and wants an incremental archive on top of it or nothing.
    Increment,
    /// The node cannot apply an incremental archive to its accounts.
    Full,
}

/// Follows the downloads. Its methods are called on the thread that called `fetch`.
pub trait Observer {
    /// Reports that a partial file has `bytes` of `total`. The paths are its own, and the one that it gets when whole.
    fn downloading(&self, paths: (&Path, &Path), bytes: u64, total: Option<u64>);
    /// Reports that the download of a full archive has succeeded or failed. The incremental archive is chosen only
    /// after this returns.
    fn full_archive_ended(&self);
}

/// Without entrypoints, and where nothing is lacking, nothing is done. Returns the archives that came in several pieces: if such a one cannot be
/// loaded, it may be two halves of different ones, and is worth fetching anew.
pub fn fetch(here: &Here<'_>, rules: &Fetch, network: &Network, runtime: &Runtime) -> Result<Vec<PathBuf>, Failure> {
    let Here { ledger, kept, .. } = *here;
    let lacks_genesis =
        rules.genesis && ![GENESIS_FILE, ARCHIVE_FILE].iter().any(|file| here.folder.join(file).exists());
    let local = newest_archive(here.snapshots)?;
    // Without an archive a ledger leads somewhere only if its first block is still there.
    let has_first = ledger.lowest_slot().and_then(|slot| ledger.slot_meta(slot)?.parent) == Some(0);
    let folder = here.snapshots.filter(|_| rules.snapshots);
    let folder = folder.filter(|_| local.is_some() || !has_first);
    // A restart does not wait to hear what others offer: what it has is of a moment ago.
    let age_max = SLOT * u32::try_from(rules.local_age_max).unwrap_or(u32::MAX);
    let folder = folder.filter(|_| here.wanted == Wanted::Increment || kept.is_none_or(|(_, age)| age > age_max));
    let nobody = network.entrypoints.is_empty() && network.pair.is_empty();
    if nobody || (!lacks_genesis && folder.is_none()) {
        return Ok(Vec::new());
    }
    let fetcher = Fetcher { here, runtime, rules };
    let lacks_genesis = lacks_genesis && !fetcher.genesis_of_pair(&network.pair);
    let mut listener = match network.entrypoints.is_empty() {
        true => None,
        false => Some(Listener::start(network)?),
    };
    if let Some(listener) = listener.as_mut().filter(|_| lacks_genesis) {
        let seen =
            fetcher.wait(listener, "the genesis", PATIENCE, |seen, _| seen.iter().any(|seen| fetcher.may_ask(seen)))?;
        fetcher.genesis(&seen)?;
    }
    let Some(folder) = folder else { return Ok(Vec::new()) };
    let root = kept.map(|(slot, _)| slot);
    let newest_here = local.max(ledger.highest_slot().filter(|_| has_first)).max(root);
    let offers = fetcher.offers(&network.pair, listener, newest_here.is_some())?;
    // Gossip was not read during the download, so a new listener collects what the nodes offer now.
    let ask_again = || {
        let listener = (!network.entrypoints.is_empty()).then(|| Listener::start(network)).transpose();
        let offers = listener.and_then(|listener| fetcher.offers(&network.pair, listener, newest_here.is_some()));
        offers.inspect_err(|failure| tracing::warn!("{}", failure.what)).unwrap_or_default()
    };
    match (offers.iter().map(Offer::slot).max(), newest_here) {
        (None, _) => {
            tracing::info!("nobody offers a snapshot: going on from what is here");
            Ok(Vec::new())
        }
        (Some(newest), Some(here)) if is_near(here, newest, rules.local_age_max) => Ok(Vec::new()),
        (Some(_), _) => {
            let on_top = root.filter(|_| here.wanted != Wanted::Full);
            match on_top.and_then(|root| fetcher.increment_on(root, folder, &offers)) {
                Some(in_pieces) => Ok(in_pieces),
                None if here.wanted == Wanted::Increment => Ok(Vec::new()),
                None => fetcher.snapshot(folder, offers, local.is_some(), ask_again),
            }
        }
    }
}

/// Whether the state here is as good as what others offer. An archive that is far ahead of them all is a name without a state.
fn is_near(here: Slot, newest: Slot, local_age_max: u64) -> bool {
    newest <= here.saturating_add(local_age_max) && here <= newest.saturating_add(AHEAD_MAX)
}

/// The slot that the archives here lead to.
fn newest_archive(folder: Option<&Path>) -> Result<Option<Slot>, Failure> {
    let Some(folder) = folder.filter(|folder| folder.exists()) else { return Ok(None) };
    let newest = find_newest(folder).map_err(|error| Failure::caused(Status::Failed, &error))?;
    Ok(newest.and_then(|(full, incremental)| ArchiveName::of(&incremental.unwrap_or(full)).ok()).map(|name| name.slot))
}

struct Fetcher<'a> {
    here: &'a Here<'a>,
    runtime: &'a Runtime,
    rules: &'a Fetch,
}

impl Fetcher<'_> {
    fn may_ask(&self, seen: &Seen) -> bool {
        seen.rpc.is_some() && (!self.rules.only_known || self.rules.known_validators.contains(&seen.node))
    }

    /// Returns the snapshots that the other machine of the pair and the nodes in gossip offer, the best first.
    /// `has_state` is true if this node could also start from what it has.
    fn offers(&self, pair: &[Server], listener: Option<Listener>, has_state: bool) -> Result<Vec<Offer>, Failure> {
        let rules = self.rules;
        let pairs = self.offer_of_pair(pair);
        // A first start waits for a snapshot of the known validators. A restart does not depend on anybody.
        let insists = !rules.known_validators.is_empty() && !has_state && pairs.is_none();
        let offers = |seen: &[Seen]| ranked(seen, &rules.known_validators, rules.only_known, &random_seed());
        let patience = if insists { PATIENCE } else { 2 * NONE_AFTER };
        let seen = listener.map(|mut listener| {
            self.wait(&mut listener, "a snapshot", patience, |seen, heard_for| {
                let has_any = pairs.is_some() || !offers(seen).is_empty();
                (heard_for >= LISTEN_MIN && has_any) || (!insists && heard_for >= NONE_AFTER)
            })
        });
        // If nobody is heard, this is the first node, or the cluster has not started yet.
        let seen = match seen {
            Some(Ok(seen)) => seen,
            Some(Err(failure)) if insists => return Err(failure),
            Some(Err(_)) | None => Vec::new(),
        };
        let mut offers = with_pair(pairs, offers(&seen), rules.local_age_max);
        if offers.is_empty() && !has_state && rules.known_validators.is_empty() {
            // Gossip may be late, and a node cannot catch up with an old cluster from its genesis.
            offers.extend(first_offer(self.runtime, seen.iter().filter_map(|seen| seen.rpc)));
        }
        Ok(offers)
    }

    /// Listens until `enough`, which is told for how long somebody has been heard.
    fn wait(
        &self,
        listener: &mut Listener,
        what: &str,
        patience: Duration,
        enough: impl Fn(&[Seen], Duration) -> bool,
    ) -> Result<Vec<Seen>, Failure> {
        let started = Instant::now();
        let mut said = started;
        loop {
            listener.listen(LISTEN_STEP)?;
            let seen = listener.seen();
            if enough(&seen, listener.heard_for()) {
                return Ok(seen);
            }
            if started.elapsed() >= patience {
                return Err(Failure::new(
                    Status::TimedOut,
                    format!("nobody offered {what} within {} s; {} nodes were heard of", patience.as_secs(), seen.len()),
                )
                .remedy("check --entrypoint and --known-validator, or put the files there yourself and add --no-snapshot-fetch"));
            }
            if said.elapsed() >= SAY_EVERY {
                said = Instant::now();
                tracing::info!(nodes = seen.len(), "looking in gossip for who offers {what}");
            }
        }
    }

    fn genesis(&self, seen: &[Seen]) -> Result<(), Failure> {
        let nodes = seen.iter().filter(|seen| self.may_ask(seen)).filter_map(|seen| seen.rpc);
        let mut reasons = Vec::new();
        for peer in nodes.map(Server::node).take(TRIES_MAX) {
            match self.genesis_from(&peer) {
                Ok(()) => return Ok(()),
                Err(reason) => reasons.push(format!("{peer}: {reason}")),
            }
        }
        Err(Failure::failed(format!("no node gave a usable genesis ({})", reasons.join("; ")))
            .remedy("copy the cluster's genesis.bin into the ledger folder"))
    }

    fn genesis_from(&self, peer: &Server) -> Result<(), String> {
        let check = |file: &Path| {
            let genesis = Genesis::load(file).map_err(|error| error.to_string())?;
            match self.here.genesis_hash.filter(|expected| *expected != genesis.hash) {
                Some(expected) => Err(format!("its hash is {}, not the expected {expected}", genesis.hash)),
                None => Ok(()),
            }
        };
        // Its name does not say which genesis it is: what another has begun with may be another's.
        let observer = self.here.observer;
        let (speed_min, bytes_max) = (GENESIS_SPEED_MIN, tandem_genesis::GENESIS_BYTES_MAX);
        let download = Download { from: peer, name: ARCHIVE_FILE, speed_min, bytes_max, may_go_on: false, observer };
        let target = self.here.folder.join(ARCHIVE_FILE);
        let fetched = self.runtime.block_on(get(&download, &target)).map_err(|error| error.to_string());
        let placed = fetched.and_then(|whole| {
            check(&whole.path)?;
            place(&whole.path, &target).map_err(|error| error.to_string())
        });
        placed.inspect_err(|_| Part::forget(&target))?;
        tracing::info!(from = %peer, "fetched the genesis");
        Ok(())
    }
}

/// A whole file under its own name, durable.
fn place(whole: &Path, target: &Path) -> io::Result<()> {
    fs::rename(whole, target)?;
    sync_folder(target.parent().unwrap_or(Path::new("."))).map_err(io::Error::other)
}

const LISTEN_STEP: Duration = Duration::from_millis(250);
/// Time for more than one node to be heard of, so that the newest snapshot is among them.
const LISTEN_MIN: Duration = Duration::from_secs(3);
/// Who is heard for so long and offers nothing has nothing: gossip has gone over all records by then.
const NONE_AFTER: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_secs(300);
const SAY_EVERY: Duration = Duration::from_secs(10);
const TRIES_MAX: usize = 10;
/// A server that sends the genesis at fewer bytes a second would hold up the start without an end.
const GENESIS_SPEED_MIN: u64 = 1_000;
/// In slots. Others have made a full snapshot within the last 100,000.
const AHEAD_MAX: u64 = 200_000;
/// Only to say how old something is in slots.
const SLOT: Duration = Duration::from_millis(400);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_fetched_where_the_one_here_is_old_or_only_a_name() {
        assert!(is_near(1_000, 1_050, 100) && is_near(9_000, 1_000, 100), "others may be behind");
        assert!(!is_near(1_000, 1_101, 100) && !is_near(999_999, 1_000, 100));
    }
}
