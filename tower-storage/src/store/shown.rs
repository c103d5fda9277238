//! What a refusal shows of the store in passing. It counts like a look: a person who later says that nothing is missing is held to it (I6).

use {
    super::{PromiseStore, patience::Patience},
    crate::tower::StoredTower,
    tandem_fence::{
        kv::{KvError, Txn, TxnReply},
        protocol::Fault,
        records::{OwnerRecord, Record, WindowRecord},
        votes::HistoryHead,
    },
    tandem_types::{Slot, Term},
};

#[derive(Default)]
pub(super) struct Shown {
    last_vote: Option<Slot>,
    watermark: Option<Slot>,
    term: Term,
}

impl PromiseStore {
    pub(super) fn ask(&mut self, txn: &Txn, patience: &mut Patience) -> (Result<TxnReply, KvError>, Shown) {
        let asked_at = self.pace.now();
        let deadline = patience.deadline(asked_at);
        let answer = match self.knowledge.store_id {
            Some(known) => self.kv.txn_in(known, txn, deadline),
            None => self.kv.txn(txn, deadline),
        };
        patience.ran(asked_at, deadline, self.pace.now());
        let shown = self.shown_by(&answer);
        (answer, shown)
    }

    /// Nothing, if this is no refusal. What cannot be read is passed over: the next look says so.
    fn shown_by(&self, answer: &Result<TxnReply, KvError>) -> Shown {
        let Some(refusal) = answer.as_ref().ok().filter(|reply| !reply.succeeded) else { return Shown::default() };
        let value = |key: String| Some(&refusal.reads.iter().flatten().find(|entry| entry.key == key)?.value);
        let inherited = self.seen.as_ref().and_then(|seen| seen.signed_by);
        let signers = [Some(self.identity), inherited].into_iter().flatten();
        let tower = value(self.keys.tower());
        let window = value(self.keys.window()).and_then(|bytes| WindowRecord::decode(bytes).ok());
        let votes = value(self.keys.votes()).and_then(|bytes| HistoryHead::decode(bytes).ok());
        let owner = value(self.keys.owner()).and_then(|bytes| OwnerRecord::decode(bytes).ok());
        Shown {
            last_vote: tower
                .and_then(|bytes| {
                    signers.filter_map(|signer| StoredTower::decode(bytes.clone(), &signer).ok()?.last_slot()).next()
                })
                .max(votes.and_then(|votes| votes.newest)),
            watermark: window.map(|window| window.watermark),
            term: owner.map_or(Term(0), |owner| owner.term),
        }
    }

    /// Remembers it, unless the store is not believed.
    pub(super) fn refused(&mut self, fault: Fault, shown: Shown) -> Fault {
        if let Fault::Fenced { .. } = &fault {
            self.newest_vote = self.newest_vote.max(shown.last_vote);
            self.highest_watermark = self.highest_watermark.max(shown.watermark);
            self.newest_term = self.newest_term.max(shown.term);
        }
        fault
    }
}
