//! Ends this process's ownership of the identity: releases it, or completes the audit entry after a planned handover.

use {
    super::{OperationError, VoteStore},
    crate::error::StoreError,
    tandem_fence::{
        protocol::{CompleteLog, Fault, Release},
        records::LogRecord,
    },
    tandem_types::UnixMillis,
};

impl VoteStore {
    /// Releases the identity. Lock the signing keys first. Whatever the result, this process records nothing more.
    pub fn release(&mut self, at: UnixMillis) -> Result<(), StoreError> {
        let is_handed_over = self.handed_over.is_some();
        let owned_term = match std::mem::replace(&mut self.owned_term, Err("it was given back".to_owned())) {
            Ok(owned_term) => owned_term,
            Err(why) => {
                self.owned_term = Err(why);
                self.handed_over.take().ok_or(StoreError::NotOwner)?
            }
        };
        let log = LogRecord {
            released_at: Some(at),
            last_vote_slot: owned_term.last_vote(),
            watermark: owned_term.held.watermark.max(owned_term.leader_slots.highest()),
            ..owned_term.log
        };
        let (fence, highest_used) = (owned_term.held.fence, owned_term.leader_slots.highest().unwrap_or(0));
        let release = Release::new(&self.keys, fence, &owned_term.owner, &log);
        let release = release.giving_back(&self.keys, &owned_term.held, highest_used, self.retry_clock.nonce());
        match (!is_handed_over).then(|| self.drive(release)) {
            Some(Err(OperationError::Fault(Fault::Fenced { owner: Some(owner) }))) if owner.handover.is_some() => {}
            Some(released) => return released.map_err(|ended| self.store_error(ended)),
            None => {}
        }
        self.answered(CompleteLog::new(&self.keys, fence, &log))
    }

    /// Sets the reason that the next release of the identity writes to the audit log.
    pub fn explain(&mut self, reason: String) {
        if let Some(owned_term) = self.owned_term.as_mut().ok().or(self.handed_over.as_mut()) {
            owned_term.log.ended = Some(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::super::{
            ClaimRequest, HeartbeatStatus,
            tests::{claim, owner, record},
        },
        crate::{
            error::{ClaimError, RecordError},
            testing::{SharedKv, open, request},
        },
        std::time::Duration,
        tandem_fence::protocol::ClaimOptions,
        tandem_types::UnixMillis,
    };

    #[test]
    fn only_a_planned_handover_lets_the_old_owner_complete_its_audit_entry() {
        for (is_planned, has_noticed) in [(true, true), (true, false), (false, true), (false, false)] {
            let kv = SharedKv::new();
            let (mut old, mut new) = (owner(&kv, 1, &[1, 2]), open(&kv, 2));
            let options = ClaimOptions { handover: is_planned.then(String::new), ..ClaimOptions::default() };
            let snapshot = new.read().unwrap();
            new.claim(ClaimRequest { options, ..request(&snapshot) }).unwrap();
            if has_noticed {
                let Err(RecordError::Fenced { successor, .. }) = record(&mut old, 3) else { panic!("not fenced") };
                assert_eq!(successor.is_some(), is_planned);
            }
            old.explain("why".into());
            assert_eq!(old.release(UnixMillis(5)).is_ok(), is_planned);
            let entry = new.history().unwrap().remove(0);
            let expected = is_planned.then(|| ("why".to_owned(), 2));
            assert_eq!(entry.ended.zip(entry.last_vote_slot), expected);
            assert!(record(&mut new, 3).is_ok() && !new.read().unwrap().owner.unwrap().released);
        }
    }

    #[test]
    fn a_claim_that_compares_the_heartbeat_fails_against_a_living_owner() {
        let kv = SharedKv::new();
        let (heartbeat_writer, mut standby) = (claim(&mut open(&kv, 1)).heartbeat_writer, open(&kv, 2));
        for is_alive in [true, false] {
            let snapshot = standby.read().unwrap();
            if is_alive {
                let sign = HeartbeatStatus { beat: 1, tip: 0, may_vote: true, finalizes: true };
                heartbeat_writer.beat(&mut kv.clone(), Duration::from_secs(1), sign, UnixMillis(0)).unwrap();
            }
            let options = ClaimOptions { last_heartbeat: Some(snapshot.beat), ..ClaimOptions::default() };
            let claimed = standby.claim(ClaimRequest { options, ..request(&snapshot) });
            assert_eq!((claimed.is_ok(), matches!(claimed, Err(ClaimError::Refused(_)))), (!is_alive, is_alive));
        }
    }
}
