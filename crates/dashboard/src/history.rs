//! Groups an epoch's slots into buckets for the dashboard's charts, and counts the votes and blocks lost per failover.

use {
    super::votes::{DECIDED_AFTER, VoteOutcome, VoteOutcomes},
    serde::Serialize,
    std::ops::Range,
    tandem_admin::store_inspector::{report::HistoryEntry, terms::SlotCounts},
    tandem_status::earnings::BlockEarnings,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// The outcomes of the identity's votes and leader slots in finalized slots.
pub struct SlotRecords<'a> {
    pub votes: &'a VoteOutcomes,
    /// The identity's finalized leader slots in ascending order, whichever machine of the failover pair led them.
    pub leader_slots: &'a [LeaderSlot],
    /// The first slot that `leader_slots` covers.
    pub leader_slots_from: Slot,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderSlot {
    pub slot: Slot,
    pub has_block: bool,
}

#[derive(Debug, Serialize)]
pub struct Bucket {
    #[serde(flatten)]
    pub counts: SlotCounts,
    /// The fees and tips of this machine's finalized blocks in the bucket's slots, in lamports.
    pub earned: u64,
}

/// One takeover of the validator identity by a machine, with the votes and blocks that it cost.
#[derive(Debug, Serialize)]
pub struct Handover {
    pub term: u64,
    pub at_unix_ms: u64,
    pub slot: Slot,
    pub from: Option<String>,
    pub to: String,
    pub reason: String,
    /// The landed and missed votes and blocks around the takeover. Counts saved in the failover history are preferred,
    /// because this process may not have been running then.
    pub cost: Option<SlotCounts>,
    /// Whether the counts of votes and blocks that were missed around the takeover can no longer grow.
    pub is_cost_final: bool,
}

impl SlotRecords<'_> {
    /// Counts the landed and missed votes, and the produced and skipped blocks, in `slots`.
    pub fn count(&self, slots: Range<Slot>) -> SlotCounts {
        let mut counts =
            SlotCounts { first_slot: slots.start, slots: slots.end.saturating_sub(slots.start), ..Default::default() };
        for slot in slots.clone() {
            match self.votes.at(slot) {
                VoteOutcome::Landed => counts.landed += 1,
                VoteOutcome::Missed => counts.missed += 1,
                VoteOutcome::Unseen => counts.unseen += 1,
                VoteOutcome::Undecided => {}
            }
        }
        let later = &self.leader_slots[self.leader_slots.partition_point(|own| own.slot < slots.start)..];
        for own in later.iter().take_while(|own| own.slot < slots.end) {
            *(if own.has_block { &mut counts.produced } else { &mut counts.skipped }) += 1;
        }
        counts
    }

    /// Divides `slots` into at most [`BUCKETS_MAX`] buckets. Their width is a power of two, so it seldom changes.
    pub fn buckets(&self, slots: Range<Slot>, blocks: &[BlockEarnings]) -> Vec<Bucket> {
        let width = slots.end.saturating_sub(slots.start).div_ceil(BUCKETS_MAX).next_power_of_two();
        let width = width.max(NUM_CONSECUTIVE_LEADER_SLOTS);
        let bucket = |first: Slot| Bucket { counts: self.count(first..slots.end.min(first + width)), earned: 0 };
        let mut buckets: Vec<Bucket> = slots.clone().step_by(width as usize).map(bucket).collect();
        for block in blocks.iter().filter(|block| block.is_finalized && slots.contains(&block.slot)) {
            let earned = &mut buckets[((block.slot - slots.start) / width) as usize].earned;
            *earned =
                [block.signature_fees, block.priority_fees, block.tips].into_iter().fold(*earned, u64::saturating_add);
        }
        buckets
    }

    /// Lists each takeover of the identity with its missed votes and blocks, oldest first. No slot is counted twice.
    pub fn handovers(&self, entries: &[HistoryEntry]) -> Vec<Handover> {
        let mut claims: Vec<_> =
            entries.iter().filter_map(|entry| Some((entry.term?, entry.slot_at_claim?, entry))).collect();
        claims.sort_by_key(|(term, ..)| *term);
        // A return from agave takes several terms, and its whole cost belongs to the last one.
        let newest = claims.last().map(|(term, ..)| *term);
        claims.retain(|(term, _, entry)| !entry.is_return_step() || Some(*term) == newest);
        let (mut handovers, mut counted_until) = (Vec::new(), self.leader_slots_from);
        for (index, &(term, slot, entry)) in claims.iter().enumerate() {
            let next_claim = claims.get(index + 1).map_or(Slot::MAX, |(_, next, _)| *next);
            let has_cost = entry.previous_host.is_some() && slot >= self.leader_slots_from;
            let slots = has_cost.then(|| self.slots_around(slot, counted_until..next_claim));
            counted_until = slots.as_ref().map_or(counted_until.max(slot), |slots| slots.end);
            handovers.push(Handover {
                term,
                at_unix_ms: entry.at_unix_ms,
                slot,
                from: entry.previous_host.clone(),
                to: entry.host.clone(),
                reason: entry.what.clone(),
                is_cost_final: entry.cost.is_some() || counted_until.saturating_add(DECIDED_AFTER) <= self.votes.end(),
                cost: entry.cost.or_else(|| slots.map(|slots| self.count(slots))),
            });
        }
        handovers
    }

    /// Returns the slots whose missed votes are blamed on the identity's takeover at slot `claim`: from 4 slots before
    /// it to 8 after, extended both ways to the nearest landed vote so that the whole outage is included.
    fn slots_around(&self, claim: Slot, limits: Range<Slot>) -> Range<Slot> {
        let is_without_vote = |slot| matches!(self.votes.at(slot), VoteOutcome::Missed | VoteOutcome::Undecided);
        let mut first = claim.saturating_sub(NUM_CONSECUTIVE_LEADER_SLOTS).max(limits.start);
        let mut recent = claim.saturating_sub(LATE_VOTE_SLOTS).max(limits.start)..=first;
        first = recent.rfind(|slot| self.votes.at(*slot) == VoteOutcome::Missed).unwrap_or(first);
        while first > limits.start && is_without_vote(first) {
            first -= 1;
        }
        let mut last = claim.saturating_add(2 * NUM_CONSECUTIVE_LEADER_SLOTS);
        while last < limits.end && is_without_vote(last) {
            last += 1;
        }
        first..last.saturating_add(1).min(limits.end).max(first)
    }
}

const BUCKETS_MAX: u64 = 128;
/// How many slots before a failover are searched for missed votes. The new machine still lands late votes for up to
/// eight slots before its takeover, so the last missed vote may lie further back than that.
const LATE_VOTE_SLOTS: u64 = 16;

#[cfg(test)]
mod tests {
    use {super::*, crate::votes::tests::lines, tandem_status::slots::InclusionOutcome};

    fn votes(seen: Range<Slot>, missed: Range<Slot>) -> VoteOutcomes {
        let mut votes = VoteOutcomes::default();
        votes.record(&lines(seen, Some(InclusionOutcome::Paid)), false);
        votes.record(&lines(missed, Some(InclusionOutcome::Lost)), false);
        votes
    }

    fn claim(term: u64, slot: Slot) -> HistoryEntry {
        HistoryEntry {
            at_unix_ms: term,
            host: "new".into(),
            term: Some(term),
            what: "set-identity".into(),
            previous_host: (term > 1).then(|| "old".into()),
            slot_at_claim: Some(slot),
            ..HistoryEntry::default()
        }
    }

    #[test]
    fn a_whole_epoch_fits_a_small_answer_and_every_slot_is_counted_once() {
        let epoch = 432_000..864_000;
        let votes = votes(500_000..864_000, 600_000..600_042);
        let leader_slots: Vec<_> =
            epoch.clone().step_by(10).map(|slot| LeaderSlot { slot, has_block: slot % 1_000 != 0 }).collect();
        let records = SlotRecords { votes: &votes, leader_slots: &leader_slots, leader_slots_from: 0 };
        let block = |slot, is_finalized| BlockEarnings { slot, is_finalized, tips: 5, ..Default::default() };
        let blocks = [block(7, true), block(432_000, true), block(500_000, false), block(863_999, true)];
        let buckets = records.buckets(epoch, &blocks);
        let sum = |field: fn(&Bucket) -> u64| buckets.iter().map(field).sum::<u64>();
        assert_eq!([sum(|b| b.counts.slots), sum(|b| b.counts.unseen)], [432_000, 68_000]);
        assert_eq!([sum(|b| b.counts.landed), sum(|b| b.counts.missed)], [363_958, 42]);
        assert_eq!([sum(|b| b.counts.produced), sum(|b| b.counts.skipped), sum(|b| b.earned)], [42_768, 432, 10]);
        assert!(serde_json::to_vec(&buckets).unwrap().len() < 16 << 10);
    }

    #[test]
    fn a_failover_costs_the_whole_outage_and_a_clean_handover_nothing() {
        let votes = votes(100..1_000, 400..460);
        let leader_slots = [300, 420, 421, 700].map(|slot| LeaderSlot { slot, has_block: slot == 300 });
        let records = SlotRecords { votes: &votes, leader_slots: &leader_slots, leader_slots_from: 20 };
        let claims = [claim(1, 0), claim(2, 10), claim(3, 50), claim(4, 300), claim(5, 450), claim(6, 990)];
        let handovers = records.handovers(&claims);
        let costs = handovers.iter().map(|handover| handover.cost.map(|cost| (cost.missed, cost.skipped, cost.unseen)));
        let (unseen, free) = (Some((0, 0, 13)), Some((0, 0, 0)));
        assert_eq!(Vec::from_iter(costs), [None, None, unseen, free, Some((60, 2, 0)), free]);
        assert!(handovers[4].is_cost_final && !handovers[5].is_cost_final);
    }

    #[test]
    fn late_votes_of_the_new_owner_do_not_hide_the_outage() {
        let votes = votes(100..1_000, 400..442);
        let records = SlotRecords { votes: &votes, leader_slots: &[], leader_slots_from: 0 };
        assert_eq!(records.handovers(&[claim(2, 450)])[0].cost.unwrap().missed, 42);
    }

    #[test]
    fn a_return_from_agave_is_one_handover_with_the_whole_cost() {
        let votes = votes(100..1_000, 400..410);
        let records = SlotRecords { votes: &votes, leader_slots: &[], leader_slots_from: 0 };
        let leave = HistoryEntry { host: "agave on c".into(), ..claim(2, 200) };
        let lift = HistoryEntry { host: leave.host.clone(), previous_host: Some(leave.host.clone()), ..claim(3, 408) };
        let handovers = records.handovers(&[leave, lift, claim(4, 409)]);
        assert_eq!(Vec::from_iter(handovers.iter().map(|it| (it.term, it.cost.unwrap().missed))), [(2, 0), (4, 10)]);
    }

    #[test]
    fn two_claims_in_one_outage_share_its_cost() {
        let votes = votes(100..1_000, 400..460);
        let records = SlotRecords { votes: &votes, leader_slots: &[], leader_slots_from: 0 };
        // After a cluster restart, a later term can have a lower slot.
        let handovers = records.handovers(&[claim(2, 420), claim(3, 450), claim(4, 800), claim(5, 200)]);
        assert_eq!(Vec::from_iter(handovers.iter().map(|handover| handover.cost.unwrap().missed)), [50, 10, 0, 0]);
    }
}
