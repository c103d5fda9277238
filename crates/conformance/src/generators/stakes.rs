//! Generates stake instructions, which exercise rewards, warm-up and epoch stakes.

use {
    crate::{
        rng::ChainRng,
        world::{SOL, World, lamports},
    },
    solana_account::ReadableAccount,
    solana_instruction::Instruction,
    solana_sdk_ids::stake as stake_program,
    solana_stake_interface::{
        instruction::{self as stake, LockupArgs},
        state::{Authorized, Delegation, Lockup, StakeAuthorize, StakeStateV2},
    },
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::{Epoch, Pubkey},
};

pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new, owner) = (world.payer(rng), world.new_key(), world.payer(rng));
    world.stakes.push(new);
    let space = StakeStateV2::size_of();
    let enough = if rng.percent(90) { SOL } else { 0 };
    let lamports = bank.minimum_balance(space) + enough + rng.amount(5_000 * SOL);
    let mut instructions = vec![
        system::create_account(&from, &new, lamports, space as u64, &stake_program::id()),
        stake::initialize(&new, &Authorized::auto(&owner), &Lockup::default()),
    ];
    if rng.percent(85) {
        instructions.push(stake::delegate_stake(&new, &owner, &rng.pick(&world.votes)?));
    }
    Some(instructions)
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let account = rng.pick(&world.stakes)?;
    let (staker, withdrawer) = authorities(bank, &account).unwrap_or_else(|| (world.payer(rng), world.payer(rng)));
    let balance = lamports(bank, &account);
    let (to, vote) = (world.payer(rng), rng.pick(&world.votes)?);
    // Some instructions need a second account with the same staker.
    let other = (0..20)
        .filter_map(|_| rng.pick(&world.stakes))
        .find(|other| *other != account && authorities(bank, other).is_some_and(|(of_other, _)| of_other == staker))
        .or_else(|| rng.pick(&world.stakes))?;
    Some(match rng.below(13) {
        0..=2 => vec![stake::deactivate_stake(&account, &staker)],
        3 => vec![stake::delegate_stake(&account, &staker, &vote)],
        4 | 5 => {
            let new = world.new_key();
            world.stakes.push(new);
            let rent = system::transfer(&to, &new, bank.minimum_balance(StakeStateV2::size_of()));
            [vec![rent], stake::split(&account, &staker, rng.amount(balance), &new)].concat()
        }
        6 => stake::merge(&account, &other, &staker),
        7 => vec![stake::withdraw(&account, &withdrawer, &to, balance, None)],
        8 => vec![stake::withdraw(&account, &withdrawer, &to, rng.amount(balance), None)],
        9 => vec![stake::authorize(&account, &staker, &to, StakeAuthorize::Staker, None)],
        10 => vec![stake::move_stake(&account, &other, &staker, rng.amount(balance))],
        11 => vec![stake::move_lamports(&account, &other, &staker, rng.amount(balance))],
        _ => {
            let lockup = LockupArgs { epoch: Some(rng.below(5)), ..LockupArgs::default() };
            vec![
                stake::deactivate_delinquent_stake(&account, &vote, &rng.pick(&world.votes)?),
                stake::set_lockup(&account, &lockup, &withdrawer),
            ]
        }
    })
}

/// Deactivates the stakes that are delegated to one random validator.
pub(crate) fn abandon(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let vote = rng.pick(&world.votes)?;
    let leaving = world.stakes.iter().rev().take(SCANNED_MAX).filter_map(|stake| {
        let delegation = delegation(bank, stake).filter(|delegation| delegation.voter_pubkey == vote)?;
        (delegation.deactivation_epoch == Epoch::MAX)
            .then_some(stake::deactivate_stake(stake, &authorities(bank, stake)?.0))
    });
    Some(leaving.take(STAKES_IN_ONE_MAX).collect())
}

/// Generates 1-lamport transfers to deactivated stake accounts, so that they change before their last reward is paid.
pub(crate) fn touch_ended(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let payer = world.payer(rng);
    let ended =
        world.stakes.iter().rev().take(SCANNED_MAX).filter(|stake| {
            delegation(bank, stake).is_some_and(|delegation| delegation.deactivation_epoch < bank.epoch())
        });
    Some(ended.take(STAKES_IN_ONE_MAX).map(|stake| system::transfer(&payer, stake, 1)).collect())
}

fn delegation(bank: &Bank, account: &Pubkey) -> Option<Delegation> {
    let state: StakeStateV2 = bincode::deserialize(bank.account(account)?.data()).ok()?;
    state.delegation()
}

fn authorities(bank: &Bank, account: &Pubkey) -> Option<(Pubkey, Pubkey)> {
    let state: StakeStateV2 = bincode::deserialize(bank.account(account)?.data()).ok()?;
    state.authorized().map(|authorized| (authorized.staker, authorized.withdrawer))
}

/// How many of the newest stake accounts an instruction generator searches, because some chains have thousands.
const SCANNED_MAX: usize = 100;
/// The most stake accounts that fit into one transaction.
const STAKES_IN_ONE_MAX: usize = 8;
