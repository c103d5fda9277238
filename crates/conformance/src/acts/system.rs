//! Generates system instructions that transfer lamports, create accounts and drain them.

use {
    crate::{
        dice::Dice,
        world::{SOL, World, lamports},
    },
    solana_instruction::Instruction,
    solana_sdk_ids::{incinerator, stake, system_program, sysvar, vote},
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

pub(crate) fn transfer(world: &mut World, dice: &mut Dice, bank: &Bank) -> Option<Vec<Instruction>> {
    let transfers = (0..1 + dice.below(3)).filter_map(|_| {
        let from = world.payer(dice);
        let to = recipient(world, dice)?;
        Some(system::transfer(&from, &to, amount(dice, lamports(bank, &from))))
    });
    Some(transfers.collect())
}

/// Creates an account, sometimes with less than the rent-exempt minimum.
pub(crate) fn create(world: &mut World, dice: &mut Dice, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new) = (world.payer(dice), world.new_key());
    let space = dice.amount(12_000);
    let rent = bank.minimum_balance(space as usize);
    let paid = if dice.percent(85) { rent + dice.amount(SOL) } else { dice.amount(rent) };
    let owner = dice.pick(&[system_program::id(), system_program::id(), vote::id(), stake::id(), world.payers[0]])?;
    if owner == system_program::id() {
        world.poor.push(new);
    }
    match dice.below(5) {
        0 => Some(vec![
            system::transfer(&from, &new, 1 + dice.amount(rent)),
            system::create_account_allow_prefund(&new, dice.percent(80).then_some((&from, paid)), space, &owner),
        ]),
        _ => Some(vec![system::create_account(&from, &new, paid, space, &owner)]),
    }
}

/// Transfers all or nearly all of an account's lamports. The next transaction may create it again.
pub(crate) fn empty_account(world: &mut World, dice: &mut Dice, bank: &Bank) -> Option<Vec<Instruction>> {
    let from = dice.pick(&world.poor)?;
    let balance = lamports(bank, &from);
    let left = if dice.percent(70) { 0 } else { dice.amount(900_000) };
    let to = recipient(world, dice)?;
    Some(vec![system::transfer(&from, &to, balance.saturating_sub(left))])
}

pub(crate) fn allocate(world: &mut World, dice: &mut Dice, _: &Bank) -> Option<Vec<Instruction>> {
    let (from, new) = (world.payer(dice), world.new_key());
    let space = dice.amount(20_000);
    let mut instructions = vec![system::transfer(&from, &new, dice.amount(SOL)), system::allocate(&new, space)];
    if dice.percent(50) {
        instructions.push(system::assign(&new, &dice.pick(&[vote::id(), stake::id(), Pubkey::default()])?));
    }
    Some(instructions)
}

fn recipient(world: &mut World, dice: &mut Dice) -> Option<Pubkey> {
    match dice.below(16) {
        0 | 1 => {
            let new = world.new_key();
            world.poor.push(new);
            Some(new)
        }
        2 => Some(incinerator::id()),
        3 => dice.pick(&[
            sysvar::rewards::id(),
            sysvar::clock::id(),
            sysvar::epoch_rewards::id(),
            sysvar::slot_history::id(),
        ]),
        4 => dice.pick(&world.votes),
        5 => dice.pick(&world.stakes),
        6 => dice.pick(&world.identities),
        7 => dice.pick(&[vote::id(), stake::id(), system_program::id()]),
        8 | 9 => dice.pick(&world.poor),
        _ => dice.pick(&world.payers),
    }
}

/// Picks a transfer amount that does not drain a payer, which later transactions still need.
fn amount(dice: &mut Dice, balance: u64) -> u64 {
    match dice.below(12) {
        0 => 0,
        1 => balance.saturating_add(1),
        2 => dice.amount(1_000_000),
        _ => SOL + dice.amount(10 * SOL),
    }
}
