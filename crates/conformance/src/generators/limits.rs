//! Generates transactions near the limits that feature gates change: loader write size, instruction and account count.

use {
    super::{
        loader::{authority, existing},
        tokens::TOKEN,
    },
    crate::{rng::ChainRng, world::World},
    solana_account::ReadableAccount,
    solana_instruction::{AccountMeta, Instruction},
    solana_loader_v3_interface::{instruction as loader, state::UpgradeableLoaderState},
    solana_sdk_ids::system_program,
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::{PACKET_BYTES_MAX, Pubkey},
};

/// Returns whether the instructions may exceed a packet, and so need a version 1 transaction.
pub(crate) fn need_v1(instructions: &[Instruction]) -> bool {
    let is_large = |instruction: &Instruction| instruction.data.len() > 1000 || instruction.accounts.len() > 30;
    instructions.len() > 30 || instructions.iter().any(is_large)
}

/// Generates a loader `Write` at or above the size limit that SIMD-0648 lifts, sometimes with extra or missing bytes.
/// It rewrites a buffer's existing content, so the buffer can still be deployed.
pub(crate) fn long_write(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let buffer = existing(&world.buffers, rng, bank)?;
    let longest_before = (PACKET_BYTES_MAX - WRITE_HEADER_BYTES) as u64;
    let length = longest_before + rng.pick(&[0, 1, 2000])?;
    let account = bank.account(&buffer)?;
    let code = account.data().get(UpgradeableLoaderState::size_of_buffer_metadata()..)?.get(..length as usize)?;
    let mut write = loader::write(&buffer, &authority(bank, &buffer)?, 0, code.to_vec());
    match rng.below(6) {
        0 => write.data.extend(rng.bytes(9)),
        1 => _ = write.data.pop(),
        _ => {}
    }
    Some(vec![write])
}

/// Generates instructions that, with four CPIs, nearly fill or just overflow the instruction trace (SIMD-0582).
pub(crate) fn full_trace(world: &mut World, rng: &mut ChainRng, _: &Bank) -> Option<Vec<Instruction>> {
    let (payer, owner, mint) = (world.payer(rng), world.new_key(), rng.pick(&world.mints)?);
    let (address, _) =
        Pubkey::find_program_address(&[owner.as_ref(), TOKEN.as_ref(), mint.as_ref()], &ASSOCIATED_TOKEN);
    let read = [owner, mint, system_program::id(), TOKEN].map(|key| AccountMeta::new_readonly(key, false));
    let accounts = [AccountMeta::new(payer, true), AccountMeta::new(address, false)].into_iter().chain(read).collect();
    let create = Instruction { program_id: ASSOCIATED_TOKEN, accounts, data: Vec::new() };
    let others = (0..57 + rng.below(8)).map(|_| system::transfer(&payer, &payer, 1));
    Some([create].into_iter().chain(others).collect())
}

/// Generates a transfer with about 64 or about 96 accounts, to test the account limit of a version 1 transaction before
/// and after SIMD-0596.
pub(crate) fn many_accounts(world: &mut World, rng: &mut ChainRng, _: &Bank) -> Option<Vec<Instruction>> {
    let payer = world.payer(rng);
    let mut transfer = system::transfer(&payer, &payer, 1);
    let unused = (0..rng.pick(&[61, 62, 93, 94])?).map(|_| Pubkey::new_from_array(rng.hash().to_bytes()));
    transfer.accounts.extend(unused.map(|key| AccountMeta::new_readonly(key, false)));
    Some(vec![transfer])
}

const ASSOCIATED_TOKEN: Pubkey = Pubkey::from_str_const("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
/// The size of a loader write's discriminant, offset and length.
const WRITE_HEADER_BYTES: usize = 16;
