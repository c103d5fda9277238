//! Writes Alpenglow votes and leader slot claims in one transaction. Everything that has waited for the previous write
//! shares the next one, so the number of writes does not depend on the store's latency.

use {
    super::{LeaderSlotClaim, RecordedVotes, VoteStore},
    crate::{error::RecordError, votes::VoteDecision},
    tandem_fence::protocol::ClaimLeaderSlot,
    tandem_types::Slot,
};

/// The most decisions in one batch. Each changes one key, and etcd takes 128 operations in a transaction by default.
pub const BATCH_DECISIONS_MAX: usize = 64;

/// The requests for one transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch {
    /// Lists the leader slots to claim, in any order.
    pub leader_slots: Vec<Slot>,
    /// Lists the voter's decisions in the order in which it made them.
    pub decisions: Vec<VoteDecision>,
}

/// The result of a batch whose transaction is durable, or that needed none.
#[derive(Debug)]
pub struct RecordedBatch {
    /// Holds a claim for each requested slot that was still free, in ascending order.
    pub claims: Vec<LeaderSlotClaim>,
    /// Holds the result of each decision. A decision that fails the check does not hold back the others.
    pub votes: Vec<Result<RecordedVotes, RecordError>>,
}

impl VoteStore {
    /// Checks the batch, writes it under our term, and only then returns the values that allow signatures. After an
    /// error nothing of the batch may be signed.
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

    /// Records one decision in a transaction of its own.
    pub fn record_votes(&mut self, decision: VoteDecision) -> Result<RecordedVotes, RecordError> {
        let mut recorded = self.record_batch(Batch { decisions: vec![decision], ..Batch::default() })?;
        recorded.votes.pop().expect("invariant: each decision has a result")
    }

    /// Claims one leader slot in a transaction of its own.
    pub fn claim_leader_slot(&mut self, slot: Slot) -> Result<LeaderSlotClaim, RecordError> {
        let mut recorded = self.record_batch(Batch { leader_slots: vec![slot], ..Batch::default() })?;
        let watermark = self.watermark().unwrap_or(0);
        recorded.claims.pop().ok_or(RecordError::SlotNotAboveWatermark { slot, watermark })
    }
}
