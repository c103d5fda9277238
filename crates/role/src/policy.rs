//! Decides whether this machine should own the identity without an operator's command.
//!
//! If the store answers, a machine could safely vote, and no operator has asked for silence, then the identity votes
//! within a bounded time. While its votes count, the owner does not change unasked.
//!
//! The role machine carries the decision out, and checks that it is safe. A wrong decision costs a needless change of
//! owner and never a conflicting vote, because every claim is fenced.

#[cfg(test)]
mod tests;
mod text;

use {
    crate::{
        auto::{Condition, Observation},
        config::{Config, ConfiguredRole, Failback, OnRestart},
    },
    std::time::Duration,
    tandem_fence::records::{Preference, ReleaseCause},
};

/// Everything that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    pub config: &'a Config,
    /// The process that the store's owner record names.
    pub owner: Owner,
    /// The cause for which the owner released the identity, or `None` if the store shows no release.
    pub release: Option<ReleaseCause>,
    /// Is true until this process has claimed the identity or has left it to another machine.
    pub is_starting: bool,
    /// How long a store call takes for the slowest machine.
    pub latency: Duration,
    /// The evidence that this standby has about the owner, or `None` without `--failover auto`.
    pub observed: Option<Observation>,
}

/// The process that owns the identity, or that owned it last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    Nobody,
    /// This process, which has stood by for the given time.
    ThisProcess(Interruption, Duration),
    /// A process that ran on this machine's ledger and has ended.
    EarlierRun,
    /// The process that this one is handing the identity to, which is silent for the given time.
    Successor(Duration),
    /// Another process. It may still run even if it has this machine's name.
    Other {
        has_same_name: bool,
        preference: Preference,
    },
}

/// The reason why this process stands by although the store names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// The process's claim succeeded in etcd, but the answer was lost.
    ClaimUnanswered,
    StoreLost,
    /// The process stopped voting for this cause. The store may have missed the release.
    SteppedDown(ReleaseCause),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Claim the identity without asking its owner.
    Claim(Reason),
    /// Take over by a planned handover, in which the owner finishes its leader slots.
    Ask(Reason),
    Wait(Wait),
}

/// The reason for taking the identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Restart,
    ClaimFound,
    StoreBack,
    /// This process gave up the identity for a machine that has failed before the handover was complete.
    HandoverFailed,
    OwnerSilent,
    OwnerGaveUp,
    OwnerUnhealthy,
}

/// The reason for standing by. Its `Display` text explains each variant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    NoOwner,
    Silenced,
    Sticky,
    OtherPrimary,
    NotAutomatic,
    Held,
    StoreSilent,
    HoldDown,
    OwnerWorks,
    VotesArrive,
    BothUnfit,
    BudgetSpent,
    /// This machine takes over if nothing changes for the given time.
    Delay(Duration),
}

/// Returns what this machine should do. The last owner goes first, then a primary that starts, then any standby.
pub fn decide(situation: &Situation<'_>) -> Decision {
    use {Decision::Claim, Interruption::*, ReleaseCause::*};
    let Situation { config, owner, release, is_starting, .. } = *situation;
    let is_starting_primary = is_starting && config.role == ConfiguredRole::Primary;
    let resumes = config.on_restart == OnRestart::Resume;
    match (owner, release) {
        (_, Some(Silence)) if resumes || !is_starting_primary => Decision::Wait(Wait::Silenced),
        (Owner::ThisProcess(ClaimUnanswered, _), None) => Claim(Reason::ClaimFound),
        (Owner::ThisProcess(StoreLost, _), None) => Claim(Reason::StoreBack),
        (Owner::ThisProcess(SteppedDown(Silence), _), _) => Decision::Wait(Wait::Silenced),
        (Owner::ThisProcess(SteppedDown(Handover | Failback), waited), _) => {
            after(resume_delay(situation.latency), waited, Claim(Reason::HandoverFailed))
        }
        (Owner::Successor(silent), None) if silent >= resume_delay(situation.latency) => Claim(Reason::HandoverFailed),
        (Owner::Successor(_), Some(Failure)) => Claim(Reason::HandoverFailed),
        (Owner::ThisProcess(..) | Owner::EarlierRun, _) if is_starting && resumes && release != Some(Operator) => {
            Claim(Reason::Restart)
        }
        _ if is_starting_primary => reclaim(situation),
        (Owner::Nobody, _) => Decision::Wait(Wait::NoOwner),
        _ => situation.observed.map_or(Decision::Wait(Wait::NotAutomatic), |seen| fail_over(situation, &seen)),
    }
}

/// Decides for a primary that has just started.
fn reclaim(situation: &Situation<'_>) -> Decision {
    let is_free = situation.release.is_some() || situation.config.store_is_exclusive;
    match (situation.owner, situation.config.failback) {
        (Owner::Nobody | Owner::ThisProcess(..) | Owner::EarlierRun, _) => Decision::Claim(Reason::Restart),
        (Owner::Successor(_), _) => Decision::Wait(Wait::OwnerWorks),
        _ if is_free => Decision::Claim(Reason::Restart),
        (Owner::Other { has_same_name: true, .. }, _)
        | (Owner::Other { preference: Preference::Secondary, .. }, Failback::Preferred) => {
            Decision::Ask(Reason::Restart)
        }
        (Owner::Other { .. }, Failback::Preferred) => Decision::Wait(Wait::OtherPrimary),
        (Owner::Other { .. }, Failback::Sticky) => Decision::Wait(Wait::Sticky),
    }
}

/// Decides for a standby with `--failover auto`. Only an owner whose votes count is protected for long.
fn fail_over(situation: &Situation<'_>, seen: &Observation) -> Decision {
    use {Decision::Claim, ReleaseCause::*};
    let relieve = Decision::Ask(Reason::OwnerUnhealthy);
    let turn = seen.turn + if seen.is_unfit { UNFIT_DELAY } else { Duration::ZERO };
    let decision = match (situation.release, seen.condition) {
        _ if seen.is_held => return Decision::Wait(Wait::Held),
        _ if !seen.store_answers => return Decision::Wait(Wait::StoreSilent),
        (Some(Operator | Exit | Silence), _) => return Decision::Wait(Wait::Silenced),
        (_, Condition::Unknown) => return Decision::Wait(Wait::HoldDown),
        (Some(Failure), _) => after(seen.turn, seen.lasted, Claim(Reason::OwnerGaveUp)),
        (Some(Handover | Failback), _) => {
            let delay = RESUME_AFTER + resume_delay(situation.latency) + seen.turn;
            after(delay, seen.lasted, Claim(Reason::OwnerGaveUp))
        }
        (None, Condition::Works | Condition::Released) => return Decision::Wait(Wait::OwnerWorks),
        (None, Condition::VotesWithoutStore) => return Decision::Wait(Wait::VotesArrive),
        (None, Condition::Dead) => Claim(Reason::OwnerSilent),
        (None, Condition::Behind | Condition::LosesVotes) => {
            after(turn + retry_delay(seen.failed_terms), seen.lasted, relieve)
        }
        (None, Condition::LosesBlocks) if seen.is_unfit => Decision::Wait(Wait::BothUnfit),
        (None, Condition::LosesBlocks) if seen.promotions_left == 0 => Decision::Wait(Wait::BudgetSpent),
        (None, Condition::LosesBlocks) => after(turn, seen.lasted, relieve),
    };
    match situation.owner {
        Owner::ThisProcess(_, waited) => after(OWN_FAILURE_DELAY, waited, decision),
        Owner::Nobody | Owner::EarlierRun | Owner::Successor(_) | Owner::Other { .. } => decision,
    }
}

/// Returns how long the old owner waits for a first write of the machine that it has handed the identity to.
pub(crate) fn resume_delay(latency: Duration) -> Duration {
    RESUME_AFTER + HANDOVER_CALLS * latency
}

/// Returns `decision` if the time that has `passed` has reached `delay`.
fn after(delay: Duration, passed: Duration, decision: Decision) -> Decision {
    if passed >= delay { decision } else { Decision::Wait(Wait::Delay(delay - passed)) }
}

/// Returns the delay after this many owners in a row have failed to get their votes counted: 0, 2, 4, … 32 s.
fn retry_delay(failed_terms: u32) -> Duration {
    Duration::from_secs(if failed_terms == 0 { 0 } else { 1 << failed_terms.min(5) })
}

/// A machine that has asked for the identity claims it within this time and `HANDOVER_CALLS` store calls.
const RESUME_AFTER: Duration = Duration::from_millis(1_900);
const HANDOVER_CALLS: u32 = 5;
/// A standby with a problem lets one without a problem go first.
const UNFIT_DELAY: Duration = Duration::from_millis(250);
/// A machine that has failed as the owner lets the others go first. Meanwhile it also hears of a duplicate instance.
const OWN_FAILURE_DELAY: Duration = Duration::from_secs(10);
