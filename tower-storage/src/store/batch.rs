//! Records Alpenglow votes and reserves leader slots in one vote store transaction. All requests that arrive during a
//! write are batched into the next one, so a slow vote store does not build up a queue of writes.

use {
    super::{LeaderSlotClaim, RecordedVotes, VoteStore},
    crate::{error::RecordError, votes::VoteDecision},
    tandem_fence::protocol::ClaimLeaderSlot,
    tandem_types::Slot,
};

/// The most vote decisions per etcd transaction. Most change one key, and etcd allows 128 operations by default.
pub const BATCH_DECISIONS_MAX: usize = 64;

/// The votes to record and the leader slots to reserve in one vote store transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    /// The leader slots to reserve for block production, in any order.
    pub leader_slots: Vec<Slot>,
    /// The vote decisions to record, in the order in which the voter made them.
    pub decisions: Vec<VoteDecision>,
}

/// The result of a batch of votes and leader slots, after it was written durably or needed no write.
#[derive(Debug)]
pub struct RecordedBatch {
    /// A permit to sign a block for each requested leader slot that was still unused, in ascending order.
    pub claims: Vec<LeaderSlotClaim>,
    /// The result of each vote decision. One that fails the safety check does not block the others.
    pub votes: Vec<Result<RecordedVotes, RecordError>>,
}

impl VoteStore {
    /// Checks votes and leader slots, writes them if we still own the identity, and only then returns the proofs that
    /// allow signing. After an error nothing of the batch may be signed.
    pub fn record_batch(&mut self, batch: Batch) -> Result<RecordedBatch, RecordError> {
        let Batch { mut leader_slots, decisions } = batch;
        assert!(decisions.len() <= BATCH_DECISIONS_MAX, "a batch fits into one transaction");
        let owned_term = self.owned_term()?;
        let (held, highest) = (owned_term.held, owned_term.leader_slots.highest());
        leader_slots.retain(|slot| Some(*slot) > highest);
        leader_slots.sort_unstable();
        leader_slots.dedup();
        let claim =
            leader_slots.last().map(|slot| ClaimLeaderSlot::new(&self.keys, &held, *slot, self.retry_clock.nonce()));
        let watermark = claim.as_ref().map(ClaimLeaderSlot::watermark);
        let (update, checked) = self.check_decisions(decisions);
        let revision = match (update, claim) {
            (Some(update), claim) => self.write_votes(&held, update, claim.as_ref())?,
            (None, Some(claim)) => self.write(claim)?,
            (None, None) => {
                let refusals = checked.into_iter().filter_map(Result::err);
                return Ok(RecordedBatch { claims: Vec::new(), votes: refusals.map(Err).collect() });
            }
        };
        if watermark.is_some() {
            let owned_term = self.owned_term_mut()?;
            owned_term.held.window_revision = revision;
            owned_term.held.watermark = watermark;
            self.highest_watermark = self.highest_watermark.max(watermark);
        }
        let at = self.place(held.fence.term, revision);
        let claims = leader_slots.into_iter().map(|slot| self.issue_claim(slot, at)).collect::<Result<_, _>>()?;
        let votes = checked.into_iter().map(|votes| self.issue_recorded_votes(votes?, at)).collect();
        Ok(RecordedBatch { claims, votes })
    }

    /// Checks and records the Alpenglow votes of one decision, without batching them with other vote store writes.
    pub fn record_votes(&mut self, decision: VoteDecision) -> Result<RecordedVotes, RecordError> {
        let mut recorded = self.record_batch(Batch { decisions: vec![decision], ..Batch::default() })?;
        recorded.votes.pop().expect("invariant: each decision has a result")
    }

    /// Reserves one leader slot for block production, in a separate vote store transaction.
    pub fn claim_leader_slot(&mut self, slot: Slot) -> Result<LeaderSlotClaim, RecordError> {
        let mut recorded = self.record_batch(Batch { leader_slots: vec![slot], ..Batch::default() })?;
        let watermark = self.watermark().unwrap_or(0);
        recorded.claims.pop().ok_or(RecordError::SlotNotAboveWatermark { slot, watermark })
    }
}
