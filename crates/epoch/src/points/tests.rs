use {
    super::*,
    crate::{test_accounts, vote_layout::EpochCredits},
};

fn vote(credits: &[(Epoch, u64, u64)]) -> VoteState {
    let account = test_accounts::vote_account(test_accounts::key(1), None, 1);
    let epoch_credits =
        credits.iter().map(|&(epoch, credits, previous)| EpochCredits { epoch, credits, previous }).collect();
    VoteState { epoch_credits, ..account.state().clone() }
}

fn rules(history: &StakeHistory) -> PointRules<'_> {
    PointRules {
        rewarded_epoch: 0,
        history,
        math: StakeMath { new_rate_activation_epoch: None },
        adjust_delegations_for_rent: false,
        reward_mode: RewardMode::Tower,
    }
}

fn staked(lamports: u64, credits_observed: u64) -> Stake {
    Stake { credits_observed, ..test_accounts::stake(test_accounts::key(9), lamports, u64::MAX, u64::MAX) }
}

const RICH: Balance = Balance { lamports: u64::MAX / 2, rent_min: 0 };

fn redeem(stake: &Stake, vote: &VoteState, bps: u16, rewards: u64, points: u128) -> Option<(u64, u64, u64)> {
    rules(&StakeHistory::default())
        .redeem(stake, vote, bps, &PointValue { rewards, points }, RICH)
        .map(|redeemed| (redeemed.staker_lamports, redeemed.voter_lamports, redeemed.stake.credits_observed))
}

/// Stake rewards match the cases of agave's `test_stake_state_calculate_rewards` in inflation_rewards/mod.rs.
#[test]
fn agave_cases() {
    let mut history = StakeHistory::default();
    // All credits are already observed, so nothing is written.
    assert_eq!(redeem(&staked(1, 0), &vote(&[]), 0, 1_000_000_000, 1), None);
    let two_at_0 = vote(&[(0, 2, 0)]);
    assert_eq!(redeem(&staked(1, 0), &two_at_0, 0, 1, 1), Some((2, 0, 2)));
    assert_eq!(redeem(&staked(1, 1), &two_at_0, 0, 1, 1), Some((1, 0, 2)));
    let three = vote(&[(0, 2, 0), (1, 3, 2)]);
    assert_eq!(redeem(&staked(1, 2), &three, 0, 1, 1), Some((1, 0, 3)));
    let four = vote(&[(0, 2, 0), (1, 3, 2), (2, 4, 3)]);
    assert_eq!(redeem(&staked(1, 2), &four, 0, 2, 2), Some((2, 0, 4)));
    assert_eq!(redeem(&staked(1, 0), &four, 0, 4, 4), Some((4, 0, 4)));
    // One share would round to zero, so the payment is deferred.
    assert_eq!(redeem(&staked(1, 0), &four, 100, 4, 4), None);
    assert_eq!(redeem(&staked(1, 0), &four, 9_900, 4, 4), None);
    // Without inflation, the credits advance and nothing is paid.
    assert_eq!(redeem(&staked(1, 0), &four, 0, 0, 4), Some((0, 0, 4)));
    // The vote account was recreated with fewer credits.
    assert_eq!(redeem(&staked(1, 1_000), &four, 0, 4, 4), Some((0, 0, 4)));
    // The reward is less than a lamport.
    assert_eq!(redeem(&staked(1, 0), &four, 0, 3, 100), None);
    // A stake that activated in the rewarded epoch only advances its credits.
    history.add(0, Default::default());
    let activated = Stake { ..test_accounts::stake(test_accounts::key(9), 1, 0, u64::MAX) };
    assert_eq!(redeem(&activated, &four, 0, 4, 4), Some((0, 0, 4)));
}

/// Checks an epoch's points for 10 million SOL, like agave's `test_stake_state_calculate_points_with_typical_values`.
#[test]
fn typical_points() {
    let history = StakeHistory::default();
    let stake = staked(10_000_000 * 1_000_000_000, 0);
    let epoch_slots = 14 * 24 * 3_600 * 160;
    let vote = vote(&[(0, epoch_slots, 0)]);
    let expected = u128::from(stake.delegation.stake) * u128::from(epoch_slots);
    assert_eq!(rules(&history).points(&stake, &vote), expected);
    let year = 1_000 * 1_000_000_000;
    assert_eq!(redeem(&stake, &vote, 0, year, expected), Some((year, 0, epoch_slots)));
}

#[test]
fn credits_after_an_alpenglow_marker_do_not_count() {
    let vote = vote(&[(0, 5, 0), ALPENGLOW_MARKER, (1, 9, 5)]);
    assert_eq!(redeem(&staked(1, 0), &vote, 0, 1, 1), Some((5, 0, 5)));
}

#[test]
fn commission_rounds_down_on_both_sides() {
    for (bps, lamports, expected) in [
        (0, u64::MAX, (0, u64::MAX)),
        (10_000, u64::MAX, (u64::MAX, 0)),
        (u16::MAX, 10, (10, 0)),
        (9_900, 1, (0, 0)),
        (9_900, 10, (9, 0)),
        (9_900, 1_000, (990, 10)),
        (9_999, 1_000, (999, 0)),
        (1, 10_000, (1, 9_999)),
    ] {
        assert_eq!(commission_split(bps, lamports), expected, "{bps} bps of {lamports}");
    }
}

#[test]
fn delegations_shrink_to_what_rent_leaves() {
    let history = StakeHistory::default();
    let rules = PointRules { adjust_delegations_for_rent: true, ..rules(&history) };
    let none = vote(&[]);
    let value = PointValue { rewards: 1, points: 1 };
    let stake = staked(1_000, 0);
    let enough = Balance { lamports: 1_100, rent_min: 100 };
    let short = Balance { lamports: 1_100, rent_min: 101 };
    assert_eq!(rules.redeem(&stake, &none, 0, &value, enough), None);
    let redeemed = rules.redeem(&stake, &none, 0, &value, short).unwrap();
    assert_eq!((redeemed.staker_lamports, redeemed.stake), (0, stake), "the cut itself is made when it is paid");
    assert!(rules.needs_rent_adjustment(&stake, short) && !rules.needs_rent_adjustment(&stake, enough));
    // A stake that ended long ago is left alone.
    let ended = test_accounts::stake(test_accounts::key(9), 1_000, u64::MAX, 0);
    assert!(!PointRules { rewarded_epoch: 3, ..rules }.needs_rent_adjustment(&ended, short));
}

/// The expected values are derived from agave's `calculate_alpenglow_points` and `calculate_migration_points`.
#[test]
fn credits_of_alpenglow_are_lamports_that_delegators_share() {
    let (history, vote_key) = (StakeHistory::default(), test_accounts::key(9));
    let closing_stakes = HashMap::from([(vote_key, 400)]);
    let under = |tower_slots| RewardMode::Alpenglow { closing_stakes: &closing_stakes, tower_slots, slots: 100 };
    let pay = |tower_slots, stake: &Stake, credits: &[(Epoch, u64, u64)], bps, value: &PointValue| {
        let rules = PointRules { rewarded_epoch: 5, reward_mode: under(tower_slots), ..rules(&history) };
        let redeemed = rules.redeem(stake, &vote(credits), bps, value, RICH);
        redeemed.map(|redeemed| (redeemed.staker_lamports, redeemed.voter_lamports, redeemed.stake.credits_observed))
    };
    let value = PointValue { rewards: 1_000_000, points: 0 };
    // The stake earns a quarter of the vote account's credits, and the voter gets the rounding remainder.
    assert_eq!(pay(0, &staked(100, 50), &[(4, 50, 0), (5, 1_056, 50)], 3_333, &value), Some((167, 84, 1_056)));
    // Credits do not advance if nothing was earned in this epoch, but do if less than a lamport was.
    assert_eq!(pay(0, &staked(100, 40), &[(4, 50, 0)], 0, &value), None);
    assert_eq!(pay(0, &staked(100, 50), &[(5, 53, 50)], 0, &value), Some((0, 0, 53)));
    // In this migration epoch, one of 100 slots ran under Tower BFT, so points share 1 % of the inflation.
    let change = [(5, 50, 0), ALPENGLOW_MARKER, (5, 850, 50)];
    let value = PointValue { rewards: 1_000_000, points: 100 * 50 };
    assert_eq!(pay(1, &staked(100, 0), &change, 0, &value), Some((10_000 + 200, 0, 850)));
}
