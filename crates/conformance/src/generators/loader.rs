//! Generates instructions that deploy, upgrade, extend, close and call programs.

use {
    crate::{rng::ChainRng, world::World},
    solana_account::ReadableAccount,
    solana_instruction::Instruction,
    solana_loader_v3_interface::{get_program_data_address, instruction as loader, state::UpgradeableLoaderState},
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

pub(crate) fn deploy(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let buffer = existing(&world.buffers, rng, bank)?;
    let account = bank.account(&buffer)?;
    let authority = authority(bank, &buffer)?;
    let payer = world.payer(rng);
    if rng.percent(50)
        && let Some(program) = existing(&world.programs, rng, bank)
    {
        return Some(vec![loader::upgrade(&program, &buffer, &authority, &payer)]);
    }
    let program = world.new_key();
    world.programs.push(program);
    let length = account.data().len().saturating_sub(UpgradeableLoaderState::size_of_buffer_metadata());
    let length = if rng.percent(80) { length + rng.amount(20_000) as usize } else { length.saturating_sub(1) };
    let lamports = bank.minimum_balance(UpgradeableLoaderState::size_of_program());
    loader::deploy_with_max_program_len(&payer, &program, &buffer, &authority, lamports, length).ok()
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let program = existing(&world.programs, rng, bank)?;
    let data = get_program_data_address(&program);
    let payer = world.payer(rng);
    let authority = authority(bank, &data).unwrap_or(payer);
    Some(vec![match rng.below(8) {
        0 => loader::close_any(&data, &payer, Some(&authority), Some(&program)),
        1 => loader::set_upgrade_authority(&program, &authority, Some(&payer)),
        2 => loader::set_upgrade_authority_checked(&program, &authority, &payer),
        3 => {
            let buffer = rng.pick(&world.buffers)?;
            loader::close(&buffer, &payer, &self::authority(bank, &buffer)?)
        }
        _ => loader::extend_program(&program, Some(&payer), rng.amount(12_000) as u32),
    }])
}

/// Calls a deployed program, possibly in the block of its deployment, where it is not visible yet.
pub(crate) fn call(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let program = existing(&world.programs, rng, bank)?;
    let text: Vec<u8> = (0..rng.below(40)).map(|_| b'a' + rng.below(26) as u8).collect();
    Some(vec![Instruction::new_with_bytes(program, &text, Vec::new())])
}

/// Picks one of `keys` whose account exists. Many do not, because deployments often fail or close their buffer.
pub(super) fn existing(keys: &[Pubkey], rng: &mut ChainRng, bank: &Bank) -> Option<Pubkey> {
    (0..20).filter_map(|_| rng.pick(keys)).find(|key| bank.account(key).is_some())
}

pub(super) fn authority(bank: &Bank, key: &Pubkey) -> Option<Pubkey> {
    match bincode::deserialize(bank.account(key)?.data()).ok()? {
        UpgradeableLoaderState::Buffer { authority_address } => authority_address,
        UpgradeableLoaderState::ProgramData { upgrade_authority_address, .. } => upgrade_authority_address,
        UpgradeableLoaderState::Uninitialized | UpgradeableLoaderState::Program { .. } => None,
    }
}
