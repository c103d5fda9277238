//! What a person says of a store that has lost something, or seems to: it is right as it is, or its record is given up, or begins anew.

use {
    super::{PromiseStore, StoreSnapshot},
    crate::{
        error::{NotForgotten, StoreError},
        known::Known,
    },
    tandem_fence::{hints::NoteRecord, protocol::Knowledge},
    tandem_types::Slot,
};

impl PromiseStore {
    /// A person says that this is the identity's store, whatever its id and revision: etcd was moved without a loss. Believed if
    /// it holds everything that was ever seen here; else all stays as it was.
    pub fn trust(&mut self) -> Result<StoreSnapshot, StoreError> {
        let before = self.known();
        self.quarantine = None;
        self.knowledge = Knowledge::default();
        self.kv.adopt();
        let read = self.read();
        if read.is_err() {
            self.take_back(&before);
        }
        read
    }

    /// What was known before a person's word counts again, and what the same store has shown since.
    fn take_back(&mut self, before: &Known) {
        let since = self.known();
        self.recall(before);
        if before.store_id.is_none_or(|id| since.store_id == Some(id)) {
            let quarantine = before.quarantine.clone().or(since.quarantine.clone());
            self.remember(&Known { quarantine, accepted: before.accepted, ..since });
        }
    }

    /// Exactly this is known, and no more.
    pub(super) fn recall(&mut self, known: &Known) {
        self.seen = None;
        self.knowledge = Knowledge { store_id: known.store_id, revision: known.revision };
        (self.newest_vote, self.highest_watermark) = (known.newest_vote, known.highest_watermark);
        (self.newest_term, self.accepted) = (known.term, known.accepted);
        self.quarantine = known.quarantine.clone();
        self.keys = self.keys.clone().of_chain(known.chain());
    }

    /// A person says that the chain has passed `slot`, and with it the lockouts of every vote that this store may have
    /// lost. Its tower goes, and what was seen of it; the next owner takes the chain's. No vote is cast up to that slot any more.
    ///
    /// True: another owner went on with this store, so that stays as it is, and only what was seen of it goes. That owner is at work, or the store
    /// has its vote for `voted_since`, which is newer than anything that was lost. `Err`: all stays as it was.
    pub fn forget_tower(
        &mut self,
        slot: Slot,
        voted_since: Option<Slot>,
        note: &NoteRecord,
    ) -> Result<bool, NotForgotten> {
        let forgotten = self.anew(|store| store.give_up(slot, voted_since, note))?;
        self.accepted = Some(slot);
        Ok(forgotten)
    }

    /// Of votes, where no other owner is at work: a person knows the last slot that the vote account has spoken of, and this store does not, or is older. Its
    /// record begins behind that slot.
    pub fn begin_after(&mut self, slot: Slot, note: &NoteRecord) -> Result<(), NotForgotten> {
        // What this machine has seen recorded may have been sent, though nobody has heard of it.
        let slot = slot.max(self.newest_vote.unwrap_or(0));
        self.anew(|store| {
            let owners = store.idle_owners()?.ok_or(NotForgotten::Owned)?;
            let done = store.begin_votes(&owners, slot)? && store.drop_tower(&owners, note)?;
            if done { Ok(()) } else { Err(NotForgotten::Changed) }
        })
    }

    /// What is known of the store begins anew, if that goes through.
    fn anew<T>(&mut self, act: impl FnOnce(&mut Self) -> Result<T, NotForgotten>) -> Result<T, NotForgotten> {
        let before = self.known();
        self.recall(&Known::default());
        self.kv.adopt();
        let done = self.select_chain().map_err(NotForgotten::from).and_then(|()| act(self));
        match &done {
            Ok(_) => self.tenure = Err("the store's record was given up".into()),
            Err(_) => self.take_back(&before),
        }
        done
    }

    fn give_up(&mut self, slot: Slot, voted_since: Option<Slot>, note: &NoteRecord) -> Result<bool, NotForgotten> {
        // One at work would find its records changed, and stop. Whoever takes them over is bound by them and by `accepted`.
        let Some(owners) = self.idle_owners()? else { return Ok(true) };
        if voted_since.is_some() {
            if self.read().is_ok_and(|found| found.facts().last_vote >= voted_since) {
                return Ok(true);
            }
            self.recall(&Known::default());
            self.select_chain()?;
        }
        // Votes first: to have given up slots for nothing does no harm.
        let done = self.close_votes(&owners, slot)? && self.drop_tower(&owners, note)?;
        if done { Ok(false) } else { Err(NotForgotten::Changed) }
    }
}
