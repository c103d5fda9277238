//! Formats the role machine's effects as the test cases write them.

use {
    super::other_key,
    crate::event::{ClaimOrder, Effect, HandoverReport, NodeIdentity},
    tandem_types::Slot,
};

pub(super) fn report_text(report: &HandoverReport) -> String {
    let HandoverReport { role, term, last_vote_slot, slots_missed, other_owner } = report;
    let owner = other_owner.as_ref().map_or(String::new(), |host| format!(" owner={host}"));
    format!("{role} term={term} vote={} missed={slots_missed}{owner}", slot(*last_vote_slot))
}

fn claim_text(ClaimOrder { owner_revision, term_seen, options, .. }: &ClaimOrder) -> String {
    let handover = if options.handover.is_some() { " as handover" } else { "" };
    let condition = options.last_heartbeat.map_or(String::new(), |beat| format!(" if beat={beat}"));
    format!("over term={term_seen} rev={owner_revision}{handover}{condition}")
}

pub(super) fn slot(slot: Option<Slot>) -> String {
    slot.map_or("none".into(), |slot| slot.to_string())
}

pub(super) fn text(effect: &Effect) -> String {
    match effect {
        Effect::OpenStore { identity: other } if *other == other_key() => "open another".into(),
        Effect::OpenStore { .. } => "open".into(),
        Effect::ReadStore { .. } => "read".into(),
        Effect::WriteIntent { claim, deadline_ms } => {
            let from = claim.previous_host.as_ref().unwrap();
            format!("intent {from} term={} rev={} {deadline_ms}ms", claim.term_seen, claim.owner_revision)
        }
        Effect::Claim(claim) => format!("claim {}", claim_text(claim)),
        Effect::WriteSilence(claim) => format!("silence {}", claim_text(claim)),
        Effect::Promotion => "promote".into(),
        Effect::Adopt { source, .. } => format!("adopt {source:?}"),
        Effect::Unlock { term, leads_after: None } => format!("unlock {term}"),
        Effect::Unlock { term, leads_after: Some(slot) } => format!("unlock {term} after slot {slot}"),
        Effect::HaltLead { abandon: false } => "halt-lead".into(),
        Effect::HaltLead { abandon: true } => "abandon-lead".into(),
        Effect::HaltVote => "halt-vote".into(),
        Effect::Lock => "lock".into(),
        Effect::Release { term, .. } => format!("release {term}"),
        Effect::SwitchNodeIdentity(NodeIdentity::Active(_)) => "gossip-as identity".into(),
        Effect::SwitchNodeIdentity(NodeIdentity::Standby) => "gossip-as standby".into(),
        Effect::SwitchNodeIdentity(NodeIdentity::StandbyAs(_)) => "gossip-as other-key".into(),
        Effect::Reannounce => "reannounce".into(),
        Effect::Alarm { reason } => {
            assert!(!reason.is_empty(), "an alarm says why");
            "alarm".into()
        }
        Effect::Reply { request, outcome: Ok(report) } => format!("reply {} {}", request.0, report_text(report)),
        Effect::Reply { request, outcome: Err(refused) } => {
            assert!(!refused.reason.is_empty() && !refused.remedy.is_empty(), "a refusal says why and what to do");
            format!("refuse {} {:?}", request.0, refused.kind)
        }
        Effect::Exit { status, reason } => {
            assert!(!reason.is_empty(), "an exit says why");
            format!("exit {}", status.code())
        }
        Effect::Log(transition) => format!("{}->{}", transition.from, transition.to),
    }
}
