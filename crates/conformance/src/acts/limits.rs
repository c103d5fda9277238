//! Transactions at the limits that gates move: bytes for the loader, instructions, accounts. Most fit into version 1 only.

use {
    super::{
        loader::{authority, existing},
        tokens::TOKEN,
    },
    crate::{dice::Dice, world::World},
    solana_account::ReadableAccount,
    solana_instruction::{AccountMeta, Instruction},
    solana_loader_v3_interface::{instruction as loader, state::UpgradeableLoaderState},
    solana_sdk_ids::system_program,
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::{PACKET_BYTES_MAX, Pubkey},
};

/// Whether they are too much for a packet, and so for the older versions.
pub(crate) fn need_v1(instructions: &[Instruction]) -> bool {
    let is_large = |instruction: &Instruction| instruction.data.len() > 1000 || instruction.accounts.len() > 30;
    instructions.len() > 30 || instructions.iter().any(is_large)
}

/// SIMD-0648. A buffer gets the bytes that it has, so that it can still be deployed; sometimes some are left over, or missing.
pub(crate) fn long_write(world: &mut World, dice: &mut Dice, bank: &Bank) -> Option<Vec<Instruction>> {
    let buffer = existing(&world.buffers, dice, bank)?;
    let longest_before = (PACKET_BYTES_MAX - WRITE_HEADER_BYTES) as u64;
    let length = longest_before + dice.pick(&[0, 1, 2000])?;
    let account = bank.account(&buffer)?;
    let code = account.data().get(UpgradeableLoaderState::size_of_buffer_metadata()..)?.get(..length as usize)?;
    let mut write = loader::write(&buffer, &authority(bank, &buffer)?, 0, code.to_vec());
    match dice.below(6) {
        0 => write.data.extend(dice.bytes(9)),
        1 => _ = write.data.pop(),
        _ => {}
    }
    Some(vec![write])
}

/// SIMD-0582. The first instruction calls four others; with those behind it the trace is nearly full, or too full.
pub(crate) fn full_trace(world: &mut World, dice: &mut Dice, _: &Bank) -> Option<Vec<Instruction>> {
    let (payer, owner, mint) = (world.payer(dice), world.new_key(), dice.pick(&world.mints)?);
    let (address, _) =
        Pubkey::find_program_address(&[owner.as_ref(), TOKEN.as_ref(), mint.as_ref()], &ASSOCIATED_TOKEN);
    let read = [owner, mint, system_program::id(), TOKEN].map(|key| AccountMeta::new_readonly(key, false));
    let accounts = [AccountMeta::new(payer, true), AccountMeta::new(address, false)].into_iter().chain(read).collect();
    let create = Instruction { program_id: ASSOCIATED_TOKEN, accounts, data: Vec::new() };
    let others = (0..57 + dice.below(8)).map(|_| system::transfer(&payer, &payer, 1));
    Some([create].into_iter().chain(others).collect())
}

/// Names about 64 accounts, the limit of version 1, or about 96, its limit under SIMD-0596. The fee payer may add one.
pub(crate) fn many_accounts(world: &mut World, dice: &mut Dice, _: &Bank) -> Option<Vec<Instruction>> {
    let payer = world.payer(dice);
    let mut transfer = system::transfer(&payer, &payer, 1);
    let unused = (0..dice.pick(&[61, 62, 93, 94])?).map(|_| Pubkey::new_from_array(dice.hash().to_bytes()));
    transfer.accounts.extend(unused.map(|key| AccountMeta::new_readonly(key, false)));
    Some(vec![transfer])
}

const ASSOCIATED_TOKEN: Pubkey = Pubkey::from_str_const("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
/// What it is, where to, and how many bytes.
const WRITE_HEADER_BYTES: usize = 16;
