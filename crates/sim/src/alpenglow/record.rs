//! What must hold of all votes that the machines ever release, judged by the history of the store and by the table of contradictions alone.

use {
    super::OWN_RANK,
    crate::{
        chain,
        oracle::{Oracle, Violation},
        votor::{may_stand_together, signers, votes_in},
        world::Time,
    },
    std::collections::{BTreeMap, HashSet},
    tandem_bls::{Certified, Vote},
    tandem_fence::{
        keys::Keys,
        kv::{KeyValue, Revision},
        memory::Memory,
        records::Record as _,
        votes::{HistoryHead, WindowVotes, window_of},
    },
    tandem_identity::SignedVotes,
    tandem_types::{InstanceId, Slot, Term},
};

pub struct Votes {
    keys: Keys,
    /// The newest head that was looked at.
    head: Option<(HistoryHead, Revision)>,
    /// By whom, and under which term. After a restore revisions come again.
    writes: BTreeMap<Revision, Vec<(InstanceId, Term)>>,
    /// All that ever was in the store, and whether a restore has lost it.
    recorded: BTreeMap<Slot, Vec<(Vote, bool)>>,
    released: BTreeMap<Slot, Vec<Vote>>,
    /// Released by a machine that was not cut off.
    arrived: HashSet<Vote>,
    /// By a twin, which is not judged.
    elsewhere: BTreeMap<Slot, Vec<Vote>>,
    /// When a process first heard of a vote of ours that another one had cast.
    heard: BTreeMap<Slot, Vec<(InstanceId, Vote, Time)>>,
    /// All was lost at once, so that each owner knows that it knows nothing.
    is_strict: bool,
}

/// Who owns the identity by the store's word, and whether it was given back.
type Owner = Option<(Term, InstanceId, bool)>;

impl Votes {
    /// `keys`: of any identity of the vote account.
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

    /// All is lost at once. What nobody has got was never said; of all else no loss excuses anything from now on.
    pub fn all_lost(&mut self) {
        self.is_strict = true;
        self.released.values_mut().for_each(|said| said.retain(|vote| self.arrived.contains(vote)));
        self.released.retain(|_, said| !said.is_empty());
    }

    /// From now on, a vote that the store has lost does not excuse a conflict with it.
    pub fn excuse_nothing(&mut self) {
        self.is_strict = true;
    }

    /// A certificate has reached others, and with it what it has of ours.
    pub fn arrived_in(&mut self, proves: Certified, bitmap: &[u8]) {
        let (first, fallback) = votes_in(proves);
        for (_, is_fallback) in signers(bitmap).into_iter().filter(|(rank, _)| *rank == OWN_RANK) {
            self.arrived.insert(fallback.filter(|_| is_fallback).unwrap_or(first));
        }
    }

    /// It has left a machine, and others have it.
    pub fn arrived(&mut self, vote: Vote) {
        self.arrived.insert(vote);
    }

    /// The last slot that anybody has spoken of for us.
    pub fn last_said(&self) -> Option<Slot> {
        let last = |said: &BTreeMap<Slot, Vec<Vote>>| said.last_key_value().map(|(slot, _)| *slot);
        last(&self.released).max(last(&self.elsewhere))
    }

    /// How many blocks the machines have voted for. (To skip what it never sees, a voter needs no cluster.)
    pub fn notarized(&self) -> usize {
        let is_notarize = |vote: &Vote| matches!(vote, Vote::Notarize { .. });
        self.released.values().filter(|said| said.iter().any(is_notarize)).count()
    }

    /// No vote is cast up to this slot.
    pub fn closed(&self) -> Option<Slot> {
        self.head.map(|(head, _)| head.closed)
    }

    /// The last slot that the record has votes for, or in which none will ever be cast.
    pub fn bound_until(&self) -> Option<Slot> {
        self.head.map(|(head, _)| head.newest.unwrap_or(0).max(head.closed))
    }

    /// A twin has cast it: what the machines pass on may hold it.
    pub fn said_elsewhere(&mut self, vote: Vote) {
        self.elsewhere.entry(vote.slot()).or_default().push(vote);
    }

    /// If this is the head: the last slot that was voted in.
    pub fn newest_in(&self, entry: &KeyValue) -> Option<Slot> {
        if entry.key == self.keys.votes() { HistoryHead::decode(&entry.value).ok()?.newest } else { None }
    }

    /// The store was changed by a process.
    pub fn stored(&mut self, memory: &Memory, writer: Option<InstanceId>, owner: Owner) -> Result<(), Violation> {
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
        // `failover recover` closes slots, on a machine that stands by, and casts nothing.
        let before = self.head.map_or(Term(0), |(before, _)| before.term);
        let is_recover = changed.is_empty() && before == head.term;
        if !is_owner && !is_recover {
            return Err(found("I3", format!("ballots were written by {writer:?} under {}, not {owner:?}", head.term)));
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

    /// Of open slots the record forgets nothing: the next owner goes by it.
    fn check_kept(&self, memory: &Memory, closed: Slot) -> Result<(), Violation> {
        let missing = self.missing(memory, closed);
        missing.first().map_or(Ok(()), |lost| Err(found("recorded", format!("the record has lost {lost:?}"))))
    }

    /// What was recorded of open slots, and is not in the store.
    fn missing(&self, memory: &Memory, closed: Slot) -> Vec<Vote> {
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

    /// The store goes on from a backup.
    pub fn restored(&mut self, memory: &Memory) {
        let head = memory.entries.get(&self.keys.votes());
        self.head = head.and_then(|(bytes, revision)| Some((HistoryHead::decode(bytes).ok()?, *revision)));
        let closed = self.head.map_or(0, |(head, _)| head.closed);
        for lost in self.missing(memory, closed) {
            let slot = self.recorded.entry(lost.slot()).or_default();
            slot.iter_mut().filter(|(vote, _)| *vote == lost).for_each(|(_, is_lost)| *is_lost = true);
        }
    }

    /// A process hears of a vote of ours.
    pub fn heard(&mut self, process: InstanceId, vote: Vote, at: Time) {
        let slot = self.heard.entry(vote.slot()).or_default();
        if !slot.iter().any(|(by, known, _)| (*by, *known) == (process, vote)) {
            slot.push((process, vote, at));
        }
    }

    /// Nobody could know it: it is in no store any more, and this process had not heard of it when it became active.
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

    /// They leave a machine. Those of a process that was stopped between its record and its send may come late: they were promised in time.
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
            let forbids =
                |other: &&Vote| !may_stand_together(**other, *vote) && !self.is_excused(**other, by, active_from);
            if let Some(other) = before.iter().find(forbids) {
                return Err(found("I1", format!("{vote:?} after {other:?}")));
            }
            let said = self.released.entry(slot).or_default();
            said.push(*vote);
            if said.iter().filter(|vote| matches!(vote, Vote::NotarizeFallback { .. })).count() > 3 {
                return Err(found("I1", format!("a fourth fallback: {vote:?}")));
            }
        }
        Ok(())
    }

    /// Our votes leave in certificates too.
    fn certified(&self, proves: Certified, bitmap: &[u8]) -> Result<(), Violation> {
        let (first, fallback) = votes_in(proves);
        for (_, is_fallback) in signers(bitmap).into_iter().filter(|(rank, _)| *rank == OWN_RANK) {
            let vote = fallback.filter(|_| is_fallback).unwrap_or(first);
            let said = |by: &BTreeMap<Slot, Vec<Vote>>| by.get(&first.slot()).is_some_and(|said| said.contains(&vote));
            if !said(&self.released) && !said(&self.elsewhere) {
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
    /// Votes leave a machine.
    pub fn votes_released(&mut self, node: usize, by: InstanceId, signed: &SignedVotes) {
        let active_from = self.active_from(by, signed.at().term);
        let judged = self.votes.as_mut().map_or(Ok(()), |votes| votes.released(by, signed, active_from));
        self.found.extend(judged.err().map(|it| Violation { what: format!("node {node}: {}", it.what), ..it }));
    }

    /// A machine passes on a certificate.
    pub fn certified(&mut self, node: usize, proves: Certified, bitmap: &[u8]) {
        let judged = self.votes.as_ref().map_or(Ok(()), |votes| votes.certified(proves, bitmap));
        self.found.extend(judged.err().map(|it| Violation { what: format!("node {node}: {}", it.what), ..it }));
    }
}
