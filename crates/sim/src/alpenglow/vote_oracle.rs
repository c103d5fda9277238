//! Checks that each Alpenglow vote we send was first written to the vote store, and conflicts with no earlier vote.

use {
    super::OWN_RANK,
    crate::{
        chain,
        oracle::{Oracle, Violation},
        time::Time,
        votor::{are_compatible, signers, votes_in},
    },
    std::collections::{BTreeMap, HashSet},
    tandem_bls::{CertificateType, Vote},
    tandem_fence::{
        keys::Keys,
        kv::{KeyValue, Revision},
        records::Record as _,
        votes::{HistoryHead, WindowVotes, window_of},
    },
    tandem_identity::SignedVotes,
    tandem_tower_storage::MemoryKv,
    tandem_types::{InstanceId, Slot, Term},
};

pub struct VoteOracle {
    keys: Keys,
    /// The last checked version of the vote history's summary record in etcd, with its etcd revision.
    head: Option<(HistoryHead, Revision)>,
    /// The process and ownership term that wrote each etcd revision. Revisions repeat after a backup is restored.
    writes: BTreeMap<Revision, Vec<(InstanceId, Term)>>,
    /// Every vote that was ever in the vote store, and whether restoring an etcd backup has erased it.
    recorded: BTreeMap<Slot, Vec<(Vote, bool)>>,
    released: BTreeMap<Slot, Vec<Vote>>,
    /// The votes that have reached the cluster.
    arrived: HashSet<Vote>,
    /// The votes of a rogue validator that uses our keys. They are not checked.
    elsewhere: BTreeMap<Slot, Vec<Vote>>,
    /// By slot, when each of our processes first received a vote that another process had cast with our keys.
    heard: BTreeMap<Slot, Vec<(InstanceId, Vote, Time)>>,
    /// Whether conflicts even with votes lost from the vote store are violations, as the machines know of the loss.
    is_strict: bool,
}

/// The term and process in the vote store's owner record, and whether that process has released the identity.
type Owner = Option<(Term, InstanceId, bool)>;

impl VoteOracle {
    /// Returns a checker without any votes. `keys` may be the etcd keys of any identity of the vote account.
    pub fn new(keys: Keys) -> Self {
        Self {
            keys: keys.for_account(&chain::vote_account()),
            head: None,
            writes: BTreeMap::new(),
            recorded: BTreeMap::new(),
            released: BTreeMap::new(),
            arrived: HashSet::new(),
            elsewhere: BTreeMap::new(),
            heard: BTreeMap::new(),
            is_strict: false,
        }
    }

    /// Notes the loss of all machines and etcd. Later votes are checked only against those that reached the cluster.
    pub fn all_lost(&mut self) {
        self.is_strict = true;
        self.released.values_mut().for_each(|cast| cast.retain(|vote| self.arrived.contains(vote)));
        self.released.retain(|_, cast| !cast.is_empty());
    }

    /// Makes every later conflicting vote a violation, even if the vote store has lost the earlier vote.
    pub fn excuse_nothing(&mut self) {
        self.is_strict = true;
    }

    /// Notes that our vote has reached the cluster inside a certificate, if `bitmap` has our rank.
    pub fn arrived_in(&mut self, proves: CertificateType, bitmap: &[u8]) {
        let (first, fallback) = votes_in(proves);
        for (_, is_fallback) in signers(bitmap).into_iter().filter(|(rank, _)| *rank == OWN_RANK) {
            self.arrived.insert(fallback.filter(|_| is_fallback).unwrap_or(first));
        }
    }

    /// Notes that one of our votes has reached the cluster.
    pub fn arrived(&mut self, vote: Vote) {
        self.arrived.insert(vote);
    }

    /// Returns the highest slot in which any process has voted with our keys.
    pub fn last_voted(&self) -> Option<Slot> {
        let last = |cast: &BTreeMap<Slot, Vec<Vote>>| cast.last_key_value().map(|(slot, _)| *slot);
        last(&self.released).max(last(&self.elsewhere))
    }

    /// Returns the number of slots with our notarize vote. Skip votes do not count, as an isolated node casts them too.
    pub fn notarized(&self) -> usize {
        let is_notarize = |vote: &Vote| matches!(vote, Vote::Notarize { .. });
        self.released.values().filter(|cast| cast.iter().any(is_notarize)).count()
    }

    /// Returns the slot up to which the stored vote history allows no new votes.
    pub fn closed(&self) -> Option<Slot> {
        self.head.map(|(head, _)| head.closed)
    }

    /// Returns the last slot for which the stored vote history has a vote, or forbids new ones.
    pub fn bound_until(&self) -> Option<Slot> {
        self.head.map(|(head, _)| head.newest.unwrap_or(0).max(head.closed))
    }

    /// Notes a vote of a rogue validator with our keys, which may then appear in certificates that the pair forwards.
    pub fn note_twin_vote(&mut self, vote: Vote) {
        self.elsewhere.entry(vote.slot()).or_default().push(vote);
    }

    /// Checks a vote of agave against all sent votes, and adds it to them. Returns whether it is a new one.
    pub fn agave_voted(&mut self, vote: Vote) -> Result<bool, Violation> {
        let cast = self.released.entry(vote.slot()).or_default();
        if cast.contains(&vote) {
            return Ok(false);
        } else if let Some(other) = cast.iter().find(|other| !are_compatible(**other, vote)) {
            return Err(found("I1", format!("agave: {vote:?} after {other:?}")));
        }
        cast.push(vote);
        Ok(true)
    }

    /// Returns the votes that either client has sent for slots above `floor`.
    pub fn sent_above(&self, floor: Slot) -> impl Iterator<Item = &Vote> {
        self.released.range(floor + 1..).flat_map(|(_, votes)| votes)
    }

    /// Returns the last voted slot if the etcd `entry` is the summary record of the Alpenglow vote history.
    pub fn newest_in(&self, entry: &KeyValue) -> Option<Slot> {
        if entry.key == self.keys.votes() { HistoryHead::decode(&entry.value).ok()?.newest } else { None }
    }

    /// Checks a write to the vote store, and notes the votes that it has recorded.
    pub fn stored(&mut self, memory: &MemoryKv, writer: Option<InstanceId>, owner: Owner) -> Result<(), Violation> {
        let Some((bytes, revision)) = memory.entries.get(&self.keys.votes()) else { return Ok(()) };
        if self.head.is_some_and(|(_, seen)| seen == *revision) {
            return Ok(());
        }
        let head = HistoryHead::decode(bytes).map_err(|error| found("recorded", error.to_string()))?;
        let owner = owner.filter(|(_, _, released)| !released).map(|(term, instance, _)| (instance, term));
        let prefix = self.keys.vote_windows();
        let windows = memory.entries.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        let changed: Vec<_> = windows.filter(|(_, (_, at))| at == revision).collect();
        let is_owner = owner.is_some() && owner == writer.map(|writer| (writer, head.term));
        // `failover recover` closes slots from a standby, and records no vote.
        let before = self.head.map_or(Term(0), |(before, _)| before.term);
        let is_recover = changed.is_empty() && before == head.term;
        if !is_owner && !is_recover {
            return Err(found("I3", format!("votes were written by {writer:?} under {}, not {owner:?}", head.term)));
        }
        self.writes.entry(*revision).or_default().extend(owner.filter(|_| is_owner));
        let before = self.head.replace((head, *revision)).map_or(0, |(head, _)| head.closed);
        if head.closed < before {
            return Err(found("recorded", format!("slots up to {before} were closed, now up to {}", head.closed)));
        }
        for (_, (bytes, _)) in changed {
            let window = WindowVotes::decode(bytes).map_err(|error| found("recorded", error.to_string()))?;
            for (slot, votes) in window.0 {
                let known = self.recorded.entry(slot).or_default();
                for vote in votes {
                    if known.contains(&(vote, false)) {
                        continue;
                    }
                    if slot <= before {
                        return Err(found("recorded", format!("{vote:?}, and all up to {before} was closed")));
                    }
                    known.retain(|(known, _)| *known != vote);
                    known.push((vote, false));
                }
            }
        }
        self.check_kept(memory, head.closed)
    }

    /// Checks that no vote above the slot `closed` was deleted from the vote store, because a takeover needs them.
    fn check_kept(&self, memory: &MemoryKv, closed: Slot) -> Result<(), Violation> {
        let missing = self.missing(memory, closed);
        missing.first().map_or(Ok(()), |lost| Err(found("recorded", format!("the record has lost {lost:?}"))))
    }

    /// Returns the recorded votes above the slot `closed` that are no longer in the vote store.
    fn missing(&self, memory: &MemoryKv, closed: Slot) -> Vec<Vote> {
        let mut window = (None, WindowVotes::default());
        let mut missing = vec![];
        for (slot, votes) in self.recorded.range(closed + 1..) {
            let number = window_of(*slot);
            if window.0 != Some(number) {
                let bytes = memory.entries.get(&self.keys.vote_window(number)).map(|(bytes, _)| bytes);
                window = (Some(number), bytes.and_then(|bytes| WindowVotes::decode(bytes).ok()).unwrap_or_default());
            }
            let is_kept = |vote: &Vote| window.1.0.get(slot).is_some_and(|kept| kept.contains(vote));
            missing.extend(votes.iter().filter(|(it, is_lost)| !is_lost && !is_kept(it)).map(|(it, _)| *it));
        }
        missing
    }

    /// Notes that the vote store was restored from a backup, and marks the votes that it lacks as lost.
    pub fn restored(&mut self, memory: &MemoryKv) {
        let head = memory.entries.get(&self.keys.votes());
        self.head = head.and_then(|(bytes, revision)| Some((HistoryHead::decode(bytes).ok()?, *revision)));
        let closed = self.head.map_or(0, |(head, _)| head.closed);
        for lost in self.missing(memory, closed) {
            let slot = self.recorded.entry(lost.slot()).or_default();
            slot.iter_mut().filter(|(vote, _)| *vote == lost).for_each(|(_, is_lost)| *is_lost = true);
        }
    }

    /// Notes that a process has received a vote of our vote account.
    pub fn heard(&mut self, process: InstanceId, vote: Vote, at: Time) {
        let slot = self.heard.entry(vote.slot()).or_default();
        if !slot.iter().any(|(by, known, _)| (*by, *known) == (process, vote)) {
            slot.push((process, vote, at));
        }
    }

    /// Returns whether the process `by` could not know the vote `earlier`, and so may conflict with it. That is so if
    /// an etcd restore erased the vote, and `by` had not received it before it began voting at `active_from`.
    fn is_excused(&self, earlier: Vote, by: InstanceId, active_from: Time) -> bool {
        if self.is_strict {
            return false;
        }
        let slot = earlier.slot();
        let is_lost = self.recorded.get(&slot).is_some_and(|slot| slot.contains(&(earlier, true)));
        let has_heard = |heard: &Vec<(InstanceId, Vote, Time)>| {
            heard.iter().any(|(who, vote, at)| (*who, *vote) == (by, earlier) && *at < active_from)
        };
        is_lost && !self.heard.get(&slot).is_some_and(has_heard)
    }

    /// Checks that process `by` stored the votes that it sends while it owned the identity, and that none conflicts.
    fn released(&mut self, by: InstanceId, signed: &SignedVotes, active_from: Time) -> Result<(), Violation> {
        let at = signed.at();
        if !self.writes.get(&at.revision).is_some_and(|writes| writes.contains(&(by, at.term))) {
            return Err(found("recorded", format!("{:?} were released without a record", signed.votes()[0].0)));
        }
        for (vote, _) in signed.votes() {
            let slot = vote.slot();
            if !self.recorded.get(&slot).is_some_and(|recorded| recorded.iter().any(|(it, _)| it == vote)) {
                return Err(found("recorded", format!("{vote:?} was released, and is not in the record")));
            }
            let before = self.released.get(&slot).map_or(&[][..], Vec::as_slice);
            if before.contains(vote) {
                continue;
            }
            let forbids = |other: &&Vote| !are_compatible(**other, *vote) && !self.is_excused(**other, by, active_from);
            if let Some(other) = before.iter().find(forbids) {
                return Err(found("I1", format!("{vote:?} after {other:?}")));
            }
            let cast = self.released.entry(slot).or_default();
            cast.push(*vote);
            if cast.iter().filter(|vote| matches!(vote, Vote::NotarizeFallback { .. })).count() > 3 {
                return Err(found("I1", format!("a fourth fallback: {vote:?}")));
            }
        }
        Ok(())
    }

    /// Checks our vote inside a forwarded certificate, because that publishes the vote too.
    fn certified(&self, proves: CertificateType, bitmap: &[u8]) -> Result<(), Violation> {
        let (first, fallback) = votes_in(proves);
        for (_, is_fallback) in signers(bitmap).into_iter().filter(|(rank, _)| *rank == OWN_RANK) {
            let vote = fallback.filter(|_| is_fallback).unwrap_or(first);
            let cast = |by: &BTreeMap<Slot, Vec<Vote>>| by.get(&first.slot()).is_some_and(|cast| cast.contains(&vote));
            if !cast(&self.released) && !cast(&self.elsewhere) {
                return Err(found("recorded", format!("{vote:?} is in a certificate, and was not released")));
            }
        }
        Ok(())
    }
}

fn found(oracle: &'static str, what: String) -> Violation {
    Violation { oracle, what }
}

impl Oracle {
    /// Checks the Alpenglow votes that a node sends, and records any violation.
    pub fn votes_released(&mut self, node: usize, by: InstanceId, signed: &SignedVotes) {
        let active_from = self.active_from(by, signed.at().term);
        let judged = self.votes.as_mut().map_or(Ok(()), |votes| votes.released(by, signed, active_from));
        self.found.extend(judged.err().map(|it| Violation { what: format!("node {node}: {}", it.what), ..it }));
    }

    /// Checks a certificate that one of our nodes forwards.
    pub fn certified(&mut self, node: usize, proves: CertificateType, bitmap: &[u8]) {
        let judged = self.votes.as_ref().map_or(Ok(()), |votes| votes.certified(proves, bitmap));
        self.found.extend(judged.err().map(|it| Violation { what: format!("node {node}: {}", it.what), ..it }));
    }
}
