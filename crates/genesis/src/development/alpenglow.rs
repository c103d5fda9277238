//! Builds the genesis accounts of a cluster that starts under Alpenglow (solana-runtime 4.4.0 genesis_utils.rs:
//! `configure_alpenglow_at_genesis`, epoch_inflation_account_state.rs).

use {
    agave_feature_set::alpenglow, solana_account::Account, solana_rent::Rent, solana_sdk_ids::system_program,
    tandem_types::Pubkey,
};

/// Returns an unsigned genesis certificate for slot 0, and an inflation account with no rewards for the first epoch.
pub fn accounts(slots_per_epoch: u64) -> [(Pubkey, Account); 2] {
    let (slot, id, signature) = ([0; 8], [0; 32], [0; 192]);
    // The signer bitmap is empty.
    let signers = [0; 3];
    let certificate = [&slot[..], &id, &signature, &3_u64.to_le_bytes(), &signers].concat();
    let (lamports, epoch, no_epoch_before) = ([0; 8], [0; 8], [0]);
    let inflation = [&lamports[..], &slots_per_epoch.to_le_bytes(), &epoch, &no_epoch_before].concat();
    [account("carlgration", certificate), account("vote_reward_account", inflation)]
}

/// Returns an account at the PDA of Alpenglow's feature id with the seed `word`.
fn account(word: &str, data: Vec<u8>) -> (Pubkey, Account) {
    let (address, _) = Pubkey::find_program_address(&[word.as_bytes()], &alpenglow::id());
    // These accounts use the default rent, regardless of the cluster's.
    let lamports = Rent::default().minimum_balance(data.len());
    (address, Account { lamports, data, owner: system_program::id(), executable: false, rent_epoch: 0 })
}
