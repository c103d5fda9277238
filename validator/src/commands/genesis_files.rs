//! Reads the programs and accounts that `validator genesis` takes from files, with the flags of `solana-genesis`.

use {
    crate::args::GenesisArgs,
    base64::{Engine, prelude::BASE64_STANDARD},
    serde::Deserialize,
    solana_account::Account,
    std::{collections::BTreeMap, fmt::Display, io, path::Path},
    tandem_env::{exit::Failure, limits::read_file},
    tandem_genesis::{DevelopmentGenesis, GENESIS_BYTES_MAX, Program},
    tandem_types::Pubkey,
};

/// One account of `--primordial-accounts-file`.
#[derive(Deserialize)]
struct Entry {
    balance: u64,
    owner: String,
    /// The account's data in base64, or `~` for none.
    data: Option<String>,
    executable: bool,
}

/// Adds the programs of `--bpf-program` and the accounts of `--primordial-accounts-file`.
pub(super) fn add_to(genesis: &mut DevelopmentGenesis, args: &GenesisArgs) -> Result<(), Failure> {
    let mut accounts = Vec::new();
    for [address, loader, file] in args.bpf_program.as_chunks().0 {
        let refused = |cause: &dyn Display| Failure::usage(format!("--bpf-program {address} {loader} {file}: {cause}"));
        let key = |text: &str| text.parse::<Pubkey>().map_err(|_| refused(&format!("{text} is no address")));
        let (address, owner) = (key(address)?, key(loader)?);
        let data = read_file(file, GENESIS_BYTES_MAX).map_err(|error| refused(&error))?;
        if !data.starts_with(b"\x7fELF") {
            return Err(refused(&"the file is not a compiled program"));
        }
        let lamports = genesis.rent.minimum_balance(data.len());
        accounts.push((address, Account { lamports, data, owner, executable: true, rent_epoch: 0 }));
    }
    for file in &args.primordial_accounts_file {
        let refused = |cause| Failure::usage(format!("--primordial-accounts-file {}: {cause}", file.display()));
        accounts.extend(read_accounts(file).map_err(refused)?);
    }
    genesis.programs.extend(accounts.into_iter().map(|(id, account)| Program { id, accounts: vec![(id, account)] }));
    Ok(())
}

fn read_accounts(file: &Path) -> Result<Vec<(Pubkey, Account)>, String> {
    let text = read_file(file, GENESIS_BYTES_MAX)
        .and_then(|bytes| String::from_utf8(bytes).map_err(io::Error::other))
        .map_err(|error| error.to_string())?;
    let entries: BTreeMap<String, Entry> =
        serde_norway::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.to_string())?;
    let key = |text: &str| text.parse::<Pubkey>().map_err(|_| format!("{text:?} is no address"));
    let account = |(address, Entry { balance, owner, data, executable }): (String, Entry)| {
        let data = BASE64_STANDARD.decode(data.filter(|data| data != "~").unwrap_or_default());
        let data = data.map_err(|error| format!("the data of {address} is not base64: {error}"))?;
        Ok((key(&address)?, Account { lamports: balance, data, owner: key(&owner)?, executable, rent_epoch: 0 }))
    };
    entries.into_iter().map(account).collect()
}
