//! Checks the safety invariants against every write to the vote store and every sent vote and shred.

mod conflicts;
mod one_block;
mod slot_claims;

use {
    crate::{alpenglow::VoteOracle, node::Process, time::Time},
    std::collections::{BTreeMap, BTreeSet},
    tandem_audit::{Record, RecordKind, Vote},
    tandem_failover::WatchedKeys,
    tandem_fence::{
        keys::Keys,
        kv::{KeyValue, Revision},
        records::{OwnerRecord, Record as _, WindowRecord},
    },
    tandem_tower_storage::MemoryKv,
    tandem_types::{BlockKey, Hash, InstanceId, Pubkey, Slot, Term},
    tandem_wire::tower_file::SavedTowerFile,
};

/// A violated invariant, with the name of the check that found it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub oracle: &'static str,
    pub what: String,
}

/// Returns the value and revision of `key` if its revision differs from `seen`, and updates `seen`.
fn changed<'a>(memory: &'a MemoryKv, key: &str, seen: &mut Revision) -> Option<(&'a [u8], Revision)> {
    let (bytes, revision) = memory.entries.get(key).filter(|(_, revision)| revision != seen)?;
    *seen = *revision;
    Some((bytes, *revision))
}

/// One write of a vote to the vote store: the writing process, its ownership term, and the event's sequence number.
type Recording = (InstanceId, Term, u64);

/// A Tower BFT vote that a machine of the failover pair has sent.
struct SentVote {
    order: u64,
    by: (InstanceId, Term),
    block: BlockKey,
    lockouts: Vec<(Slot, u32)>,
}

/// The etcd keys of one identity's owner, tower and reserved leader slots, with their last checked revisions.
struct Records {
    identity: Pubkey,
    keys: Keys,
    watched: WatchedKeys,
    owner: String,
    tower: String,
    window: String,
    /// The etcd revision, at the last check, of the record that names the identity's owner.
    owner_revision: Revision,
    tower_revision: Revision,
    window_revision: Revision,
    /// Whether a process owns this identity, and so may vote for the vote account.
    owned: bool,
    last_window: Option<WindowRecord>,
}

pub struct Oracle {
    /// The etcd keys and last checked revisions for each identity that the vote account has during the simulation.
    records: Vec<Records>,
    pub found: Vec<Violation>,
    term: Option<(Term, InstanceId, bool)>,
    /// The etcd revision of the newest record that names the identity's owner.
    claimed_at: Revision,
    /// Each write of a vote to the vote store by the identity's owner at the time, by the block voted for.
    recorded: BTreeMap<(Slot, Hash), Vec<Recording>>,
    slot_claims: slot_claims::SlotClaims,
    pub signed_blocks: one_block::SignedBlocks,
    /// The last voted slot of the tower in the vote store.
    tower_last: Option<Slot>,
    /// The sent votes and shreds, one list per machine. An extra last list has votes that other validators cast as us.
    released: Vec<Vec<Record>>,
    order: u64,
    casts: Vec<SentVote>,
    /// The event sequence numbers at which the vote store lost history, by a restore or by a discarded tower.
    breaks: Vec<u64>,
    /// The `(start, end]` ranges of event sequence numbers whose vote store writes were lost by restoring a backup.
    lost: Vec<(u64, u64)>,
    backed_up: u64,
    /// The time at which each process first saw each vote.
    heard: BTreeMap<(InstanceId, BlockKey), Time>,
    unlocked: BTreeMap<(InstanceId, Term), Time>,
    /// The processes that have just released the identity. `World` checks that they can no longer sign for it.
    pub let_go: Vec<InstanceId>,
    pub slots_led: BTreeSet<Slot>,
    /// The sequence numbers of the messages that a machine sent while it was cut off from the cluster.
    unheard: BTreeSet<u64>,
    /// The checker of Alpenglow votes, which replaces the tower checks.
    pub votes: Option<VoteOracle>,
}

impl Oracle {
    /// Creates the invariant checker for a simulation with these validator identities and this number of machines.
    pub fn new(genesis: &Hash, identities: &[Pubkey], machines: usize) -> Self {
        let records = identities.iter().map(|identity| {
            let keys = Keys::new(genesis, identity);
            let (owner, tower, window) = (keys.owner(), keys.tower(), keys.window());
            let (owner_revision, tower_revision, window_revision) = (0, 0, 0);
            let (identity, owned, last_window) = (*identity, false, None);
            Records {
                identity,
                watched: WatchedKeys::new(&keys),
                keys,
                owner,
                tower,
                window,
                owner_revision,
                tower_revision,
                window_revision,
                owned,
                last_window,
            }
        });
        Self {
            records: records.collect(),
            found: Vec::new(),
            term: None,
            claimed_at: 0,
            recorded: BTreeMap::new(),
            slot_claims: slot_claims::SlotClaims::default(),
            signed_blocks: one_block::SignedBlocks::default(),
            tower_last: None,
            released: vec![Vec::new(); machines + 1],
            order: 0,
            casts: Vec::new(),
            breaks: Vec::new(),
            lost: Vec::new(),
            backed_up: 0,
            heard: BTreeMap::new(),
            unlocked: BTreeMap::new(),
            let_go: Vec::new(),
            slots_led: BTreeSet::new(),
            unheard: BTreeSet::new(),
            votes: None,
        }
    }

    /// Returns the etcd keys under which the vote store keeps an identity's owner, votes and leader slots.
    pub fn keys(&self, identity: &Pubkey) -> Option<&Keys> {
        Some(&self.records.iter().find(|records| records.identity == *identity)?.keys)
    }

    /// Returns the etcd keys that a machine watches in order to take part in this identity's failover.
    pub fn watched(&self, identity: &Pubkey) -> Option<&WatchedKeys> {
        Some(&self.records.iter().find(|records| records.identity == *identity)?.watched)
    }

    /// Returns each identity with the etcd key of its tower.
    pub fn towers(&self) -> impl Iterator<Item = (&Pubkey, &String)> {
        self.records.iter().map(|records| (&records.identity, &records.tower))
    }

    /// Returns the last voted slot in the etcd `entry`, if that holds a tower or an Alpenglow vote history's summary.
    pub fn last_vote_in(&self, entry: &KeyValue) -> Option<Option<Slot>> {
        let votes = self.votes.as_ref().and_then(|votes| votes.newest_in(entry));
        votes.map(Some).or_else(|| {
            self.towers().find(|(_, key)| **key == entry.key)?;
            Some(SavedTowerFile::decode(&entry.value).ok()?.tower.last_vote.last_slot())
        })
    }

    /// Records a violated invariant, which ends the simulation.
    pub fn violate(&mut self, oracle: &'static str, what: String) {
        self.found.push(Violation { oracle, what });
    }

    /// Checks a vote store write against the rules for identity ownership and leader slots, and notes any vote in it.
    pub fn stored(&mut self, memory: &MemoryKv, writer: Option<InstanceId>) {
        for at in 0..self.records.len() {
            // A release gives slots back in the transaction that ends the term.
            self.window_stored(memory, at, writer);
            self.owner_stored(memory, at);
        }
        if self.records.iter().filter(|records| records.owned).count() > 1 {
            self.violate("I3", "two identities of one vote account have an owner each".into());
        }
        for at in 0..self.records.len() {
            self.tower_stored(memory, at, writer);
        }
        let judged = self.votes.as_mut().map_or(Ok(()), |votes| votes.stored(memory, writer, self.term));
        self.found.extend(judged.err());
    }

    fn owner_stored(&mut self, memory: &MemoryKv, at: usize) {
        let records = &mut self.records[at];
        let Some((bytes, revision)) = changed(memory, &records.owner, &mut records.owner_revision) else { return };
        match OwnerRecord::decode(bytes) {
            Err(error) => self.violate("I3", format!("unreadable owner: {error}")),
            // The vote account's next identity has claimed, which is checked under its own key.
            Ok(owner) if owner.moved_to.is_some() => records.owned = false,
            Ok(owner) => {
                records.owned = !owner.released;
                self.claimed_at = revision;
                self.owner_written(&owner);
            }
        }
    }

    fn window_stored(&mut self, memory: &MemoryKv, at: usize, writer: Option<InstanceId>) {
        let records = &mut self.records[at];
        let Some((bytes, _)) = changed(memory, &records.window, &mut records.window_revision) else { return };
        let window = match WindowRecord::decode(bytes) {
            Err(error) => return self.violate("W", format!("unreadable window: {error}")),
            Ok(window) => window,
        };
        let before = records.last_window.replace(window);
        self.written_by("window", writer);
        if let Some((term, instance, false)) = self.term
            && let Err(what) = self.slot_claims.written((term, instance), before, window)
        {
            self.violate("W", what);
        }
    }

    fn tower_stored(&mut self, memory: &MemoryKv, at: usize, writer: Option<InstanceId>) {
        let records = &mut self.records[at];
        if records.tower_revision != 0 && !memory.entries.contains_key(&records.tower) {
            records.tower_revision = 0;
            self.tower_forgotten();
            return;
        }
        let Some((bytes, revision)) = changed(memory, &records.tower, &mut records.tower_revision) else { return };
        let file = match SavedTowerFile::decode(bytes) {
            Err(error) => return self.violate("recorded", format!("unreadable tower: {error:?}")),
            Ok(file) => file,
        };
        // The claim that records a silence is released already, but inherits a tower like any other.
        if revision != self.claimed_at || self.term.map(|(_, instance, _)| instance) != writer {
            self.written_by("tower", writer);
        }
        let last = &file.tower.last_vote;
        if last.last_slot() < self.tower_last {
            let (from, to) = (self.tower_last, last.last_slot());
            self.violate("I6", format!("the tower in the store went back from {from:?} to {to:?}"));
        }
        self.tower_last = last.last_slot();
        // A tower that is written with a claim is inherited from the previous identity, and is no new vote.
        if let Some((term, instance, false)) = self.term.filter(|_| revision != self.claimed_at) {
            self.order += 1;
            let block = (last.last_slot().unwrap_or(0), last.hash());
            self.recorded.entry(block).or_default().push((instance, term, self.order));
        }
    }

    /// Notes that the stored tower was discarded, which only an operator's recovery may do.
    fn tower_forgotten(&mut self) {
        self.breaks.push(self.order);
        self.tower_last = None;
    }

    /// Checks that the process that wrote a vote store record currently owns the identity (invariant I3).
    fn written_by(&mut self, what: &str, writer: Option<InstanceId>) {
        let owner = self.term.filter(|(_, _, released)| !released).map(|(_, instance, _)| instance);
        if owner != writer {
            self.violate("I3", format!("the {what} was written by {writer:?}, and the owner is {:?}", self.term));
        }
    }

    fn owner_written(&mut self, owner: &OwnerRecord) {
        let now = (owner.term, owner.instance, owner.released);
        match self.term {
            Some((term, instance, released)) => {
                let same = term == owner.term && instance == owner.instance && (!released || owner.released);
                if !same && owner.term <= term {
                    self.violate("I3", format!("the owner went from {:?} to {now:?}", self.term));
                }
            }
            None if owner.term == Term(0) => self.violate("I3", "a claim for term 0".into()),
            None => {}
        }
        if owner.released {
            self.let_go.push(owner.instance);
        }
        self.term = Some(now);
    }

    /// Notes that etcd was backed up. Restoring that backup loses everything that is recorded from now on.
    pub fn backup_taken(&mut self) {
        self.backed_up = self.order;
    }

    /// Returns the time at which a process became able to sign for the identity in `term`, or 0 if it never did.
    pub fn active_from(&self, process: InstanceId, term: Term) -> Time {
        self.unlocked.get(&(process, term)).copied().unwrap_or(0)
    }

    /// Notes that etcd was restored from a backup. Votes sent since the backup are still checked for conflicts.
    pub fn restored(&mut self, memory: &MemoryKv) {
        self.votes.iter_mut().for_each(|votes| votes.restored(memory));
        self.lost.push((self.backed_up, self.order));
        self.breaks.push(self.order);
        (self.term, self.tower_last) = (None, None);
        for records in &mut self.records {
            (records.owner_revision, records.window_revision, records.tower_revision) = (0, 0, 0);
            let owner = changed(memory, &records.owner, &mut records.owner_revision);
            let window = changed(memory, &records.window, &mut records.window_revision);
            let tower = changed(memory, &records.tower, &mut records.tower_revision);
            let owner = owner.and_then(|(bytes, _)| OwnerRecord::decode(bytes).ok());
            let tower = tower.and_then(|(bytes, _)| SavedTowerFile::decode(bytes).ok());
            records.last_window = window.and_then(|(bytes, _)| WindowRecord::decode(bytes).ok());
            records.owned = owner.as_ref().is_some_and(|owner| !owner.released);
            let term = owner.filter(|owner| owner.moved_to.is_none());
            self.term = self.term.max(term.map(|owner| (owner.term, owner.instance, owner.released)));
            self.tower_last = self.tower_last.max(tower.and_then(|file| file.tower.last_vote.last_slot()));
        }
    }

    /// Returns whether the vote store has lost history, by a restored backup or an operator discarding its tower.
    pub fn has_lost_history(&self) -> bool {
        !self.breaks.is_empty()
    }

    /// Returns the last voted slot in the vote store.
    pub fn last_stored(&self) -> Option<Slot> {
        self.votes.as_ref().map_or(self.tower_last, VoteOracle::bound_until)
    }

    /// Notes when a process first saw a vote, from any source.
    pub fn heard(&mut self, process: InstanceId, vote: BlockKey, at: Time) {
        self.heard.entry((process, vote)).or_insert(at);
    }

    /// Notes when a process became able to sign for the identity in the ownership term `term`.
    pub fn unlocked(&mut self, process: InstanceId, term: Term, at: Time) {
        self.unlocked.insert((process, term), at);
    }

    /// Checks that an outgoing vote was first written to the vote store, by the same process and in the same term.
    pub fn vote_released(&mut self, machine: usize, process: &Process, vote: &Vote, term: Term, bytes: Vec<u8>) {
        let (slot, hash) = (vote.slot, Hash::new_from_array(vote.hash));
        let recorders = self.recorded.get(&(slot, hash)).into_iter().flatten().rev();
        let mut own = recorders.filter(|(instance, then, _)| (*instance, *then) == (process.instance, term));
        let Some((_, _, order)) = own.next().copied() else {
            let what = format!("node {machine} released a vote for {slot} that it had not recorded under {term}");
            return self.violate("recorded", what);
        };
        // A pause or the network can delay a vote without limit, so votes are checked in the order of recording.
        self.released[machine].push(Record { kind: RecordKind::Vote, unix_nanos: order, position: None, bytes });
        let (block, lockouts) = (BlockKey::new(slot, hash), vote.lockouts.clone());
        self.casts.push(SentVote { order, by: (process.instance, term), block, lockouts });
    }

    /// Notes a vote for our vote account that bypassed the pair's vote store.
    pub fn voted_outside(&mut self, bytes: Vec<u8>) {
        self.order += 1;
        let vote = Record { kind: RecordKind::Vote, unix_nanos: self.order, position: None, bytes };
        self.released.last_mut().expect("invariant: one more than there are machines").push(vote);
    }

    /// Checks that a sent shred's slot was reserved in the vote store in `term`. `is_cut` means that the shred is lost.
    pub fn shred_released(
        &mut self,
        machine: usize,
        process: &Process,
        (slot, is_cut): (Slot, bool),
        term: Term,
        bytes: Vec<u8>,
    ) {
        if !self.slot_claims.signed((term, process.instance), slot) {
            let what = format!("node {machine} signed a block for {slot} without its claim under {term}");
            self.violate("recorded", what);
        }
        self.slots_led.insert(slot);
        self.order += 1;
        self.unheard.extend(is_cut.then_some(self.order));
        self.released[machine].push(Record { kind: RecordKind::Shred, unix_nanos: self.order, position: None, bytes });
    }

    /// Notes the loss of all machines and the vote store, and forgets the messages that no validator has received.
    pub fn all_lost(&mut self) {
        let unheard = std::mem::take(&mut self.unheard);
        self.released.iter_mut().for_each(|sent| sent.retain(|record| !unheard.contains(&record.unix_nanos)));
        self.votes.iter_mut().for_each(VoteOracle::all_lost);
    }

    /// Returns the process that owns the identity according to the vote store.
    pub fn owner(&self) -> Option<InstanceId> {
        self.term.filter(|(_, _, released)| !released).map(|(_, instance, _)| instance)
    }

    /// Returns the number of Tower votes and notarize votes that were sent for the identity.
    pub fn released_votes(&self) -> usize {
        let votes = self.released.iter().flatten().filter(|record| record.kind == RecordKind::Vote).count();
        votes + self.votes.as_ref().map_or(0, VoteOracle::notarized)
    }
}
