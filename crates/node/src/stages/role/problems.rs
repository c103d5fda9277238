//! Raises and clears the problems that concern failover, and tells the role shell how fit this machine is.

use {
    super::{
        RoleStage,
        chain::{self, Brought},
    },
    std::time::Duration,
    tandem_admin::problem::ProblemKind,
    tandem_env::wall_clock,
    tandem_failover::Fitness,
    tandem_fence::hints::HoldRecord,
    tandem_role::{
        auto::{Landing, RootSample},
        event::RoleState,
    },
    tandem_types::{Tick, UnixMillis},
    tandem_views::Views,
};

/// What the role stage remembers about its own votes.
#[derive(Default)]
pub(super) struct VoteCheck {
    landing: Landing,
    /// When this node, as the owner, last found that its votes were not landing.
    failed_at: Option<Tick>,
    /// When this node last asked for a handover, unless it has been a healthy owner since.
    asked_at: Option<Tick>,
}

/// A former owner counts as unfit this long, so that two unfit machines do not pass the identity back and forth.
const UNFIT_FOR: Duration = Duration::from_secs(600);

/// Returns true if the chain shows that this node, as the owner, loses its votes or blocks.
pub fn is_failing_as_owner(views: &Views) -> bool {
    let has = |kind| views.figures.problems.get(kind).is_some();
    (has(ProblemKind::VotesNotLanding) || has(ProblemKind::LeaderSlotsLost))
        && views.status.load().role == RoleState::Active.to_string()
}

impl RoleStage {
    pub(super) fn check_problems(&mut self, now: Tick) {
        self.check_votes(now);
        let views = &self.wires.shared.views;
        let problems = &views.figures.problems;
        let wall = wall_clock();
        match self.shell.hold(wall) {
            Some(hold) => problems.raise(
                ProblemKind::FailoverHeld,
                describe_hold(hold, wall),
                "end it with `validator failover hold off`".into(),
            ),
            None => problems.clear(ProblemKind::FailoverHeld),
        }
        if self.shell.is_held_back_by_budget(now) {
            problems.raise(
                ProblemKind::PromotionBudgetSpent,
                "this standby should take over, but has used up its automatic promotions for this hour".into(),
                "see `validator failover history`, then run `set-identity` on the machine that should vote".into(),
            );
        } else {
            problems.clear(ProblemKind::PromotionBudgetSpent);
        }
        let asks_for_handover = is_failing_as_owner(views);
        let asked_at = &mut self.vote_check.asked_at;
        if self.shell.machine().role() == RoleState::Active {
            *asked_at = asks_for_handover.then_some(now);
        }
        let all = problems.all();
        let identity = self.shell.machine().identity();
        let by_hand = chain::candidate(&self.wires.shared, &self.wires.vault, identity.as_ref().map(Brought::Name));
        let mut fitness = Fitness {
            problems: all.iter().map(|problem| format!("{}; {}", problem.what, problem.remedy)).collect(),
            is_unfit: all.iter().any(|problem| problem.prevents_duty),
            asks_for_handover,
            tip_flags: self.wires.shared.leading.tip_flags(),
            problem_kinds: all.iter().map(|problem| problem.kind.clone()).collect(),
            objection: self.shell.takeover_objection(&by_hand, &self.wires),
            commit: self.commit.map(str::to_owned),
            started_at: self.started_at,
        };
        if !fitness.is_unfit && asked_at.is_some_and(|at| now.since(at) < UNFIT_FOR) {
            fitness.is_unfit = true;
            fitness.problems.push("it lost votes or blocks as the owner a few minutes ago; see its log".into());
        }
        self.shell.set_fitness(fitness);
    }

    fn check_votes(&mut self, now: Tick) {
        let (views, check) = (&self.wires.shared.views, &mut self.vote_check);
        let problems = &views.figures.problems;
        let Some(sample) = root_sample(views).filter(|_| self.shell.machine().role() == RoleState::Active) else {
            check.landing = Landing::default();
            if check.failed_at.take_if(|at| now.since(*at) >= UNFIT_FOR).is_some() {
                problems.clear(ProblemKind::VotesNotLanding);
            }
            return;
        };
        if check.landing.note(sample) != Some(false) {
            check.failed_at = None;
            return problems.clear(ProblemKind::VotesNotLanding);
        }
        check.failed_at = Some(now);
        let newest = sample.landed_vote.map_or("none".to_owned(), |slot| format!("for slot {slot}"));
        problems.raise(
            ProblemKind::VotesNotLanding,
            format!(
                "few or none of the votes that this machine cast as the owner reached the chain (at finalized slot {} \
                 the newest was {newest})",
                sample.root
            ),
            "check its clock, its firewall and the latency of etcd with `validator doctor`".into(),
        );
    }
}

/// Reads the finalized bank, because a block that only this node has seen may well contain its votes.
fn root_sample(views: &Views) -> Option<RootSample> {
    let account = views.vote_account?;
    let chain = views.chain.load();
    let root = &chain.finalized;
    let is_staked = root.epoch_stakes(root.epoch()).is_some_and(|stakes| stakes.vote_account_stake(&account) > 0);
    Some(RootSample {
        tip: chain.processed.slot(),
        root: root.slot(),
        landed_vote: root.vote_accounts().get(&account).and_then(|account| account.state().last_voted_slot()),
        has_stake: is_staked && views.standing.load().as_deref().is_none_or(|standing| standing.counts),
    })
}

fn describe_hold(hold: &HoldRecord, now: UnixMillis) -> String {
    let span = |from: UnixMillis, to: UnixMillis| match to.0.saturating_sub(from.0) / 1_000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    let origin = match hold.by.as_str() {
        "" => String::new(),
        by => format!(", set by {by} {} ago", span(hold.at, now)),
    };
    let reason = if hold.reason.is_empty() { String::new() } else { format!(" ({})", hold.reason) };
    let end = hold.until.map_or("with no end".to_owned(), |until| format!("for another {}", span(now, until)));
    format!("automatic failover is on hold {end}{origin}{reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_says_who_set_it_when_and_for_how_long() {
        let (by, reason, until) = ("sol@alpha".into(), "new switch".into(), Some(UnixMillis(3_600_000)));
        let hold = HoldRecord { on: true, by, reason, at: UnixMillis(0), until, count: 1 };
        assert_eq!(
            describe_hold(&hold, UnixMillis(60_000)),
            "automatic failover is on hold for another 59 min, set by sol@alpha 60 s ago (new switch)"
        );
        assert_eq!(
            describe_hold(&HoldRecord::unreadable(), UnixMillis(60_000)),
            "automatic failover is on hold with no end (the hold record in the store cannot be read)"
        );
    }
}
