//! Generates the instructions of random transactions. They often succeed, and sometimes must fail.

use {
    crate::{rng::ChainRng, world::World},
    solana_instruction::Instruction,
    tandem_bank::Bank,
};

mod gates;
mod junk;
mod limits;
mod loader;
mod nonces;
mod stakes;
mod system;
mod tables;
mod tokens;
pub(crate) mod votes;

pub(crate) use {
    gates::create_feature_account, junk::budget, limits::need_v1, nonces::use_nonce, tables::usable_table,
};

type Generator = fn(&mut World, &mut ChainRng, &Bank) -> Option<Vec<Instruction>>;

/// Returns random instructions for one transaction, or `None` if the accounts that they need do not exist yet.
pub(crate) fn random(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let schedule = bank.epoch_schedule();
    let (epoch, index) = schedule.get_epoch_and_slot_index(bank.slot());
    if index + 1 == schedule.get_slots_in_epoch(epoch) && rng.percent(50) {
        // A program that is deployed in an epoch's last block runs under the next epoch's rules.
        return loader::deploy(world, rng, bank);
    }
    if schedule.get_epoch(bank.parent_slot()) < epoch && rng.percent(30) {
        return stakes::touch_ended(world, rng, bank);
    }
    let total = GENERATORS.iter().map(|(weight, _)| weight).sum();
    let mut roll = rng.below(total);
    for (weight, act) in GENERATORS {
        if roll < *weight {
            return act(world, rng, bank);
        }
        roll -= weight;
    }
    None
}

const GENERATORS: &[(u64, Generator)] = &[
    (20, system::transfer),
    (6, system::create),
    (4, system::empty_account),
    (3, system::allocate),
    (5, nonces::create),
    (3, nonces::change),
    (8, stakes::create),
    (16, stakes::change),
    (3, stakes::abandon),
    (6, votes::change),
    (2, votes::create),
    (1, votes::close),
    (4, tables::create),
    (4, tables::change),
    (5, loader::deploy),
    (4, loader::change),
    (4, loader::call),
    (3, tokens::create),
    (7, tokens::change),
    (4, junk::random_instruction),
    (3, junk::ed25519),
    (1, limits::long_write),
    (1, limits::full_trace),
    (1, limits::many_accounts),
    (2, gates::activate),
];
