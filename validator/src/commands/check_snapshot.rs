//! `validator ledger check-snapshot`: loads snapshot archives to check that a validator could start from them.

use {
    crate::args::CheckSnapshotArgs,
    serde_json::json,
    std::{
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_bank::RestoreError,
    tandem_block_processor::{scratch_accounts, scratch_failure},
    tandem_env::exit::{Failure, Status},
    tandem_genesis::Genesis,
    tandem_snapshot::{Progress, Source, find_newest, load_to_read},
};

/// Loads the snapshot and prints its bank's state. Fails if it is damaged or its chain is unsupported.
pub fn check_snapshot(ledger: &Path, args: &CheckSnapshotArgs) -> Result<(), Failure> {
    let source = source(&args.archives)?;
    let genesis_path = args.genesis.as_deref().unwrap_or(ledger);
    let genesis = Genesis::load(genesis_path)
        .map_err(|error| Failure::caused(Status::Failed, &error).remedy("name the cluster's genesis with --genesis"))?;
    let genesis = Genesis { features: crate::config::features(&args.features)?, ..genesis };
    let started = Instant::now();
    let accounts = scratch_accounts(Some(&source), args.scratch.folder.as_deref())?;
    let loaded = load_to_read(&source, &genesis, accounts, progress_printer())
        .map_err(|error| scratch_failure(&error).unwrap_or_else(|| Failure::caused(Status::Failed, &error)))?;
    let (bank, seconds) = (&loaded.bank, started.elapsed().as_secs_f64());
    let checksum = bank.lt_hash_checksum().map(|checksum| checksum.to_string()).unwrap_or_default();
    let refusal = bank
        .unsupported_chain()
        .map(|unsupported| Failure::caused(Status::Failed, &RestoreError::UnsupportedChain(unsupported)));
    if args.format.json() {
        println!(
            "{}",
            json!({
                "slot": bank.slot(), "epoch": bank.epoch(), "bank_hash": bank.hash().to_string(),
                "block_height": bank.block_height(), "capitalization": bank.capitalization(), "lattice_hash_checksum": checksum,
                "accounts": loaded.accounts, "archive_bytes": loaded.bytes, "seconds": seconds,
                "full": source.full, "incremental": source.incremental,
                "refused": refusal.as_ref().map(|failure| &failure.what),
            })
        );
    } else {
        println!("slot {}, epoch {}, bank hash {}", bank.slot(), bank.epoch(), bank.hash());
        println!(
            "{} accounts, {} lamports, block height {}",
            loaded.accounts,
            bank.capitalization(),
            bank.block_height()
        );
        println!("lattice hash checksum {checksum}");
        println!("{} bytes read and every check made in {seconds:.1} s", loaded.bytes);
    }
    refusal.map_or(Ok(()), Err)
}

/// Returns a callback that prints the loading progress to standard error every two seconds.
pub fn progress_printer() -> impl FnMut(Progress) {
    let started = Instant::now();
    let mut logged_at = started;
    move |progress| {
        if logged_at.elapsed() >= PROGRESS_EVERY {
            logged_at = Instant::now();
            eprintln!("{}", progress.describe(started.elapsed()));
        }
    }
}

/// Resolves the arguments to a full and an optional incremental archive. A folder means its newest snapshot.
pub fn source(archives: &[PathBuf]) -> Result<Source, Failure> {
    match archives {
        [folder] if folder.is_dir() => {
            let newest = find_newest(folder).map_err(|error| Failure::caused(Status::Failed, &error))?;
            let (full, incremental) = newest.ok_or_else(|| {
                Failure::failed(format!("there is no full snapshot archive in {}", folder.display()))
                    .remedy("name a folder with snapshot-SLOT-HASH.tar.zst")
            })?;
            Ok(Source { full, incremental })
        }
        [full] => Ok(Source { full: full.clone(), incremental: None }),
        [full, increment, ..] => Ok(Source { full: full.clone(), incremental: Some(increment.clone()) }),
        [] => Err(Failure::usage("no archive is named")),
    }
}

const PROGRESS_EVERY: Duration = Duration::from_secs(2);
