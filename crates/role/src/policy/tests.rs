use {
    super::*,
    crate::config::OnLoss,
    Decision::{Ask, Claim},
    ReleaseCause::{Exit, Failure, Handover, Operator, Silence},
    tandem_types::Term,
};

const OTHER: Owner = Owner::Other { has_same_name: false, preference: Preference::Secondary };
const CONDITIONS: [Condition; 8] = [
    Condition::Unknown,
    Condition::Works,
    Condition::Released,
    Condition::Dead,
    Condition::VotesWithoutStore,
    Condition::Behind,
    Condition::LosesVotes,
    Condition::LosesBlocks,
];

impl Observation {
    pub(crate) fn example(term: Term, condition: Condition) -> Self {
        Self {
            term,
            condition,
            lasted: Duration::ZERO,
            release: None,
            last_heartbeat: None,
            failed_terms: 0,
            promotions_left: 3,
            turn: Duration::ZERO,
            store_answers: true,
            is_held: false,
            is_unfit: false,
        }
    }
}

fn config(role: ConfiguredRole, on_restart: OnRestart) -> Config {
    Config {
        role,
        host: "alpha".into(),
        failback: Failback::Preferred,
        on_restart,
        on_identity_loss: OnLoss::Standby,
        on_store_loss: OnLoss::Standby,
        require_tower: false,
        adopt_chain_tower: false,
        store_is_exclusive: false,
        store_timeout: Duration::from_secs(5),
        intent_deadline: Duration::ZERO,
        caught_up_slots_max: 8,
        replay_deadline: Duration::ZERO,
        takeover_deadline: Duration::ZERO,
        chain_tower_hold_slots: 0,
        listen_slots: 0,
        standby_poll: Duration::ZERO,
        release_poll: Duration::ZERO,
    }
}

fn standby(owner: Owner, release: Option<ReleaseCause>, seen: Observation) -> Decision {
    let config = &config(ConfiguredRole::Secondary, OnRestart::Resume);
    decide(&Situation { config, owner, release, is_starting: false, latency: Duration::ZERO, observed: Some(seen) })
}

fn seen(condition: Condition) -> Observation {
    Observation::example(Term(1), condition)
}

fn acts(decision: Decision) -> bool {
    matches!(decision, Claim(_) | Ask(_))
}

#[test]
fn who_claims_at_its_start() {
    // The columns are a primary and a secondary with `by-role`, and then with `resume`.
    for (owner, release, expected) in [
        (Owner::Nobody, None, [true, false, true, false]),
        (Owner::EarlierRun, None, [true, false, true, true]),
        (Owner::EarlierRun, Some(Exit), [true, false, true, true]),
        (Owner::EarlierRun, Some(Failure), [true, false, true, true]),
        (Owner::EarlierRun, Some(Handover), [true, false, true, true]),
        (Owner::EarlierRun, Some(Silence), [true, false, false, false]),
        (Owner::EarlierRun, Some(Operator), [true, false, true, false]),
        (OTHER, Some(Exit), [true, false, true, false]),
        (OTHER, Some(Silence), [true, false, false, false]),
    ] {
        let claims = [OnRestart::ByRole, OnRestart::Resume].map(|on_restart| {
            [ConfiguredRole::Primary, ConfiguredRole::Secondary].map(|role| {
                let (config, latency) = (&config(role, on_restart), Duration::ZERO);
                let situation = Situation { config, owner, release, is_starting: true, latency, observed: None };
                decide(&situation) == Claim(Reason::Restart)
            })
        });
        assert_eq!(claims.concat(), expected, "{owner:?} {release:?}");
    }
}

#[test]
fn nothing_but_an_operator_or_the_store_keeps_a_standby_from_an_identity_that_does_not_vote() {
    let own = Owner::ThisProcess(Interruption::SteppedDown(Failure), Duration::from_secs(10));
    for owner in [OTHER, Owner::EarlierRun, own] {
        for (release, condition) in [
            (None, Condition::Dead),
            (None, Condition::Behind),
            (None, Condition::LosesVotes),
            (Some(Failure), Condition::Released),
            (Some(Handover), Condition::Released),
            (Some(ReleaseCause::Failback), Condition::Released),
        ] {
            let (lasted, failed_terms) = (Duration::from_secs(33), u32::MAX);
            let worst = Observation { lasted, failed_terms, promotions_left: 0, is_unfit: true, ..seen(condition) };
            assert!(acts(standby(owner, release, worst)), "{owner:?} {release:?} {condition:?}");
            assert!(!acts(standby(owner, release, Observation { is_held: true, ..worst })));
            assert!(!acts(standby(owner, release, Observation { store_answers: false, ..worst })));
        }
    }
}

#[test]
fn an_operators_exit_or_silence_never_promotes_a_standby() {
    for condition in CONDITIONS {
        let seen = Observation { lasted: Duration::MAX, ..seen(condition) };
        for release in [Operator, Exit, Silence] {
            assert_eq!(standby(OTHER, Some(release), seen), Decision::Wait(Wait::Silenced));
        }
        let unrecorded = Owner::ThisProcess(Interruption::SteppedDown(Silence), Duration::MAX);
        assert_eq!(standby(unrecorded, None, seen), Decision::Wait(Wait::Silenced));
    }
}

#[test]
fn an_owner_that_votes_is_replaced_only_for_lost_blocks_by_a_fit_standby_with_a_budget() {
    let blocks = seen(Condition::LosesBlocks);
    assert_eq!(standby(OTHER, None, blocks), Ask(Reason::OwnerUnhealthy));
    for (seen, wait) in [
        (Observation { is_unfit: true, ..blocks }, Wait::BothUnfit),
        (Observation { promotions_left: 0, ..blocks }, Wait::BudgetSpent),
        (seen(Condition::Works), Wait::OwnerWorks),
        (seen(Condition::VotesWithoutStore), Wait::VotesArrive),
    ] {
        assert_eq!(standby(OTHER, None, Observation { lasted: Duration::MAX, ..seen }), Decision::Wait(wait));
    }
}

#[test]
fn machines_that_all_lose_their_votes_try_with_a_growing_delay() {
    let after = |failed_terms| standby(OTHER, None, Observation { failed_terms, ..seen(Condition::LosesVotes) });
    assert_eq!(after(0), Ask(Reason::OwnerUnhealthy));
    let delays = [2, 4, 8, 16, 32, 32].map(|seconds| Decision::Wait(Wait::Delay(Duration::from_secs(seconds))));
    assert_eq!([1, 2, 3, 4, 5, 6].map(after), delays);
}
