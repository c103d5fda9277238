//! Generates instructions that create, change and use durable nonces.

use {
    crate::{
        rng::ChainRng,
        world::{SOL, World, lamports},
    },
    solana_account::ReadableAccount,
    solana_instruction::Instruction,
    solana_nonce::{
        state::{Data, State},
        versions::Versions,
    },
    solana_system_interface::instruction as system,
    tandem_bank::Bank,
    tandem_types::{Hash, Pubkey},
};

pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new, authority) = (world.payer(rng), world.new_key(), world.payer(rng));
    world.nonces.push(new);
    let paid = bank.minimum_balance(State::size()) + rng.amount(SOL);
    Some(system::create_nonce_account(&from, &new, &authority, paid))
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let nonce = rng.pick(&world.nonces)?;
    let authority = read(bank, &nonce).map_or_else(|| world.payer(rng), |data| data.authority);
    let to = world.payer(rng);
    let balance = lamports(bank, &nonce);
    Some(vec![match rng.below(5) {
        0 => system::withdraw_nonce_account(&nonce, &authority, &to, balance),
        1 => system::withdraw_nonce_account(&nonce, &authority, &to, rng.amount(balance)),
        2 => system::authorize_nonce_account(&nonce, &authority, &to),
        3 => system::upgrade_nonce_account(nonce),
        _ => system::advance_nonce_account(&nonce, &authority),
    }])
}

/// Returns the advance-nonce instruction and the nonce value that a durable nonce transaction needs.
pub(crate) fn use_nonce(world: &World, rng: &mut ChainRng, bank: &Bank) -> Option<(Instruction, Hash)> {
    let nonce = rng.pick(&world.nonces)?;
    let data = read(bank, &nonce)?;
    let authority = if rng.percent(95) { data.authority } else { world.payer(rng) };
    Some((system::advance_nonce_account(&nonce, &authority), data.blockhash()))
}

fn read(bank: &Bank, nonce: &Pubkey) -> Option<Data> {
    let account = bank.account(nonce)?;
    let versions: Versions = bincode::deserialize(account.data()).ok()?;
    match versions.state() {
        State::Initialized(data) => Some(data.clone()),
        State::Uninitialized => None,
    }
}
