//! The watchdog's verdicts, and their wording for the log and `failover status`.

use {
    super::{Standing, Watchdog},
    tandem_fence::hints::ReleaseCause,
    tandem_types::{Term, Tick},
};

/// The reason for which a standby promotes itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trigger {
    /// The owner is silent and its votes are missing. The standby claims without asking it.
    Silent,
    /// The owner has released the identity, and no operator decided that.
    Released,
    /// The owner runs, but its votes or blocks do not reach the chain. The standby asks it for a planned handover.
    Unhealthy,
}

impl Trigger {
    /// Returns the reason that is written to the audit log and to a request for a handover.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Silent => "automatic: the owner is silent",
            Self::Released => "automatic: the owner gave up",
            Self::Unhealthy => "automatic: the owner's votes or blocks do not reach the chain",
        }
    }
}

/// What the watchdog would do now. [`Watchdog::explain`] describes each variant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// This node takes over from the owner of this term.
    Promote(Term, Trigger),
    NotStandingBy,
    Held,
    NotAble,
    StoreSilent,
    HoldDown,
    NoOwner,
    JustReleased,
    OwnerSpeaks,
    OwnerMayRecover,
    BothUnfit,
    VotesLand,
    BudgetSpent,
    Tried,
}

impl Watchdog {
    /// Describes what the owner has done to be replaced, with the measured figures.
    pub fn evidence(&self, now: Tick, trigger: Trigger) -> String {
        let cause = self.owner.and_then(|owner| owner.release?.cause);
        match trigger {
            Trigger::Silent => format!(
                "is taken for dead (it has written nothing for {} ms in which the store answered; {})",
                self.silence.counted().as_millis(),
                self.missing_votes(now).map_or("its votes still land".to_owned(), |missing| missing.to_string()),
            ),
            Trigger::Released if cause == Some(ReleaseCause::Failback) => {
                "released the identity for a primary that has not claimed it".to_owned()
            }
            Trigger::Released => "gave up the identity without an operator's decision".to_owned(),
            Trigger::Unhealthy => "reports that its votes or blocks do not reach the chain".to_owned(),
        }
    }

    /// Returns "would promote now: …" or "would not promote: …".
    pub fn explain(&self, now: Tick, standing: &Standing) -> String {
        let because = match self.verdict(now, standing) {
            Verdict::Promote(term, trigger) => {
                return format!("would promote now: the owner of term {term} {}", self.evidence(now, trigger));
            }
            Verdict::NotStandingBy => "this node is not standing by".to_owned(),
            Verdict::Held => "`failover hold` is on".to_owned(),
            Verdict::NotAble => standing.objection.clone().unwrap_or_default(),
            Verdict::StoreSilent => "the store does not answer this node".to_owned(),
            Verdict::HoldDown => {
                format!("{} s of hold-down are left", self.hold_down_until.since(now).as_secs_f64().ceil())
            }
            Verdict::NoOwner => "the identity has no owner, or an operator released it; use set-identity".to_owned(),
            Verdict::JustReleased => "the identity was just released, and another machine may claim it".to_owned(),
            Verdict::OwnerSpeaks => "the owner speaks".to_owned(),
            Verdict::OwnerMayRecover => "the owner is unhealthy, but only just, or after a store outage".to_owned(),
            Verdict::BothUnfit => "the owner is unhealthy, but this machine has a problem too".to_owned(),
            Verdict::VotesLand => "the owner is silent in the store, but its votes arrive as usual".to_owned(),
            Verdict::BudgetSpent => format!(
                "it has promoted itself {} times within an hour already, and the other machine is still running",
                self.config.promotions_per_hour_max
            ),
            Verdict::Tried => {
                format!("it has just tried, and will again after {} s", self.config.retry_after.as_secs_f64())
            }
        };
        format!("would not promote: {because}")
    }
}
