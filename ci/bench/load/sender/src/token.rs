//! Makes an SPL token mint and its token accounts for the genesis.

use {
    base64::{Engine, engine::general_purpose::STANDARD},
    std::sync::LazyLock,
};

const NAME: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";
pub static PROGRAM: LazyLock<[u8; 32]> = LazyLock::new(|| crate::program(NAME));
/// The number of payers that have a token account. It is limited because a genesis may have only 10 MB.
pub const OWNERS: usize = 4_000;
pub const MINT: [u8; 32] = [7; 32];
const AMOUNT: u64 = 1 << 40;

/// Returns the address of an owner's token account.
pub fn account_of(owner: &[u8; 32]) -> [u8; 32] {
    owner.map(|byte| !byte)
}

/// Returns the data of a token transfer instruction, whose accounts are source, destination and owner.
pub fn transfer(amount: u64) -> Vec<u8> {
    [&[3][..], &amount.to_le_bytes()].concat()
}

/// Prints the mint and a token account for each owner, in the format that solana-genesis reads.
pub fn print_accounts(owners: impl Iterator<Item = [u8; 32]>) {
    let (nobody, initialized, decimals) = ([0; 36], 1, 6);
    print(MINT, &[&nobody, &(AMOUNT * OWNERS as u64).to_le_bytes(), &[decimals, initialized], &nobody]);
    owners.for_each(|owner| print_account(account_of(&owner), owner));
}

/// Prints a token account that has no delegate.
pub fn print_account(key: [u8; 32], owner: [u8; 32]) {
    let (nobody, initialized) = ([0; 36], 1);
    print(key, &[&MINT, &owner, &AMOUNT.to_le_bytes(), &nobody, &[initialized], &[0; 20], &nobody]);
}

fn print(key: [u8; 32], fields: &[&[u8]]) {
    let (key, data) = (bs58::encode(key).into_string(), STANDARD.encode(fields.concat()));
    println!("{key}:\n  balance: 10000000\n  owner: {NAME}\n  data: {data}\n  executable: false");
}
