//! The health check of whether the validator produces blocks in its leader slots.

use {
    super::{
        evidence::{Chain, Evidence, Owner},
        fallback::WHILE_WITH_AGAVE,
    },
    crate::{
        check::{Check, Level, bad, fine, unknown, warn},
        problem::ProblemKind,
    },
    tandem_types::NUM_CONSECUTIVE_LEADER_SLOTS,
};

/// Checks block production. `voting` is the result of the voting check, which knows if a machine owns the identity.
pub(super) fn check(evidence: &Evidence, voting: Level) -> Check {
    let host = evidence.owner.name();
    match (&evidence.owner, voting) {
        (Owner::Active { .. }, _) | (Owner::Unknown, Level::Fine) => {}
        (_, Level::Bad) => return bad("no machine is ready to make the next block", SEE_VOTING),
        (_, Level::Fine | Level::Warn) => return unknown("no machine is known to make blocks yet", SEE_VOTING),
    }
    if let Some(problem) = evidence.owner.problem(&[ProblemKind::PortUnreachable, ProblemKind::WrongAddress]) {
        return bad(format!("{host} will lose blocks or transactions: {}", problem.what), &problem.remedy);
    }
    if evidence.chain != Chain::Current {
        return unknown("this machine sees no current blocks, so it cannot tell whether ours are made", SEE_VOTING);
    }
    let slots = &evidence.leader_slots;
    let skipped = slots.iter().rev().take_while(|slot| !slot.has_block).count();
    if skipped >= WINDOW {
        let text = format!("the last {skipped} leader slots were skipped");
        let remedy = format!("the log of {host} gives the cause of each; hand over if the standby is ready");
        let remedy = evidence.with_agave().map_or(remedy.as_str(), |_| WHILE_WITH_AGAVE);
        return if skipped >= 2 * WINDOW { bad(format!("NO BLOCKS: {text}"), remedy) } else { warn(text, remedy) };
    }
    let tips = [ProblemKind::BlockEngineDisconnected, ProblemKind::BuilderFeeTooHigh, ProblemKind::TipCrankFailed];
    if let Some(problem) = evidence.owner.problem(&tips) {
        return warn(format!("{host} makes blocks without bundles: {}", problem.what), &problem.remedy);
    }
    if let Some(problem) = evidence.owner.problem(&[ProblemKind::BamDisconnected]) {
        return warn(format!("{host} makes blocks without BAM: {}", problem.what), &problem.remedy);
    }
    let latest = &slots[slots.len().saturating_sub(2 * WINDOW)..];
    let made: Vec<_> = latest.iter().filter(|slot| slot.has_block).collect();
    match (made.last(), evidence.next_leader_slot) {
        (Some(last), _) => fine(format!(
            "{} of the last {} leader slots have a block, last in slot {}",
            made.len(),
            latest.len(),
            last.slot
        )),
        (None, None) if slots.is_empty() => fine("the identity has no leader slot left in this epoch"),
        (None, next) => {
            let next = next.map_or(String::new(), |slot| format!("; the next leader slot is {slot}"));
            unknown(format!("no recent block of the identity is finalized yet{next}"), "wait for the next leader slot")
        }
    }
}

const WINDOW: usize = NUM_CONSECUTIVE_LEADER_SLOTS as usize;
const SEE_VOTING: &str = "see the voting check";
