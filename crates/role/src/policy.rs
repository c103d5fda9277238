//! Decides whether this machine should own the identity without an operator's command.
//!
//! The role machine carries the decision out, and checks that it is safe. A wrong decision costs a needless change of
//! owner and never a conflicting vote, because every claim is fenced.

#[cfg(test)]
mod tests;
mod text;

use {
    crate::config::{Config, ConfiguredRole, Failback, OnRestart},
    std::time::Duration,
    tandem_coordination::directives::Directives,
    tandem_fence::records::{Preference, ReleaseCause},
    tandem_monitor::observation::{Condition, Observation, OwnerEvidence},
};

/// Everything that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    pub config: &'a Config,
    /// The process that the store's owner record names.
    pub owner: Owner,
    /// The cause for which the owner released the identity, or `None` if the store shows no release.
    pub release: Option<ReleaseCause>,
    /// The operator's directives, or `None` if they cannot be read.
    pub directives: Option<&'a Directives>,
    /// Whether this process has neither claimed the identity nor left it to another machine yet.
    pub is_starting: bool,
    /// The monitor's evidence, which is about the term of `owner` or absent.
    pub observed: Observation,
}

/// The process that owns the identity, or that owned it last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    Nobody,
    /// This process, which has stood by for the given time.
    ThisProcess(Interruption, Duration),
    /// A process that ran on this machine and has ended.
    EarlierRun,
    /// A process with this machine's name, until the monitor can tell whether it still runs.
    Namesake,
    /// The process that this one is handing the identity to.
    Successor,
    Other(Preference),
}

/// The reason why this process stands by although the store names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// The process's claim succeeded in etcd, but the answer was lost.
    ClaimUnanswered,
    StoreLost,
    /// The process released the identity for another machine.
    HandedOver,
    /// The process could not vote, after this many earlier failures in a row.
    Failed(u32),
    /// The process stopped for a reason that an operator must look at, such as a twin or a refused command.
    Stopped,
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
    Retry,
    /// This process gave up the identity for a machine that has failed before the handover was complete.
    HandoverFailed,
    OwnerSilent,
    OwnerGaveUp,
    OwnerNotBack,
    OwnerUnhealthy,
}

/// The reason for standing by. Its `Display` text explains each variant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    NotRead,
    NoOwner,
    Silenced,
    WithAgave,
    Unreadable,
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
    use {
        Decision::Claim,
        Interruption::*,
        ReleaseCause::{Failure, Operator},
    };
    let Situation { config, owner, release, is_starting, observed, .. } = *situation;
    let Some(directives) = situation.directives else { return Decision::Wait(Wait::Unreadable) };
    let is_asked = is_starting && config.role == ConfiguredRole::Primary && !config.is_self_restart;
    let resumes = config.on_restart == OnRestart::Resume;
    match (owner, release) {
        _ if directives.fallback.seal.is_some() => Decision::Wait(Wait::WithAgave),
        _ if directives.silence.is_some() && (resumes || !is_asked) => Decision::Wait(Wait::Silenced),
        (Owner::ThisProcess(ClaimUnanswered, _), None) => Claim(Reason::ClaimFound),
        (Owner::ThisProcess(StoreLost, _), None) => Claim(Reason::StoreBack),
        (Owner::ThisProcess(HandedOver, waited), _) => {
            after(resume_delay(observed.latency), waited, Claim(Reason::HandoverFailed))
        }
        (Owner::ThisProcess(Failed(count), waited), _) => {
            after(OWN_FAILURE_DELAY + retry_delay(count), waited, Claim(Reason::Retry))
        }
        (Owner::Successor, None) if observed.owner.is_some_and(|seen| seen.is_dead) => Claim(Reason::HandoverFailed),
        (Owner::Successor, Some(Failure)) => Claim(Reason::HandoverFailed),
        (Owner::Namesake, _) if is_starting => Decision::Wait(Wait::HoldDown),
        (Owner::ThisProcess(..) | Owner::EarlierRun, _) if is_starting && resumes && release != Some(Operator) => {
            Claim(Reason::Restart)
        }
        (Owner::Other(other), None) if is_asked && !config.store_is_exclusive => match (config.failback, other) {
            (Failback::Preferred, Preference::Secondary) => Decision::Ask(Reason::Restart),
            (Failback::Preferred, Preference::Primary) => Decision::Wait(Wait::OtherPrimary),
            (Failback::Sticky, _) => Decision::Wait(Wait::Sticky),
        },
        _ if is_asked => Claim(Reason::Restart),
        (Owner::Nobody, _) => Decision::Wait(Wait::NoOwner),
        _ => match (observed.turn, &observed.owner) {
            (Some(turn), Some(seen)) => fail_over(situation, directives, seen, turn),
            (Some(_), None) => Decision::Wait(Wait::OwnerWorks),
            (None, _) => Decision::Wait(Wait::NotAutomatic),
        },
    }
}

/// Decides for a standby with `--failover auto`, whose priority makes it wait for `turn`.
fn fail_over(situation: &Situation<'_>, directives: &Directives, seen: &OwnerEvidence, turn: Duration) -> Decision {
    use {Condition::*, ReleaseCause::*};
    let Observation { latency, wall_clock, is_unfit, .. } = situation.observed;
    let claim = |delay, reason| after(turn.saturating_add(delay), seen.lasted, Decision::Claim(reason));
    let relieve = |delay| after(turn + delay, seen.lasted, Decision::Ask(Reason::OwnerUnhealthy));
    let exit_timeout = directives.exit.as_ref().and(situation.config.exit_timeout);
    match (situation.release, seen.condition) {
        _ if directives.hold.as_ref().is_some_and(|hold| hold.holds(wall_clock)) => Decision::Wait(Wait::Held),
        _ if !seen.store_answers => Decision::Wait(Wait::StoreSilent),
        (Some(Exit), Released) => {
            exit_timeout.map_or(Decision::Wait(Wait::Silenced), |it| claim(it, Reason::OwnerNotBack))
        }
        (Some(Operator | Exit | Silence), _) => Decision::Wait(Wait::Silenced),
        (_, Unknown) => Decision::Wait(Wait::HoldDown),
        (_, Released | Dead) if matches!(situation.owner, Owner::ThisProcess(..)) => {
            claim(OWN_FAILURE_DELAY, Reason::OwnerGaveUp)
        }
        (Some(Failure), Released | Dead) => claim(Duration::ZERO, Reason::OwnerGaveUp),
        (Some(Handover | Failback), Released) => claim(RESUME_AFTER + resume_delay(latency), Reason::OwnerGaveUp),
        (Some(_), _) | (None, Works | Released) => Decision::Wait(Wait::OwnerWorks),
        (None, VotesWithoutStore) => Decision::Wait(Wait::VotesArrive),
        (None, Dead) => Decision::Claim(Reason::OwnerSilent),
        (None, Behind | LosesVotes) => relieve(retry_delay(seen.failed_terms) + UNFIT_DELAY * u32::from(is_unfit)),
        (None, LosesRewards | LosesBlocks) if is_unfit => Decision::Wait(Wait::BothUnfit),
        (None, LosesBlocks) if seen.promotions_left == 0 => Decision::Wait(Wait::BudgetSpent),
        (None, LosesRewards | LosesBlocks) => relieve(Duration::ZERO),
    }
}

/// Returns how long an owner that has released the identity for another machine waits for that machine's claim.
pub(crate) fn resume_delay(latency: Duration) -> Duration {
    RESUME_AFTER + HANDOVER_CALLS * latency
}

/// Returns `decision` if the time that has `passed` has reached `delay`.
fn after(delay: Duration, passed: Duration, decision: Decision) -> Decision {
    if passed >= delay { decision } else { Decision::Wait(Wait::Delay(delay - passed)) }
}

/// Returns the delay after this many terms in a row have failed: 0, 2, 4, … 32 s.
fn retry_delay(failed_terms: u32) -> Duration {
    Duration::from_secs(if failed_terms == 0 { 0 } else { 1 << failed_terms.min(5) })
}

/// A machine that has asked for the identity claims it within this time and `HANDOVER_CALLS` store calls.
const RESUME_AFTER: Duration = Duration::from_millis(1_900);
const HANDOVER_CALLS: u32 = 5;
/// The delay by which a standby with a problem lets a healthy one go first.
const UNFIT_DELAY: Duration = Duration::from_millis(250);
/// The delay by which a failed owner lets other machines go first. Meanwhile it also hears of a duplicate instance.
const OWN_FAILURE_DELAY: Duration = Duration::from_secs(10);
