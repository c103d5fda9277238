//! What must hold, whatever happens. Each finding names its oracle.

mod judge;
mod one_block;
mod slot_claims;

use {
    crate::{alpenglow::Votes, node::Life, world::Time},
    std::collections::{BTreeMap, BTreeSet},
    tandem_failover::Watched,
    tandem_fence::{
        keys::Keys,
        kv::{KeyValue, Revision},
        memory::Memory,
        records::{OwnerRecord, Record as _, WindowRecord},
    },
    tandem_types::{BlockKey, Hash, InstanceId, Pubkey, Slot, Term},
    tandem_wire::tower_file::SavedTowerFile,
    tandem_witness::{Record, RecordKind, Vote},
};

/// Something that must not be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub oracle: &'static str,
    pub what: String,
}

/// The record, if it is another than at the last look.
fn changed<'a>(memory: &'a Memory, key: &str, seen: &mut Revision) -> Option<(&'a [u8], Revision)> {
    let (bytes, revision) = memory.entries.get(key).filter(|(_, revision)| revision != seen)?;
    *seen = *revision;
    Some((bytes, *revision))
}

/// By whom a vote was recorded, under which term, and as which record of all.
type Recording = (InstanceId, Term, u64);

/// A vote that went out.
struct Cast {
    order: u64,
    by: (InstanceId, Term),
    block: BlockKey,
    lockouts: Vec<(Slot, u32)>,
}

/// What one identity has in the store.
struct Records {
    identity: Pubkey,
    keys: Keys,
    watched: Watched,
    owner: String,
    tower: String,
    window: String,
    /// As of when they were looked at.
    owner_revision: Revision,
    tower_revision: Revision,
    window_revision: Revision,
    /// Somebody owns the identity, and may speak for the vote account.
    owned: bool,
    last_window: Option<WindowRecord>,
}

pub struct Oracle {
    /// Of those identities that the vote account has one after the other.
    records: Vec<Records>,
    pub found: Vec<Violation>,
    term: Option<(Term, InstanceId, bool)>,
    /// The revision of the newest owner record.
    claimed_at: Revision,
    /// Whoever recorded a vote for this block under a live term, the term, and the place in the order of records.
    recorded: BTreeMap<(Slot, Hash), Vec<Recording>>,
    slot_claims: slot_claims::SlotClaims,
    pub signed_blocks: one_block::SignedBlocks,
    /// The last vote of the tower in the store.
    tower_last: Option<Slot>,
    /// What each machine released, by machine; last, what was voted with the identity's keys past their store.
    released: Vec<Vec<Record>>,
    order: u64,
    casts: Vec<Cast>,
    /// As of which record the store had another past than before: restored, or its tower was forgotten at a person's word.
    breaks: Vec<u64>,
    /// Records that are in no store any more: after the first number, up to the second.
    lost: Vec<(u64, u64)>,
    backed_up: u64,
    /// When a process first heard of a vote, and when it became active.
    heard: BTreeMap<(InstanceId, BlockKey), Time>,
    unlocked: BTreeMap<(InstanceId, Term), Time>,
    /// Terms whose instance let go of the identity in the store; judged by the world, which knows the vaults.
    pub let_go: Vec<InstanceId>,
    pub slots_led: BTreeSet<Slot>,
    /// What left a machine that was cut off.
    unheard: BTreeSet<u64>,
    /// Under Alpenglow, in place of the towers.
    pub votes: Option<Votes>,
}

impl Oracle {
    pub fn new(genesis: &Hash, identities: &[Pubkey], machines: usize) -> Self {
        let records = identities.iter().map(|identity| {
            let keys = Keys::new(genesis, identity);
            let (owner, tower, window) = (keys.owner(), keys.tower(), keys.window());
            let (owner_revision, tower_revision, window_revision) = (0, 0, 0);
            let (identity, owned, last_window) = (*identity, false, None);
            Records {
                identity,
                watched: Watched::new(&keys),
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

    /// What the records of an identity are called.
    pub fn keys(&self, identity: &Pubkey) -> Option<&Keys> {
        Some(&self.records.iter().find(|records| records.identity == *identity)?.keys)
    }

    /// Returns the keys of an identity that a machine watches.
    pub fn watched(&self, identity: &Pubkey) -> Option<&Watched> {
        Some(&self.records.iter().find(|records| records.identity == *identity)?.watched)
    }

    /// The identities, and under which key the tower of each is.
    pub fn towers(&self) -> impl Iterator<Item = (&Pubkey, &String)> {
        self.records.iter().map(|records| (&records.identity, &records.tower))
    }

    /// If this is a record of votes: the last of them.
    pub fn last_vote_in(&self, entry: &KeyValue) -> Option<Option<Slot>> {
        let votes = self.votes.as_ref().and_then(|votes| votes.newest_in(entry));
        votes.map(Some).or_else(|| {
            self.towers().find(|(_, key)| **key == entry.key)?;
            Some(SavedTowerFile::decode(&entry.value).ok()?.tower.last_vote.last_slot())
        })
    }

    pub fn violate(&mut self, oracle: &'static str, what: String) {
        self.found.push(Violation { oracle, what });
    }

    /// The store was changed by a process: I3, W, and who recorded what.
    pub fn stored(&mut self, memory: &Memory, writer: Option<InstanceId>) {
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

    fn owner_stored(&mut self, memory: &Memory, at: usize) {
        let records = &mut self.records[at];
        let Some((bytes, revision)) = changed(memory, &records.owner, &mut records.owner_revision) else { return };
        match OwnerRecord::decode(bytes) {
            Err(error) => self.violate("I3", format!("unreadable owner: {error}")),
            // The vote account's next identity has claimed, which is looked at under its own key.
            Ok(owner) if owner.moved_to.is_some() => records.owned = false,
            Ok(owner) => {
                records.owned = !owner.released;
                self.claimed_at = revision;
                self.owner_written(&owner);
            }
        }
    }

    fn window_stored(&mut self, memory: &Memory, at: usize, writer: Option<InstanceId>) {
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

    fn tower_stored(&mut self, memory: &Memory, at: usize, writer: Option<InstanceId>) {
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
        self.written_by("tower", writer);
        let last = &file.tower.last_vote;
        if last.last_slot() < self.tower_last {
            let (from, to) = (self.tower_last, last.last_slot());
            self.violate("I6", format!("the tower in the store went back from {from:?} to {to:?}"));
        }
        self.tower_last = last.last_slot();
        // With a claim it is taken over from the identity before, and nobody has voted.
        if let Some((term, instance, false)) = self.term.filter(|_| revision != self.claimed_at) {
            self.order += 1;
            let block = (last.last_slot().unwrap_or(0), last.hash());
            self.recorded.entry(block).or_default().push((instance, term, self.order));
        }
    }

    /// At a person's word, and at no other.
    fn tower_forgotten(&mut self) {
        self.breaks.push(self.order);
        self.tower_last = None;
    }

    /// "One term, one owner; every write compares it."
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

    /// What is recorded from now on is lost if this backup is restored.
    pub fn backup_taken(&mut self) {
        self.backed_up = self.order;
    }

    /// Since when a process may sign under this term.
    pub fn active_from(&self, process: InstanceId, term: Term) -> Time {
        self.unlocked.get(&(process, term)).copied().unwrap_or(0)
    }

    /// After a restore the store goes on from the backup; what was released since stays released.
    pub fn restored(&mut self, memory: &Memory) {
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

    /// The store was restored, or its tower forgotten at a person's word.
    pub fn has_broken(&self) -> bool {
        !self.breaks.is_empty()
    }

    /// The last vote in the store.
    pub fn last_stored(&self) -> Option<Slot> {
        self.votes.as_ref().map_or(self.tower_last, Votes::bound_until)
    }

    /// A process hears of a vote, from whatever source.
    pub fn heard(&mut self, process: InstanceId, vote: BlockKey, at: Time) {
        self.heard.entry((process, vote)).or_insert(at);
    }

    /// A process may sign under this term from now on.
    pub fn unlocked(&mut self, process: InstanceId, term: Term, at: Time) {
        self.unlocked.insert((process, term), at);
    }

    /// A vote leaves a machine: it must be in the store, under the term it was signed for.
    pub fn vote_released(&mut self, machine: usize, life: &Life, vote: &Vote, term: Term, bytes: Vec<u8>) {
        let (slot, hash) = (vote.slot, Hash::new_from_array(vote.hash));
        let recorders = self.recorded.get(&(slot, hash)).into_iter().flatten().rev();
        let mut own = recorders.filter(|(instance, then, _)| (*instance, *then) == (life.instance, term));
        let Some((_, _, order)) = own.next().copied() else {
            let what = format!("node {machine} released a vote for {slot} that it had not recorded under {term}");
            return self.violate("recorded", what);
        };
        // A process may be stopped between its record and its send, for as long as anyone likes; so may a packet in the
        // network. Such a vote comes late, and is legal where it was promised: that order is judged.
        self.released[machine].push(Record { kind: RecordKind::Vote, unix_nanos: order, promise: None, bytes });
        let (block, lockouts) = (BlockKey::new(slot, hash), vote.lockouts.clone());
        self.casts.push(Cast { order, by: (life.instance, term), block, lockouts });
    }

    /// Somebody else has voted for the vote account, and no machine's store knows of it.
    pub fn voted_outside(&mut self, bytes: Vec<u8>) {
        self.order += 1;
        let vote = Record { kind: RecordKind::Vote, unix_nanos: self.order, promise: None, bytes };
        self.released.last_mut().expect("invariant: one more than there are machines").push(vote);
    }

    /// A part of a block leaves a machine: its slot must have been claimed under the term it was signed for.
    /// `is_cut`: nobody gets it.
    pub fn shred_released(
        &mut self,
        machine: usize,
        life: &Life,
        (slot, is_cut): (Slot, bool),
        term: Term,
        bytes: Vec<u8>,
    ) {
        if !self.slot_claims.signed((term, life.instance), slot) {
            let what = format!("node {machine} signed a block for {slot} without its claim under {term}");
            self.violate("recorded", what);
        }
        self.slots_led.insert(slot);
        self.order += 1;
        self.unheard.extend(is_cut.then_some(self.order));
        self.released[machine].push(Record { kind: RecordKind::Shred, unix_nanos: self.order, promise: None, bytes });
    }

    /// Both machines and the store are gone, and with them what no other has got.
    pub fn all_lost(&mut self) {
        let unheard = std::mem::take(&mut self.unheard);
        self.released.iter_mut().for_each(|sent| sent.retain(|record| !unheard.contains(&record.unix_nanos)));
        self.votes.iter_mut().for_each(Votes::all_lost);
    }

    /// Who owns the identity by the store's word.
    pub fn owner(&self) -> Option<InstanceId> {
        self.term.filter(|(_, _, released)| !released).map(|(_, instance, _)| instance)
    }

    pub fn released_votes(&self) -> usize {
        let votes = self.released.iter().flatten().filter(|record| record.kind == RecordKind::Vote).count();
        votes + self.votes.as_ref().map_or(0, Votes::notarized)
    }
}
