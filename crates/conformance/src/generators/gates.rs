//! Generates activations of feature gates, which take effect in the next epoch.

use {
    crate::{
        gates::{can_be_pending, oracle_gates},
        rng::ChainRng,
        world::World,
    },
    solana_feature_gate_interface::Feature,
    solana_instruction::Instruction,
    solana_sdk_ids::feature,
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

/// Activates a random gate that has no feature account yet.
pub(crate) fn activate(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let absent: Vec<Pubkey> = oracle_gates().into_iter().filter(|id| bank.account(id).is_none()).collect();
    let gate = rng.pick(&absent).filter(can_be_pending)?;
    Some(create_feature_account(&world.payer(rng), &gate, bank))
}

/// Returns the instructions that `solana feature activate` sends.
pub(crate) fn create_feature_account(payer: &Pubkey, gate: &Pubkey, bank: &Bank) -> Vec<Instruction> {
    let space = Feature::size_of();
    vec![
        system::transfer(payer, gate, bank.minimum_balance(space)),
        system::allocate(gate, space as u64),
        system::assign(gate, &feature::id()),
    ]
}
