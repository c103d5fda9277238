//! Parses the account files that `solana account --output json` writes and `test-validator` loads.

use {
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::Value,
    solana_account::Account,
    tandem_types::Pubkey,
};

/// Parses a JSON account file. `address` overrides the address in it. An error names the field that is wrong.
pub fn parse_account_file(bytes: &[u8], address: Option<Pubkey>) -> Result<(Pubkey, Account), String> {
    let text = str::from_utf8(bytes).map_err(|_| "the file is not UTF-8 text")?;
    let json: Value = serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.to_string())?;
    let own_address = || json["pubkey"].as_str()?.parse().ok();
    Ok((address.or_else(own_address).ok_or("`pubkey` is missing or no address")?, account_of(&json["account"])?))
}

/// Parses an account from the JSON object that JSON-RPC returns for it.
pub fn account_of(json: &Value) -> Result<Account, String> {
    let lamports = json["lamports"].as_u64().ok_or("`account.lamports` is missing or no whole number")?;
    let owner = json["owner"].as_str().and_then(|text| text.parse().ok()).ok_or("`account.owner` is no address")?;
    let data = match (json["data"][0].as_str(), json["data"][1].as_str()) {
        (Some(text), Some("base64")) => BASE64_STANDARD.decode(text).map_err(|error| error.to_string()),
        (Some(text), Some("base58")) if text.len() <= BASE58_CHARACTERS_MAX => {
            bs58::decode(text).into_vec().map_err(|error| error.to_string())
        }
        _ => Err("it must be [\"...\", \"base64\"]".to_owned()),
    };
    let data = data.map_err(|cause| format!("`account.data`: {cause}"))?;
    if data.len() as u64 > ACCOUNT_BYTES_MAX {
        return Err("the account has more than 10 MiB".to_owned());
    }
    // JavaScript rounds the usual rent epoch up to a number that does not fit into 64 bits.
    let rent_epoch = json["rentEpoch"].as_u64().unwrap_or(u64::MAX);
    Ok(Account { lamports, data, owner, executable: json["executable"] == true, rent_epoch })
}

pub const ACCOUNT_BYTES_MAX: u64 = 10 << 20;
/// The longest base58 account data that is parsed, since decoding takes quadratic time. RPC emits 128 bytes at most.
const BASE58_CHARACTERS_MAX: usize = 10_000;
