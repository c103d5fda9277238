//! Commands of agave-validator that have nothing to do here: the reason, and what to do instead.

use {
    std::{fs, path::Path},
    tandem_admin::unsupported::UNSUPPORTED,
    tandem_env::exit::Failure,
};

/// Always refuses. `command`: as the table of `tandem_admin` has it.
pub fn unsupported(command: &str) -> Result<(), Failure> {
    let found = UNSUPPORTED.iter().find(|unsupported| unsupported.command == command);
    let found = found.expect("invariant: who dispatches names a command of the table");
    Err(Failure::refused(format!("{command}: {}", found.reason)).remedy(found.remedy))
}

/// Makes the ledger folder, and says what is made later.
pub fn init(ledger: &Path) -> Result<(), Failure> {
    fs::create_dir_all(ledger).map_err(|error| {
        Failure::failed(format!("making {}: {error}", ledger.display()))
            .remedy("give a folder this user may write with --ledger")
    })?;
    println!("{} exists; everything else is created or fetched when the validator starts", ledger.display());
    Ok(())
}
