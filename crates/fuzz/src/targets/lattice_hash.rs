//! Compares the accounts lattice hash with the BLAKE3 library, for single accounts and for the batches of a snapshot.
//!
//! An input has the size, lamports and seed of each account.

use {
    crate::{
        Target,
        fixtures::{noise, pubkey, take},
    },
    solana_account::Account,
    tandem_accounts::{LatticeSum, LtHash, account_element},
    tandem_types::Pubkey,
};

pub static TARGET: Target = Target { name: "lattice_hash", check, seeds, heap_bytes_max: 4 << 20 };

fn check(input: &[u8]) -> bool {
    let (mut batched, mut sum) = (LatticeSum::default(), LtHash::identity());
    for (key, account) in (0..ACCOUNTS_MAX).map(pubkey).zip(input.chunks(11).map(read_account)) {
        let expected = hash_with_library(&key, &account);
        sum.mix_in(&expected);
        batched.add(&key, &account);
        assert_eq!(account_element(&key, &account.into()), expected);
    }
    assert_eq!(batched.finish(), sum);
    sum != LtHash::identity()
}

fn read_account(mut input: &[u8]) -> Account {
    let (size, lamports) = (u16::from_le_bytes(take(&mut input)), u64::from_le_bytes(take(&mut input)));
    let [seed] = take(&mut input);
    Account {
        lamports,
        data: noise(&[seed], size.into()),
        owner: pubkey(seed),
        executable: seed % 2 == 1,
        rent_epoch: 0,
    }
}

fn hash_with_library(key: &Pubkey, account: &Account) -> LtHash {
    let mut bytes = [0; LtHash::BYTES];
    if account.lamports > 0 {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&account.lamports.to_le_bytes()).update(&account.data).update(&[account.executable.into()]);
        hasher.update(account.owner.as_ref()).update(key.as_ref()).finalize_xof().fill(&mut bytes);
    }
    LtHash::from_bytes(&bytes)
}

/// Returns accounts of usual sizes, and of sizes that end at and after a BLAKE3 block or chunk.
fn seeds() -> Vec<Vec<u8>> {
    let seed = |sizes: &[u16]| sizes.iter().flat_map(|size| size.to_le_bytes().into_iter().chain([1; 9])).collect();
    vec![seed(&[0, 55, 56, 165]), seed(&[951, 952]), seed(&[1_975, 3_762, 8_120]), seed(&[0, 165, 952].repeat(9))]
}

const ACCOUNTS_MAX: u8 = 64;
