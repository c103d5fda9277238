//! Holds the state of a term that this process owns, and has the fenced write that every proof comes from.
//!
//! ```text
//!   write     compare the fence, and that tower, window or the history head has the revision of our last write
//!   release   compare the fence; mark the owner as released, and give back the unused leader slots
//! ```

mod leader_slots;
mod tower;
pub mod votes;

use {
    crate::{
        agave_keys::true_owner,
        client::Client,
        error::{Fault, Quarantine, RecordError},
        fence::{Extras, Fence, foreign_write},
        history::HistoryWindows,
        keys::Keys,
        kv::{Compare, Op, Revision, Txn},
        proofs::{LeaderSlotClaim, RecordPosition},
        records::{OwnerRecord, Record, ReleaseCause, WindowRecord, describe_owner},
        tower::{StoredTower, decision::Tower},
        view::StoreView,
    },
    leader_slots::LeaderSlots,
    tandem_types::{Pubkey, Slot},
};

/// The right to record votes and leader slots. Only a successful claim creates one, and it cannot be copied.
#[derive(Debug)]
pub struct OwnedTerm {
    fence: Fence,
    store_id: u64,
    owner: OwnerRecord,
    /// The reason why nothing more is recorded. Any failed write sets it, because the stored state is then unknown.
    ended: Option<String>,
    /// The revision of each [`GuardedKey`] after our last write, or else at the claim.
    revisions: [Revision; 3],
    tower: Option<StoredTower>,
    /// The tower that the first vote is checked against if the stored one is missing or older.
    base: Tower,
    /// The Alpenglow vote history. No earlier owner can write after our claim, so reading it there is enough.
    history: Result<Option<HistoryWindows>, Quarantine>,
    is_history_open: bool,
    stored: StoredSlots,
    leader_slots: LeaderSlots,
}

/// The highest slots that the vote store is known to hold.
#[derive(Clone, Copy, Debug)]
pub struct StoredSlots {
    pub last_vote: Option<Slot>,
    pub watermark: Option<Slot>,
}

/// A key that each write of it also compares, so that the write is applied at most once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GuardedKey {
    Tower,
    Window,
    Votes,
}

impl GuardedKey {
    fn name_and_key(self, keys: &Keys) -> (&'static str, String) {
        match self {
            Self::Tower => ("tower", keys.tower()),
            Self::Window => ("window", keys.window()),
            Self::Votes => ("ballots", keys.votes()),
        }
    }
}

impl OwnedTerm {
    pub(crate) fn begin(view: &StoreView, owner: OwnerRecord) -> Self {
        let (StoreView { keys, reply, window, votes, .. }, revision) = (view, view.owner_revision());
        let last_vote = view.tower().and_then(StoredTower::last_slot).max(votes.and_then(|head| head.newest));
        Self {
            fence: Fence { keys: keys.clone(), term: owner.term, instance: owner.instance, revision },
            store_id: reply.store_id,
            ended: view.latest_tower.as_ref().err().cloned().or(owner.released.then(|| RELEASED.to_owned())),
            revisions: [keys.tower(), keys.window(), keys.votes()].map(|key| reply.revision_of(&key)),
            tower: view.tower().cloned(),
            base: Tower::default(),
            history: HistoryWindows::decode(keys, reply),
            is_history_open: false,
            stored: StoredSlots { last_vote, watermark: window.map(|window| window.watermark) },
            leader_slots: LeaderSlots::new(window.as_ref(), owner.term),
            owner,
        }
    }

    /// Returns the term's fencing token.
    pub fn fence(&self) -> &Fence {
        &self.fence
    }

    /// Returns the newest vote and the watermark that the store holds.
    pub fn stored(&self) -> StoredSlots {
        self.stored
    }

    /// Returns the highest leader slot for which a block may exist. Only later ones can be claimed.
    pub fn highest_leader_slot(&self) -> Option<Slot> {
        self.leader_slots.highest()
    }

    /// Gives up an unused leader slot, so that this process can reserve it again, or the identity's next owner after a
    /// release. Taking `claim` by value proves that no block was or will be signed with it.
    pub fn give_back(&mut self, claim: LeaderSlotClaim) {
        let is_of_term = claim.at.term == self.fence.term && claim.at.revision > self.fence.revision;
        if is_of_term && claim.identity == self.fence.keys.identity() && claim.at.store_id == self.store_id {
            self.leader_slots.give_back(claim.slot);
        }
    }

    /// Allows reserving the leader slots that the identity's previous owner gave back.
    pub fn reopen_given_back_slots(&mut self) {
        self.leader_slots.reopen_given_back();
    }

    /// Releases the identity with this cause and text. Whatever the result, the term records nothing more.
    pub fn release(
        &mut self,
        client: &mut Client,
        why: Option<(ReleaseCause, String)>,
        extras: Extras,
    ) -> Result<(), Fault> {
        self.ended = Some(RELEASED.to_owned());
        let (keys, (release_cause, ended)) = (&self.fence.keys, why.unzip());
        let released = OwnerRecord { released: true, release_cause, ended, ..self.owner.clone() };
        let claim_key = keys.claim(self.fence.instance);
        let mut txn = self.fence.guard(vec![released.put(keys.owner()), Op::Delete { key: claim_key }]);
        // The vote account is not compared, because a claim of it rewrites our owner record too.
        txn.compares.retain(|compare| keys.account().is_none_or(|(_, account)| compare.key != account));
        let (highest_used, nonce) = (self.leader_slots.highest().unwrap_or(0), client.retry_clock.nonce());
        if let Some(watermark) = self.stored.watermark.filter(|watermark| *watermark > highest_used) {
            let window = WindowRecord { term: self.fence.term, watermark, nonce, given_back_above: Some(highest_used) };
            self.put_guarded(&mut txn, GuardedKey::Window, window.encode());
        }
        let reply = client.send(&extras.add_to(txn, keys))?;
        // An earlier copy of a refused release may have succeeded.
        match true_owner(keys, &reply)? {
            owner if reply.succeeded || owner.as_ref() == Some(&released) => Ok(()),
            owner => Err(Fault::Fenced { owner: owner.map(Box::new) }),
        }
    }

    /// Writes `values` and `more` in one transaction, if we still own the identity. Any failure ends the term.
    fn write(
        &mut self,
        client: &mut Client,
        values: &[GuardedValue],
        more: Vec<Op>,
    ) -> Result<RecordPosition, RecordError> {
        if let Some(why) = &self.ended {
            return Err(RecordError::NotOwner { why: why.clone() });
        }
        let revision = self.send(client, values, more).map_err(|fault| self.end(client, fault))?;
        values.iter().for_each(|(guarded, _)| self.revisions[*guarded as usize] = revision);
        Ok(RecordPosition { store_id: self.store_id, term: self.fence.term, revision })
    }

    fn send(&self, client: &mut Client, values: &[GuardedValue], more: Vec<Op>) -> Result<Revision, Fault> {
        let (first, value) = values.first().expect("invariant: every write changes a key that it compares");
        let mut txn = self.fence.guard(more);
        values.iter().for_each(|(guarded, value)| self.put_guarded(&mut txn, *guarded, value.clone()));
        txn.then.push(Op::get(self.fence.keys.owner()));
        let reply = client.send(&txn)?;
        if reply.succeeded {
            return self.fence.check_owner(&reply).map(|()| reply.revision);
        }
        let (name, key) = first.name_and_key(&self.fence.keys);
        self.fence.check_refusal(&reply)?;
        // Only we may write this key, so either an earlier copy has succeeded as a whole, or somebody has tampered. The
        // value's nonce rules out a clone of this process. A tower needs none, because equal bytes are the same vote.
        let written = reply.get(&key).filter(|found| found.mod_revision > self.revisions[*first as usize]);
        let ours = written.filter(|found| found.value == *value);
        ours.map(|found| found.mod_revision).ok_or_else(|| foreign_write(name, &key, &reply))
    }

    fn put_guarded(&self, txn: &mut Txn, guarded: GuardedKey, value: Vec<u8>) {
        let (_, key) = guarded.name_and_key(&self.fence.keys);
        txn.compares.push(Compare { key: key.clone(), mod_revision: self.revisions[guarded as usize] });
        txn.then.push(Op::Put { key, value });
    }

    fn end(&mut self, client: &Client, fault: Fault) -> RecordError {
        let store = client.kv.describe();
        let error = match fault {
            Fault::Fenced { owner } => {
                let by = describe_owner(owner.as_deref());
                RecordError::Fenced { by, successor: owner.filter(|owner| owner.handover.is_some()) }
            }
            Fault::Quarantined(reason) => RecordError::Quarantined { store, reason: reason.to_string() },
            Fault::TimedOut { unresolved, source } => RecordError::StoreLost { store, unresolved, source },
        };
        self.ended = Some(error.to_string());
        error
    }

    /// Fails unless a vote is of this term's identity and vote account.
    fn check_voter(&self, identity: Pubkey, vote_account: Pubkey) -> Result<(), RecordError> {
        if identity != self.fence.keys.identity() {
            return Err(RecordError::WrongIdentity { expected: self.fence.keys.identity(), found: identity });
        }
        let expected = self.fence.keys.vote_account();
        (vote_account == expected).then_some(()).ok_or(RecordError::WrongVoteAccount { expected, found: vote_account })
    }
}

type GuardedValue = (GuardedKey, Vec<u8>);

const RELEASED: &str = "it was given back";
