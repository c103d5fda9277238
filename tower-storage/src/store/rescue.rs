//! Rebuilds the vote store from the only surviving member of a three-member etcd, for `validator pair rescue`.
//!
//! That member may lack the newest writes, because the other two were a quorum without it. So before any validator may
//! connect, votes and blocks are forbidden up to a slot that the dead voting machine cannot have passed.

use {
    super::{ClaimRequest, VoteStore, claim::Purpose},
    crate::error::{ClaimError, RecoverError, StoreError},
    std::collections::BTreeMap,
    tandem_coordination::{fallback::FallbackSeal, hints::NoteRecord, legacy::RESCUE_HOST},
    tandem_fence::{
        error::RecordError,
        kv::{KeyValue, Op, Txn},
        records::ReleaseCause,
    },
    tandem_types::{Slot, Term, UnixMillis},
};

#[derive(Debug, thiserror::Error)]
pub enum RescueError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Tower(#[from] RecoverError),
}

/// Returns the transactions that put the old store's keys into an empty one. Keys that were written together stay
/// together, and heartbeats and presence records are left out, because their leases are gone.
pub fn copy_for_rescue(entries: Vec<KeyValue>) -> Vec<Txn> {
    let mut by_revision: BTreeMap<u64, Txn> = BTreeMap::new();
    for KeyValue { key, value, mod_revision } in entries {
        if !key.ends_with("/alive") && !key.contains("/machine/") {
            by_revision.entry(mod_revision).or_default().then.push(Op::Put { key, value });
        }
    }
    by_revision.into_values().collect()
}

impl VoteStore {
    /// Forbids votes and blocks up to shortly after `tip`, and returns the last forbidden slot. `tip` is the cluster's
    /// tip at a moment after the voting machine died. Under Tower BFT it drops the stored tower instead of forbidding
    /// votes, so the identity's next owner waits for the lockouts to expire.
    pub fn rescue(&mut self, tip: Slot, is_alpenglow: bool, at: UnixMillis) -> Result<Slot, RescueError> {
        let snapshot = self.read()?;
        let closed = tip.saturating_add(SLOTS_AHEAD_MAX);
        let reason = format!("rescue: two etcd members were lost; slots up to {closed} are closed");
        let request = ClaimRequest::of_command(&snapshot, RESCUE_HOST, tip, reason.clone(), at);
        // The last member may have missed agave's start, so an operator must confirm that agave stays off.
        let seal = FallbackSeal::unknown();
        let purpose = if snapshot.facts().is_with_agave() { Purpose::Fallback(&seal) } else { Purpose::Use };
        self.claim_for(&ClaimRequest { term_seen: Term(request.term_seen.0 + TERMS_AHEAD_MAX), ..request }, purpose)?;
        if self.watermark() < Some(closed) {
            drop(self.claim_leader_slot(closed)?);
        }
        if is_alpenglow {
            self.as_owner(|term, client| term.close_history(client, closed))?;
        }
        self.explain(ReleaseCause::Failure, "the store was rescued");
        self.release(at)?;
        if !is_alpenglow {
            self.forget_tower(closed, None, &NoteRecord { at, by: RESCUE_HOST.to_owned(), what: reason })?;
        }
        Ok(closed)
    }
}

/// The number of slots past the tip in which `validator pair rescue` forbids votes and blocks. The dead machine may
/// have reserved 16 slots plus a leader window ahead, and the surviving machine's tip may lag by 8 slots.
const SLOTS_AHEAD_MAX: Slot = 32;
/// The number of ownership terms that `validator pair rescue` skips. The surviving etcd member may have missed the
/// latest takeovers, whose term numbers must not be reused.
const TERMS_AHEAD_MAX: u64 = 16;

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            store::{
                tests::{claim, owner},
                vote_tests::{beginner, decision},
            },
            testing::{SharedKv, open},
        },
        std::time::Duration,
        tandem_bls::Vote::Skip,
        tandem_fence::kv::Kv,
    };

    fn copy_of(kv: &SharedKv) -> SharedKv {
        let all = Txn { then: vec![Op::GetPrefix { prefix: String::new(), limit: 1_000 }], ..Txn::default() };
        let (entries, mut copy) = (kv.clone().txn(&all, Duration::MAX).unwrap().reads.concat(), SharedKv::new());
        copy_for_rescue(entries).iter().for_each(|txn| drop(copy.txn(txn, Duration::MAX).unwrap()));
        copy
    }

    #[test]
    fn nothing_that_the_last_member_has_missed_can_be_contradicted() {
        let kv = SharedKv::new();
        let mut lost = beginner(&kv, 1, 7);
        let copy = copy_of(&kv);
        drop(lost.record_votes(decision(&[Skip { slot: 20 }], 7)).unwrap());
        drop(lost.claim_leader_slot(36).unwrap());
        assert_eq!(open(&copy, 2).rescue(20, true, UnixMillis(1)).unwrap(), 52);

        let mut survivor = open(&copy, 3);
        survivor.remember(&lost.known().of_another_store());
        assert!(claim(&mut survivor).term > Term(TERMS_AHEAD_MAX));
        assert!(survivor.claim_leader_slot(36).is_err());
        survivor.open_history(0).unwrap();
        assert!(survivor.record_votes(decision(&[Skip { slot: 52 }], 7)).is_err());
        assert!(survivor.record_votes(decision(&[Skip { slot: 53 }], 7)).is_ok());
    }

    #[test]
    fn an_outdated_tower_is_dropped() {
        let kv = SharedKv::new();
        owner(&kv, 1, &[1, 2]);
        let copy = copy_of(&kv);
        open(&copy, 2).rescue(20, false, UnixMillis(1)).unwrap();
        let facts = open(&copy, 3).read().unwrap().facts();
        assert_eq!((facts.has_record, facts.watermark), (false, Some(52)));
    }
}
