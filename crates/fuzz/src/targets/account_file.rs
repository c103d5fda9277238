//! Fuzzes the account files of `validator test-validator`.

use {
    crate::{Target, fixtures::pubkey},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::json,
    solana_account::Account,
    tandem_config::account_file::parse_account_file,
    tandem_types::Pubkey,
};

pub static TARGET: Target = Target { name: "account_file", check, seeds, heap_bytes_max: 16 << 20 };

/// Asserts that an account that was read is the same after it is written and read again.
fn check(input: &[u8]) -> bool {
    let Ok(parsed) = parse_account_file(input, None) else { return false };
    assert_eq!(parse_account_file(&file_of(&parsed), None), Ok(parsed));
    true
}

fn file_of((address, account): &(Pubkey, Account)) -> Vec<u8> {
    let account = json!({
        "lamports": account.lamports, "data": [BASE64_STANDARD.encode(&account.data), "base64"],
        "owner": account.owner.to_string(), "executable": account.executable, "rentEpoch": account.rent_epoch,
    });
    json!({ "pubkey": address.to_string(), "account": account }).to_string().into()
}

fn seeds() -> Vec<Vec<u8>> {
    let plain = file_of(&(pubkey(1), Account::new(5, 9, &pubkey(2))));
    let base58 = String::from_utf8_lossy(&plain).replace("base64", "base58");
    vec![plain, format!("\u{feff}{base58}\r\n").into()]
}
