//! Generates SPL Token mints, accounts and transfers. It encodes the instructions itself (spl-token instruction.rs).

use {
    crate::{
        rng::ChainRng,
        world::{World, lamports},
    },
    solana_instruction::{AccountMeta, Instruction},
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::Pubkey,
};

/// Generates instructions that create a mint or a token account, owned by the random chain's first fee payer.
pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new, owner) = (world.payer(rng), world.new_key(), world.payers[0]);
    let new_account =
        |bytes: usize| system::create_account(&from, &new, bank.minimum_balance(bytes), bytes as u64, &TOKEN);
    if world.mints.is_empty() || rng.percent(8) {
        world.mints.push(new);
        let initialize = [&[INITIALIZE_MINT_2, 6], owner.as_ref(), &[0]].concat();
        return Some(vec![new_account(82), token(&initialize, &[AccountMeta::new(new, false)])]);
    }
    let mint = rng.pick(&world.mints)?;
    world.tokens.push(new);
    let initialize = [&[INITIALIZE_ACCOUNT_3], owner.as_ref()].concat();
    Some(vec![
        new_account(165),
        token(&initialize, &[AccountMeta::new(new, false), AccountMeta::new_readonly(mint, false)]),
        token(&with_amount(MINT_TO, rng.amount(1 << 40)), &accounts(mint, new, owner)),
    ])
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (one, other, mint) = (rng.pick(&world.tokens)?, rng.pick(&world.tokens)?, rng.pick(&world.mints)?);
    let owner = world.payers[0];
    Some(vec![match rng.below(8) {
        0 => token(&with_amount(MINT_TO, rng.amount(1 << 40)), &accounts(mint, one, owner)),
        1 => token(&with_amount(BURN, rng.amount(1 << 30)), &accounts(one, mint, owner)),
        2 => token(&[CLOSE_ACCOUNT], &accounts(one, world.payer(rng), owner)),
        3 => system::transfer(&owner, &one, rng.amount(lamports(bank, &owner) / 100)),
        _ => token(&with_amount(TRANSFER, rng.amount(1 << 30)), &accounts(one, other, owner)),
    }])
}

fn accounts(first: Pubkey, second: Pubkey, owner: Pubkey) -> [AccountMeta; 3] {
    [AccountMeta::new(first, false), AccountMeta::new(second, false), AccountMeta::new_readonly(owner, true)]
}

fn with_amount(tag: u8, amount: u64) -> Vec<u8> {
    [[tag].as_slice(), &amount.to_le_bytes()].concat()
}

fn token(data: &[u8], accounts: &[AccountMeta]) -> Instruction {
    Instruction { program_id: TOKEN, accounts: accounts.to_vec(), data: data.to_vec() }
}

pub(super) const TOKEN: Pubkey = Pubkey::from_str_const("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA");
const TRANSFER: u8 = 3;
const MINT_TO: u8 = 7;
const BURN: u8 = 8;
const CLOSE_ACCOUNT: u8 = 9;
const INITIALIZE_ACCOUNT_3: u8 = 18;
const INITIALIZE_MINT_2: u8 = 20;
