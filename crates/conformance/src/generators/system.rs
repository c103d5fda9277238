//! Generates system instructions that transfer lamports, create accounts and drain them.

use {
    crate::{
        rng::ChainRng,
        world::{SOL, World, lamports},
    },
    solana_instruction::Instruction,
    solana_sdk_ids::{incinerator, stake, system_program, sysvar, vote},
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

pub(crate) fn transfer(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let transfers = (0..1 + rng.below(3)).filter_map(|_| {
        let from = world.payer(rng);
        let to = recipient(world, rng)?;
        Some(system::transfer(&from, &to, amount(rng, lamports(bank, &from))))
    });
    Some(transfers.collect())
}

/// Creates an account, sometimes with less than the rent-exempt minimum.
pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new) = (world.payer(rng), world.new_key());
    let space = rng.amount(12_000);
    let rent = bank.minimum_balance(space as usize);
    let paid = if rng.percent(85) { rent + rng.amount(SOL) } else { rng.amount(rent) };
    let owner = rng.pick(&[system_program::id(), system_program::id(), vote::id(), stake::id(), world.payers[0]])?;
    if owner == system_program::id() {
        world.poor.push(new);
    }
    match rng.below(5) {
        0 => Some(vec![
            system::transfer(&from, &new, 1 + rng.amount(rent)),
            system::create_account_allow_prefund(&new, rng.percent(80).then_some((&from, paid)), space, &owner),
        ]),
        _ => Some(vec![system::create_account(&from, &new, paid, space, &owner)]),
    }
}

/// Transfers all or nearly all of an account's lamports. The next transaction may create it again.
pub(crate) fn empty_account(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let from = rng.pick(&world.poor)?;
    let balance = lamports(bank, &from);
    let left = if rng.percent(70) { 0 } else { rng.amount(900_000) };
    let to = recipient(world, rng)?;
    Some(vec![system::transfer(&from, &to, balance.saturating_sub(left))])
}

pub(crate) fn allocate(world: &mut World, rng: &mut ChainRng, _: &Bank) -> Option<Vec<Instruction>> {
    let (from, new) = (world.payer(rng), world.new_key());
    let space = rng.amount(20_000);
    let mut instructions = vec![system::transfer(&from, &new, rng.amount(SOL)), system::allocate(&new, space)];
    if rng.percent(50) {
        instructions.push(system::assign(&new, &rng.pick(&[vote::id(), stake::id(), Pubkey::default()])?));
    }
    Some(instructions)
}

fn recipient(world: &mut World, rng: &mut ChainRng) -> Option<Pubkey> {
    match rng.below(16) {
        0 | 1 => {
            let new = world.new_key();
            world.poor.push(new);
            Some(new)
        }
        2 => Some(incinerator::id()),
        3 => rng.pick(&[
            sysvar::rewards::id(),
            sysvar::clock::id(),
            sysvar::epoch_rewards::id(),
            sysvar::slot_history::id(),
        ]),
        4 => rng.pick(&world.votes),
        5 => rng.pick(&world.stakes),
        6 => rng.pick(&world.identities),
        7 => rng.pick(&[vote::id(), stake::id(), system_program::id()]),
        8 | 9 => rng.pick(&world.poor),
        _ => rng.pick(&world.payers),
    }
}

/// Picks a transfer amount that does not drain a payer, which later transactions still need.
fn amount(rng: &mut ChainRng, balance: u64) -> u64 {
    match rng.below(12) {
        0 => 0,
        1 => balance.saturating_add(1),
        2 => rng.amount(1_000_000),
        _ => SOL + rng.amount(10 * SOL),
    }
}
