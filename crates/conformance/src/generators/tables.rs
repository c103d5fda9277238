//! Generates random instructions for address lookup tables, and picks tables for transactions to use.

use {
    crate::{rng::ChainRng, world::World},
    solana_account::ReadableAccount,
    solana_address_lookup_table_interface::{instruction as table, state::AddressLookupTable},
    solana_instruction::Instruction,
    solana_message::AddressLookupTableAccount,
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (authority, payer) = (world.payer(rng), world.payer(rng));
    let recent = bank.parent_slot().saturating_sub(rng.below(3));
    let (create, key) = table::create_lookup_table(authority, payer, recent);
    world.tables.push(key);
    Some(vec![create, table::extend_lookup_table(key, authority, Some(payer), addresses(world, rng))])
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let key = rng.pick(&world.tables)?;
    let account = bank.account(&key)?;
    let authority = AddressLookupTable::deserialize(account.data()).ok()?.meta.authority?;
    let payer = world.payer(rng);
    Some(vec![match rng.below(8) {
        0 => table::deactivate_lookup_table(key, authority),
        1 => table::close_lookup_table(key, authority, payer),
        2 => table::freeze_lookup_table(key, authority),
        _ => table::extend_lookup_table(key, authority, Some(payer), addresses(world, rng)),
    }])
}

/// Picks a lookup table. Its newest addresses may not be active yet.
pub(crate) fn usable_table(world: &World, rng: &mut ChainRng, bank: &Bank) -> Option<AddressLookupTableAccount> {
    let key = rng.pick(&world.tables)?;
    let account = bank.account(&key)?;
    let addresses = AddressLookupTable::deserialize(account.data()).ok()?.addresses.to_vec();
    Some(AddressLookupTableAccount { key, addresses })
}

fn addresses(world: &World, rng: &mut ChainRng) -> Vec<Pubkey> {
    let pools = [&world.payers, &world.poor, &world.votes, &world.stakes];
    (0..1 + rng.below(10)).filter_map(|_| rng.pick(&pools).and_then(|pool| rng.pick(pool))).collect()
}
