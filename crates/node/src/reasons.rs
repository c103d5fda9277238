//! Maps the causes of missed votes and lost leader slots to values of the metric label `reason`.

use {tandem_fence::error::RecordError, tandem_producer::AbandonReason, tandem_types::Slot, tandem_vote::HoldReason};

/// Returns the `reason` label for a leader slot without a block.
pub fn of_slot(why: AbandonReason) -> &'static str {
    match why {
        AbandonReason::Halted => "halted",
        AbandonReason::OtherFork => "other_fork",
        AbandonReason::Refused => "refused",
        AbandonReason::Unclaimed => "unclaimed",
        AbandonReason::Exists => "exists",
        AbandonReason::NotPropagated => "not_propagated",
        AbandonReason::Late => "late",
        AbandonReason::Slept => "slept",
    }
}

/// Returns the `reason` label for a withheld Tower vote, and the slot that was not voted for.
pub fn of_hold(hold: &HoldReason) -> (&'static str, Slot) {
    match *hold {
        HoldReason::LockedOut { slot, .. } => ("locked_out", slot),
        HoldReason::RootMissing { slot, .. } => ("root_missing", slot),
        HoldReason::Threshold { slot, .. } => ("threshold", slot),
        HoldReason::Switch { slot, .. } => ("switch", slot),
        HoldReason::DuplicateRollback { slot, .. } => ("duplicate", slot),
        HoldReason::NotPropagated { slot, .. } => ("not_propagated", slot),
    }
}

/// Returns the `reason` label for a vote that the vote store did not record.
pub fn of_refusal(error: &RecordError) -> &'static str {
    match error {
        RecordError::NotOwner { .. } => "not_owner",
        RecordError::Violation(_) | RecordError::SlotNotAboveWatermark { .. } => "illegal",
        RecordError::Contradicts(_) | RecordError::HistoryNotOpen => "illegal",
        RecordError::TooManyOpenSlots { .. } => "root_missing",
        RecordError::WrongIdentity { .. } | RecordError::WrongVoteAccount { .. } => "wrong_account",
        RecordError::NoKey { .. } => "no_key",
        RecordError::Fenced { .. } => "fenced",
        RecordError::StoreLost { .. } => "store_lost",
        RecordError::Quarantined { .. } => "quarantined",
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        tandem_fence::{kv::KvError, tower::check::Violation},
        tandem_node_state::Metrics,
        tandem_types::Pubkey,
    };

    /// Checks that the metrics declare every `reason` label of this module, since an undeclared one is not counted.
    #[test]
    fn each_reason_has_its_count() {
        let metrics = Metrics::default();
        let whys = [
            AbandonReason::Halted,
            AbandonReason::OtherFork,
            AbandonReason::Refused,
            AbandonReason::Unclaimed,
            AbandonReason::Exists,
            AbandonReason::NotPropagated,
            AbandonReason::Late,
            AbandonReason::Slept,
        ];
        whys.into_iter()
            .map(of_slot)
            .chain(["not_signed", "shred_limit"])
            .for_each(|why| metrics.leader_slots_lost.add(why));
        assert!(metrics.leader_slots_lost.all().iter().all(|(_, count)| *count == 1));

        let holds = [
            HoldReason::LockedOut { slot: 1, by: 0, until: 2 },
            HoldReason::RootMissing { slot: 1, root: 0 },
            HoldReason::Threshold { slot: 1, deep: 0, stake: 1, total: 3 },
            HoldReason::Switch { slot: 1, stake: 1, total: 3 },
            HoldReason::DuplicateRollback { slot: 1, duplicate: 0 },
            HoldReason::NotPropagated { slot: 1, own: 0 },
        ];
        let (store, reason) = (String::new(), String::new());
        let source = KvError::Unavailable { endpoint: String::new(), reason: String::new() };
        let (expected, found) = (Pubkey::default(), Pubkey::default());
        let errors = [
            RecordError::NotOwner { why: String::new() },
            RecordError::Violation(Violation::LastSlot { named: 1, last: None }),
            RecordError::WrongIdentity { expected, found },
            RecordError::NoKey { identity: expected },
            RecordError::Fenced { by: String::new(), successor: None },
            RecordError::StoreLost { store: String::new(), unresolved: false, source },
            RecordError::Quarantined { store, reason },
        ];
        let reasons = holds.iter().map(|hold| of_hold(hold).0).chain(errors.iter().map(of_refusal));
        reasons.chain(["not_signed"]).for_each(|why| metrics.votes_missed.add(why));
        assert!(metrics.votes_missed.all().iter().all(|(_, count)| *count == 1));
    }
}
