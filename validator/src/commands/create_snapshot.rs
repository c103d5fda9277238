//! `validator ledger create-snapshot`: writes a snapshot archive that another node can start from.

use {
    crate::args::CreateSnapshotArgs,
    serde_json::json,
    std::{
        path::Path,
        time::{Duration, Instant},
    },
    tandem_bank::RestartChanges,
    tandem_block_processor::{CreatedSnapshot, SnapshotOptions, Step},
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

/// Creates the snapshot. Prints progress to standard error, and the result to standard output.
pub fn create_snapshot(ledger: &Path, args: &CreateSnapshotArgs) -> Result<(), Failure> {
    let snapshots = args.snapshots.as_deref().unwrap_or(ledger);
    let changes = RestartChanges {
        deactivated_features: args.deactivate_feature_gate.clone(),
        destaked_vote_accounts: args.destake_vote_account.clone(),
        removed_accounts: args.remove_account.clone(),
        may_change_capitalization: args.enable_capitalization_change,
    };
    let (slot, hard_forks) = slot_and_forks(args, !changes.is_empty())?;
    let for_increment = args.incremental_snapshot_archive_path.as_deref().filter(|_| args.incremental);
    let order = SnapshotOptions {
        ledger: ledger.to_owned(),
        accounts: args.accounts.clone().unwrap_or_else(|| ledger.join("accounts")),
        snapshots: snapshots.to_owned(),
        slot,
        hard_forks,
        changes,
        incremental: args.incremental,
        folder: args
            .to
            .as_deref()
            .or(args.output_directory.as_deref())
            .or(for_increment)
            .unwrap_or(snapshots)
            .to_owned(),
        features: crate::config::features(&args.features)?,
        scratch: args.scratch.folder.clone(),
    };
    let started = Instant::now();
    let mut logged_at = started;
    let CreatedSnapshot { bank, shred_version, archive, base, from, blocks } =
        tandem_block_processor::create_snapshot(&order, &mut |step| {
            if logged_at.elapsed() < PROGRESS_EVERY {
                return;
            }
            logged_at = Instant::now();
            match step {
                Step::Replayed { slot, until } => eprintln!("replayed slot {slot} of {until}"),
                Step::Written { accounts, of } => eprintln!("{accounts} of {of} accounts written"),
            }
        })?;
    let seconds = started.elapsed().as_secs_f64();
    if args.format.json() {
        println!(
            "{}",
            json!({
                "slot": bank.slot(), "epoch": bank.epoch(), "bank_hash": bank.hash().to_string(), "base_slot": base,
                "shred_version": shred_version,
                "archive": archive.path, "archive_bytes": archive.bytes, "accounts": archive.accounts,
                "replayed_from": from, "blocks": blocks, "seconds": seconds,
            })
        );
        return Ok(());
    }
    println!("{}", archive.path.display());
    println!("slot {}, epoch {}, bank hash {}, shred version {shred_version}", bank.slot(), bank.epoch(), bank.hash());
    if let Some(base) = base {
        println!("goes on top of the full snapshot of slot {base}");
    }
    println!(
        "{} accounts in {} bytes, {blocks} blocks replayed from slot {from}, {seconds:.1} s",
        archive.accounts, archive.bytes
    );
    if !args.hard_fork.is_empty() {
        println!(
            "all validators start from it with:\n  --wait-for-supermajority {} --expected-shred-version {shred_version} --expected-bank-hash {}",
            bank.slot(),
            bank.hash()
        );
    }
    Ok(())
}

/// Returns the snapshot's slot (`None`: the root) and its hard forks. A missing slot is derived from `--hard-fork`.
fn slot_and_forks(args: &CreateSnapshotArgs, has_changes: bool) -> Result<(Option<Slot>, Vec<Slot>), Failure> {
    let forks = args.hard_fork.clone();
    match (args.last_slot.as_deref(), args.slot, &forks[..]) {
        (Some("ROOT"), ..) => Ok((None, forks)),
        (Some(text), ..) => {
            let slot = text.parse().map_err(|_| Failure::usage(format!("{text} is neither a slot nor ROOT")))?;
            Ok((Some(slot), forks))
        }
        (None, None, &[last]) if has_changes => {
            let next = last.saturating_add(1);
            eprintln!(
                "warning: without a slot, this means `--slot {last} --hard-fork {next}`; agave's command always names \
                 the slot, so give --slot as the instructions do"
            );
            Ok((Some(last), vec![next]))
        }
        (None, slot, _) => Ok((slot.or(forks.iter().min().copied()), forks)),
    }
}

const PROGRESS_EVERY: Duration = Duration::from_secs(2);
