//! Checks and resets the ledger folder of `validator test-validator`, and refuses to touch a real validator's.

use {
    std::{
        fs::{self, File},
        io,
        path::Path,
    },
    tandem_env::exit::Failure,
    tandem_genesis::GENESIS_FILE,
    tandem_types::Keypair,
};

pub const IDENTITY: &str = "validator-keypair.json";
pub const VOTE_ACCOUNT: &str = "vote-account-keypair.json";
pub const FAUCET: &str = "faucet-keypair.json";
/// The keypair file names of `solana-test-validator`. A folder with all four and a genesis is a test ledger.
pub const KEY_FILES: [&str; 4] = [IDENTITY, VOTE_ACCOUNT, "stake-account-keypair.json", FAUCET];

/// Fails if `ledger` is in use, or has keys or a genesis that a test validator did not create.
pub fn check(ledger: &Path, resets: bool) -> Result<(), Failure> {
    let (has, name) = (|file: &str| ledger.join(file).exists(), ledger.display());
    let is_test_ledger = has(GENESIS_FILE) && KEY_FILES.into_iter().all(has);
    if !is_test_ledger && let Some(file) = KEY_FILES.into_iter().chain([GENESIS_FILE]).find(|file| has(file)) {
        return Err(Failure::refused(format!("{name} has {file}, but is no complete test ledger"))
            .remedy("name another folder with --ledger, or remove this one yourself"));
    }
    let is_locked = |file: &str| File::open(ledger.join(file)).is_ok_and(|file| file.try_lock().is_err());
    if ["lock", "ledger.lock"].into_iter().any(is_locked) {
        return Err(Failure::refused(format!("a validator is running on {name}"))
            .remedy("stop it, or name another folder with --ledger"));
    }
    if has("rocksdb") && !resets {
        return Err(Failure::refused(format!(
            "{name} has the blocks of solana-test-validator, which Tandem cannot read"
        ))
        .remedy("add --reset, or name another folder with --ledger"));
    }
    Ok(())
}

/// Deletes any old test ledger in `ledger`, and writes the keypair files. The folder must have passed [`check`].
pub fn renew(ledger: &Path, keys: &[Keypair; 4]) -> Result<(), Failure> {
    let empty = || -> io::Result<()> {
        let remove = |entry: fs::DirEntry| match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path()),
            false => fs::remove_file(entry.path()),
        };
        fs::read_dir(ledger)?.try_for_each(|entry| remove(entry?))
    };
    let prepared = if ledger.join(GENESIS_FILE).exists() { empty() } else { fs::create_dir_all(ledger) };
    prepared.map_err(|error| Failure::failed(format!("cannot prepare {}: {error}", ledger.display())))?;
    for (key, name) in keys.iter().zip(KEY_FILES) {
        tandem_identity::write_keypair_file(key, &ledger.join(name)).map_err(Failure::failed)?;
    }
    Ok(())
}
