//! Builds the genesis accounts that `solana-test-validator` provides and `validator genesis` does not.

use {
    super::SOL,
    solana_account::Account,
    solana_program_binaries::{core_bpf_programs, spl_programs},
    tandem_genesis::DevelopmentGenesis,
    tandem_types::Pubkey,
};

/// Returns all core and SPL programs, the wrapped SOL mint, and an account with 500 million SOL at address `mint`.
pub fn standard_accounts(DevelopmentGenesis { rent, .. }: &DevelopmentGenesis, mint: Pubkey) -> Vec<(Pubkey, Account)> {
    let programs = core_bpf_programs(rent, |_| true).into_iter().chain(spl_programs(rent));
    // This is an initialized mint with nine decimals, and without supply or authorities.
    let mut data = vec![0; 82];
    data[44..46].copy_from_slice(&[9, 1]);
    let wrapped_sol = Account { lamports: SOL, data, owner: TOKEN_PROGRAM, executable: false, rent_epoch: 1 };
    let others = [(WRAPPED_SOL, wrapped_sol), (mint, Account::new(500_000_000 * SOL, 0, &SYSTEM_PROGRAM))];
    programs.map(|(key, account)| (key, account.into())).chain(others).collect()
}

const TOKEN_PROGRAM: Pubkey = Pubkey::from_str_const("TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA");
const WRAPPED_SOL: Pubkey = Pubkey::from_str_const("So11111111111111111111111111111111111111112");
const SYSTEM_PROGRAM: Pubkey = Pubkey::new_from_array([0; 32]);
