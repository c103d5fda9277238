//! The commands of agave-validator that Tandem does not support or need.

use {
    std::{fs, path::Path},
    tandem_admin::unsupported::UNSUPPORTED,
    tandem_env::exit::Failure,
};

/// Fails for an agave command in `UNSUPPORTED`, saying why Tandem lacks it and what to use instead.
pub fn unsupported(command: &str) -> Result<(), Failure> {
    let found = UNSUPPORTED.iter().find(|unsupported| unsupported.command == command);
    let found = found.expect("invariant: the caller names a command of the table");
    Err(Failure::refused(format!("{command}: {}", found.reason)).remedy(found.remedy))
}

/// Runs `validator init`, which only creates the ledger folder. The validator fills it at its first start.
pub fn init(ledger: &Path) -> Result<(), Failure> {
    fs::create_dir_all(ledger).map_err(|error| {
        Failure::failed(format!("making {}: {error}", ledger.display()))
            .remedy("give a folder this user may write with --ledger")
    })?;
    println!("{} exists; everything else is created or fetched when the validator starts", ledger.display());
    Ok(())
}
