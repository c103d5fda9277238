//! Writes a snapshot archive whose accounts have mainnet's mix of sizes, for `ci/bench/snapshot`.
//!
//! Usage: `mainnet_state LEDGER FOLDER ACCOUNTS DELEGATIONS LARGE_ACCOUNTS`. LEDGER has the genesis. The last line of
//! the output has the flags with which the genesis' validators go on from the archive.

mod state;

use {state::Shape, std::path::Path, tandem_genesis::Genesis};

fn main() -> state::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [ledger, folder, accounts, delegations, large] = args.as_slice() else {
        return Err("usage: mainnet_state LEDGER FOLDER ACCOUNTS DELEGATIONS LARGE_ACCOUNTS".into());
    };
    let shape =
        Shape { accounts: accounts.parse()?, delegations: delegations.parse()?, large_accounts: large.parse()? };
    let (bank, written) = state::write_archive(&Genesis::load(Path::new(ledger))?, shape, Path::new(folder))?;
    println!("{} ({} accounts, {} MB)", written.path.display(), written.accounts, written.bytes / 1_000_000);
    println!("--wait-for-supermajority {} --expected-bank-hash {}", bank.slot(), bank.hash());
    Ok(())
}
