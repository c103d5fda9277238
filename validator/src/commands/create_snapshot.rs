//! `validator ledger create-snapshot`: an archive that another node can start from.

use {
    crate::args::CreateSnapshotArgs,
    serde_json::json,
    std::{
        path::Path,
        time::{Duration, Instant},
    },
    tandem_bank::RestartChanges,
    tandem_env::exit::Failure,
    tandem_state::{Made, Order, Step},
};

/// Shows on standard error how far it is, and on standard output what was made.
pub fn create_snapshot(ledger: &Path, args: &CreateSnapshotArgs) -> Result<(), Failure> {
    let snapshots = args.snapshots.as_deref().unwrap_or(ledger);
    let changes = RestartChanges {
        deactivated_features: args.deactivate_feature_gate.clone(),
        destaked_vote_accounts: args.destake_vote_account.clone(),
        removed_accounts: args.remove_account.clone(),
        may_change_capitalization: args.enable_capitalization_change,
    };
    // With changes, instructions may name either the last block or the new one after it as the hard fork.
    if let (Some(fork), Some(slot)) = (args.hard_fork, args.slot)
        && fork != slot
        && (changes.is_empty() || slot.checked_add(1) != Some(fork))
    {
        return Err(Failure::usage(format!(
            "--hard-fork {fork} and --slot {slot}: the cluster restarts on the block of the fork"
        ))
        .remedy("give both the same slot, or leave --slot out"));
    }
    let order = Order {
        ledger: ledger.to_owned(),
        accounts: args.accounts.clone().unwrap_or_else(|| ledger.join("accounts")),
        snapshots: snapshots.to_owned(),
        slot: args.slot.or(args.hard_fork),
        is_restart: args.hard_fork.is_some(),
        changes,
        incremental: args.incremental,
        folder: args.to.as_deref().unwrap_or(snapshots).to_owned(),
        features: crate::config::features(&args.features)?,
        scratch: args.scratch.folder.clone(),
    };
    let started = Instant::now();
    let mut said = started;
    let Made { bank, shred_version, archive, base, from, blocks } =
        tandem_state::create_snapshot(&order, &mut |step| {
            if said.elapsed() < PROGRESS_EVERY {
                return;
            }
            said = Instant::now();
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
    if args.hard_fork.is_some() {
        println!(
            "all validators start from it with:\n  --wait-for-supermajority {} --expected-shred-version {shred_version} --expected-bank-hash {}",
            bank.slot(),
            bank.hash()
        );
    }
    Ok(())
}

const PROGRESS_EVERY: Duration = Duration::from_secs(2);
