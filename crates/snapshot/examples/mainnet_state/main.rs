//! Writes snapshot archives whose accounts have mainnet's mix of sizes, for `ci/bench/snapshot`.
//!
//! Usage: `mainnet_state LEDGER FOLDER ACCOUNTS DELEGATIONS VOTERS LARGE_ACCOUNTS [tokens]`. LEDGER has the genesis.
//! For each archive, it prints the flags that start the genesis validator from that archive.

mod state;

use {state::Shape, std::path::Path, tandem_genesis::Genesis, tandem_shred::shred_version};

fn main() -> state::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [ledger, folder, accounts, delegations, voters, large, rest @ ..] = args.as_slice() else {
        return Err("usage: mainnet_state LEDGER FOLDER ACCOUNTS DELEGATIONS VOTERS LARGE_ACCOUNTS [tokens]".into());
    };
    let (accounts, delegations, voters) = (accounts.parse()?, delegations.parse()?, voters.parse()?);
    let shape = Shape { accounts, delegations, voters, large_accounts: large.parse()?, has_tokens: rest == ["tokens"] };
    for (bank, written) in state::write_archives(&Genesis::load(Path::new(ledger))?, shape, Path::new(folder))? {
        println!("{} ({} accounts, {} MB)", written.path.display(), written.accounts, written.bytes / 1_000_000);
        let (slot, version) = (bank.slot(), shred_version(&bank.genesis_hash(), &bank.hard_forks()));
        println!(
            "--wait-for-supermajority {slot} --expected-bank-hash {} --expected-shred-version {version}",
            bank.hash()
        );
    }
    Ok(())
}
