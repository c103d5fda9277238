//! `validator ledger replay`: recomputes the bank hashes of a node's rooted blocks, or of shreds on top of a snapshot.

use {
    super::check_snapshot::{progress_printer, source},
    crate::args::ReplayArgs,
    serde_json::json,
    std::{
        path::{Path, PathBuf},
        time::{Duration, Instant},
    },
    tandem_bank::Bank,
    tandem_block_processor::{ReplayAttempt, scratch_accounts, scratch_failure},
    tandem_capture::TempBlockstore,
    tandem_env::exit::{Failure, Status},
    tandem_genesis::{ARCHIVE_FILE, GENESIS_FILE, Genesis},
    tandem_snapshot::{load, load_part},
    tandem_types::Hash,
};

/// Replays the blocks, and prints one line as each completes.
pub fn replay(ledger: &Path, args: &ReplayArgs) -> Result<(), Failure> {
    let mut shown = BlockPrinter { json: args.format.json(), started: Instant::now(), last: Instant::now(), blocks: 0 };
    if let Some(shreds) = &args.shreds {
        return replay_shreds(ledger, args, shreds, &mut shown);
    }
    let snapshots = args.snapshots.as_deref().unwrap_or(ledger);
    let features = crate::config::features(&args.features)?;
    tandem_block_processor::replay_ledger(
        ledger,
        snapshots,
        features,
        args.slot,
        args.scratch.folder.as_deref(),
        &mut |replayed| {
            shown.block(&replayed.bank, replayed.hash_before);
        },
    )?;
    shown.end("all bank hashes match the stored ones");
    Ok(())
}

fn replay_shreds(ledger: &Path, args: &ReplayArgs, shreds: &Path, shown: &mut BlockPrinter) -> Result<(), Failure> {
    let failed = |error: &dyn std::error::Error| Failure::caused(Status::Failed, error);
    let source = source(&args.snapshot)?;
    let beside = [GENESIS_FILE, ARCHIVE_FILE].map(|file| shreds.with_file_name(file));
    let beside = beside.iter().find(|file| file.is_file()).map(PathBuf::as_path);
    let genesis = Genesis::load(args.genesis.as_deref().or(beside).unwrap_or(ledger))
        .map_err(|error| failed(&error).remedy("name the cluster's genesis with --genesis"))?;
    let blocks = TempBlockstore::read(shreds, &mut |_| ()).map_err(|error| failed(&error))?;
    let genesis = Genesis { features: crate::config::features(&args.features)?, ..genesis };
    let accounts = scratch_accounts(Some(&source), args.scratch.folder.as_deref())?;
    let loaded = match args.skip_accounts_verification {
        false => load(&source, &genesis, accounts, progress_printer()),
        true => load_part(&source, &genesis, accounts, progress_printer()),
    };
    let root = loaded.map_err(|error| scratch_failure(&error).unwrap_or_else(|| failed(&error)))?.bank;

    shown.last = Instant::now();
    let mut invalid = None;
    tandem_block_processor::replay_blocks(&root, &blocks.ledger, args.slot, &mut |attempt| match &attempt.bank {
        Ok(bank) => shown.block(bank, None),
        Err(reason) => {
            shown.invalid(&attempt, reason);
            invalid.get_or_insert_with(|| format!("the block of slot {} is not valid: {reason}", attempt.slot));
        }
    })?;
    if let Some(invalid) = invalid {
        return Err(Failure::failed(invalid).remedy(
            "if the cluster accepted that block, keep the files for a bug report; with \
             --skip-accounts-verification, check that the snapshot has every account it reads",
        ));
    }
    if shown.blocks == 0 {
        let first = blocks.ledger.lowest_slot().unwrap_or_default();
        let last = blocks.ledger.highest_slot().unwrap_or_default();
        return Err(Failure::failed(format!(
            "{} has slots {first} to {last}, and no whole block that descends from slot {}, the snapshot's",
            shreds.display(),
            root.slot()
        ))
        .remedy("name the snapshot that these blocks follow with --snapshot"));
    }
    shown.end("each on its parent");
    Ok(())
}

/// Prints the replayed blocks, and tracks their count and timing.
struct BlockPrinter {
    json: bool,
    started: Instant,
    last: Instant,
    blocks: u64,
}

impl BlockPrinter {
    /// Prints the bank hash and its inputs (see `hash_internal_state` in agave's bank.rs).
    fn block(&mut self, bank: &Bank, hash_before: Option<Hash>) {
        let ms = self.took().as_secs_f64() * 1e3;
        self.blocks += 1;
        let (slot, hash, parent_hash, signatures) =
            (bank.slot(), bank.hash(), bank.parent_hash(), bank.signature_count());
        let (blockhash, capitalization) = (bank.last_blockhash(), bank.capitalization());
        let accounts = bank.lt_hash_checksum().expect("invariant: a block that was replayed is frozen");
        if self.json {
            println!(
                "{}",
                json!({
                    "slot": slot, "parent": bank.parent_slot(), "bank_hash": hash.to_string(),
                    "bank_hash_before": hash_before.map(|hash| hash.to_string()),
                    "parent_bank_hash": parent_hash.to_string(), "signature_count": signatures,
                    "last_blockhash": blockhash.to_string(), "lt_hash_checksum": accounts.to_string(),
                    "capitalization": capitalization, "ms": ms,
                })
            );
        } else {
            println!(
                "{slot:>12} {hash} = parent {parent_hash}, {signatures} signatures, blockhash {blockhash}, accounts {accounts}; \
                 {capitalization} lamports, {ms:.1} ms"
            );
        }
    }

    fn invalid(&mut self, attempt: &ReplayAttempt, reason: &str) {
        let ms = self.took().as_secs_f64() * 1e3;
        let ReplayAttempt { slot, parent, .. } = attempt;
        if self.json {
            println!("{}", json!({ "slot": slot, "parent": parent, "bank_hash": null, "invalid": reason, "ms": ms }));
        } else {
            println!("{slot:>12} not valid: {reason}");
        }
    }

    fn took(&mut self) -> Duration {
        let took = self.last.elapsed();
        self.last = Instant::now();
        took
    }

    fn end(&self, how: &str) {
        if !self.json {
            println!("{} blocks in {:.1} s, {how}", self.blocks, self.started.elapsed().as_secs_f64());
        }
    }
}
