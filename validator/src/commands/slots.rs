//! `validator ledger slots|block|shreds|stats|purge`: inspects or purges a stopped validator's blockstore.

use {
    crate::args::{OutputFormat, PurgeArgs, SlotArgs, SlotsArgs},
    serde_json::json,
    std::{
        path::Path,
        time::{Duration, Instant},
    },
    tandem_env::exit::{Failure, Status},
    tandem_ledger::{Blockstore, BlockstoreError, BlockstoreReader, Options, ReadOnlyBlockstore, SlotMeta},
    tandem_types::Slot,
};

/// Prints a table of the blockstore's slots, oldest first.
pub fn slots(ledger: &Path, args: &SlotsArgs) -> Result<(), Failure> {
    let (_lock, reader) = open(ledger)?;
    let all = reader.slots();
    let to = args.to.unwrap_or(Slot::MAX);
    let last = all.iter().rev().filter(|slot| **slot <= to).take(SHOWN).last().copied();
    let from = args.from.or(last).unwrap_or_default();
    let shown = all.into_iter().filter(|slot| (from..=to).contains(slot));
    let rows = shown.filter_map(|slot| reader.slot_meta(slot)).map(|meta| {
        let hash = reader.bank_hash(meta.slot).map(|hash| hash.to_string());
        (state(&reader, &meta), hash, meta)
    });
    if args.format.json() {
        let slots: Vec<_> = rows
            .map(|(state, hash, meta)| {
                json!({
                    "slot": meta.slot, "parent": meta.parent, "shreds": meta.received, "state": state, "bank_hash": hash,
                    "is_own": reader.is_own(meta.slot),
                })
            })
            .collect();
        println!("{}", json!({ "root": reader.root(), "slots": slots }));
        return Ok(());
    }
    println!("{:>12} {:>12} {:>7} {:<10} bank hash", "slot", "parent", "shreds", "state");
    for (state, hash, meta) in rows {
        let parent = meta.parent.map_or_else(|| "?".to_owned(), |parent| parent.to_string());
        println!("{:>12} {parent:>12} {:>7} {state:<10} {}", meta.slot, meta.received, hash.unwrap_or_default());
    }
    Ok(())
}

/// Prints the newest roots with their bank hashes, the newest first.
pub fn latest_roots(ledger: &Path, args: &crate::args::LatestSlotsArgs) -> Result<(), Failure> {
    let (_lock, reader) = open(ledger)?;
    let roots = reader.roots_from(0, usize::MAX).into_iter().rev().take(args.num_slots);
    let rows = roots.map(|slot| (slot, reader.bank_hash(slot).map(|hash| hash.to_string())));
    let first = reader.shred(reader.root(), 0);
    if first.is_some_and(|shred| tandem_entry::Header::find(shred.data()).is_none()) {
        eprintln!("warning: these are rooted slots; under Tower BFT the cluster may have confirmed later ones");
    }
    if args.format.json() {
        let slots = Vec::from_iter(rows.map(|(slot, hash)| json!({ "slot": slot, "bank_hash": hash })));
        println!("{}", json!({ "slots": slots }));
    } else {
        println!("{:>20} {:>44}", "Slot", "Hash");
        rows.for_each(|(slot, hash)| println!("{slot:>20} {:>44}", hash.unwrap_or_default()));
    }
    Ok(())
}

/// Prints one complete block with the signatures of its transactions.
pub fn block(ledger: &Path, args: &SlotArgs) -> Result<(), Failure> {
    let (_lock, reader) = open(ledger)?;
    let slot = args.slot;
    let meta = meta(&reader, slot)?;
    let entries = match reader.block(slot) {
        Some(Ok(entries)) => entries,
        Some(Err(error)) => return Err(Failure::failed(format!("the entries of slot {slot} cannot be read: {error}"))),
        None => {
            return Err(Failure::failed(format!("the block of slot {slot} is incomplete"))
                .remedy(format!("`validator ledger shreds {slot}` says what is missing")));
        }
    };
    let signatures: Vec<String> = entries
        .iter()
        .flat_map(|entry| &entry.transactions)
        .filter_map(|transaction| transaction.signatures.first())
        .map(ToString::to_string)
        .collect();
    let blockhash = entries.last().map(|entry| entry.hash.to_string());
    let bank_hash = reader.bank_hash(slot).map(|hash| hash.to_string());
    let state = state(&reader, &meta);
    if args.format.json() {
        println!(
            "{}",
            json!({
                "slot": slot, "parent": meta.parent, "state": state, "blockhash": blockhash, "bank_hash": bank_hash,
                "block_time": reader.block_time(slot), "block_height": reader.block_height(slot),
                "shreds": meta.received, "entries": entries.len(), "signatures": signatures,
            })
        );
        return Ok(());
    }
    println!("slot {slot} on {}, {state}", meta.parent.unwrap_or_default());
    println!("blockhash {}, bank hash {}", blockhash.unwrap_or_default(), bank_hash.as_deref().unwrap_or("not known"));
    println!("{} transactions in {} entries and {} shreds", signatures.len(), entries.len(), meta.received);
    signatures.iter().for_each(|signature| println!("{signature}"));
    Ok(())
}

/// Prints which shreds of a slot are stored, missing or damaged.
pub fn shreds(ledger: &Path, args: &SlotArgs) -> Result<(), Failure> {
    let (_lock, reader) = open(ledger)?;
    let slot = args.slot;
    let meta = meta(&reader, slot)?;
    let found = reader.inspect(slot).map_err(failed)?.ok_or_else(|| unknown(slot))?;
    let missing = reader.missing(slot, usize::MAX);
    let sources: Vec<_> = found.shreds.iter().map(|(source, count)| (source.name(), *count)).collect();
    if args.format.json() {
        println!(
            "{}",
            json!({
                "slot": slot, "received": meta.received, "last_index": meta.last_index, "complete": meta.is_complete(),
                "missing": missing, "damaged": found.damaged, "file": found.path, "bytes": found.bytes,
                "sources": sources.into_iter().collect::<std::collections::BTreeMap<_, _>>(),
            })
        );
        return Ok(());
    }
    let whole = if meta.is_complete() { "whole" } else { "not whole" };
    println!(
        "slot {slot} is {whole}: shreds 0 to {}{}",
        meta.received.saturating_sub(1),
        match meta.last_index {
            Some(_) => "",
            None => ", and the last one is not known",
        }
    );
    sources.iter().for_each(|(source, count)| println!("{count:>6} {source}"));
    println!("{:>6} missing: {}", missing.len(), ranges(&missing));
    println!("{:>6} damaged: {}", found.damaged.len(), ranges(&found.damaged));
    println!("{}", found.path.display());
    Ok(())
}

/// Reads the whole blockstore and prints totals. Fails, naming the file, if anything is damaged.
pub fn stats(ledger: &Path, format: OutputFormat) -> Result<(), Failure> {
    let (read_only, reader) = open(ledger)?;
    let slots = reader.slots();
    let (started, mut logged_at) = (Instant::now(), Instant::now());
    let (mut shreds, mut bytes, mut incomplete, mut dead) = (0u64, 0u64, 0u64, 0u64);
    let mut damaged = Vec::new();
    for (number, slot) in slots.iter().enumerate() {
        let Some(found) = reader.inspect(*slot).map_err(failed)? else { continue };
        shreds += found.shreds.values().map(|count| u64::from(*count)).sum::<u64>();
        bytes += found.bytes;
        incomplete += u64::from(!reader.is_complete(*slot));
        dead += u64::from(reader.is_dead(*slot));
        if found.is_damaged() {
            damaged.push((*slot, found));
        }
        if logged_at.elapsed() >= PROGRESS_EVERY {
            logged_at = Instant::now();
            let rate = bytes as f64 / started.elapsed().as_secs_f64() / 1e6;
            eprintln!("{} of {} slots read, {rate:.0} MB/s", number + 1, slots.len());
        }
    }
    let ends = slots.first().zip(slots.last());
    if format.json() {
        let damaged: Vec<_> = damaged
            .iter()
            .map(|(slot, found)| json!({ "slot": slot, "shreds": found.damaged, "file": found.path }))
            .collect();
        println!(
            "{}",
            json!({
                "lowest_slot": ends.map(|ends| ends.0), "highest_slot": ends.map(|ends| ends.1), "root": reader.root(),
                "slots": slots.len(), "incomplete": incomplete, "dead": dead, "shreds": shreds, "bytes": bytes,
                "damaged": damaged,
                "journal_damage": read_only.journal_damage().map(|damage| {
                    json!({ "file": damage.path, "byte": damage.at, "records": damage.records })
                }),
            })
        );
    } else {
        let (first, last) = ends.map_or((0, 0), |(first, last)| (*first, *last));
        println!("{} slots from {first} to {last}, root {}", slots.len(), reader.root());
        println!("{incomplete} not whole, {dead} dead");
        println!("{shreds} shreds in {:.1} MB", bytes as f64 / 1e6);
    }
    if let Some(damage) = read_only.journal_damage() {
        return Err(Failure::failed(damage)
            .remedy("check the disk; the validator still starts, but JSON-RPC may leave out some blocks"));
    }
    let Some((slot, found)) = damaged.first() else { return Ok(()) };
    let what = match found.damaged.as_slice() {
        [] => "the slot is rooted, but shreds are missing".to_owned(),
        shreds => format!("shred {}", ranges(shreds)),
    };
    Err(Failure::failed(format!(
        "shreds of {} slots are damaged, the first in {}: {what}",
        damaged.len(),
        found.path.display(),
    ))
    .remedy(format!(
        "check the disk; the validator fetches them again if slot {slot} is after the root that it begins from"
    )))
}

/// Deletes one slot from the blockstore, or all slots below a given one, which must not be above the root.
pub fn purge(ledger: &Path, args: &PurgeArgs) -> Result<(), Failure> {
    ensure_exists(ledger)?;
    let (mut writer, reader) = Blockstore::open(ledger, Options::default()).map_err(failed)?;
    let root = reader.root();
    let purged = match (args.below, args.slot) {
        (Some(below), _) if below > root => {
            return Err(Failure::refused(format!("slot {below} is after the last root {root}"))
                .remedy("the validator needs what comes after its root: name an earlier slot"));
        }
        (Some(below), _) => {
            let needed = writer.syncer().durable_root().map(|durable| durable + 1).filter(|needed| *needed < below);
            if let Some(needed) = needed {
                eprintln!(
                    "warning: the blocks from slot {needed} on stay, because the validator was not stopped cleanly and \
                     its next start replays them; start it, stop it, and purge again"
                );
            }
            writer.purge_below(needed.unwrap_or(below)).map_err(failed)?
        }
        (None, Some(slot)) => {
            meta(&reader, slot)?;
            writer.purge_slot(slot).map_err(failed)?;
            1
        }
        (None, None) => 0,
    };
    writer.sync().map_err(failed)?;
    if args.format.json() {
        println!("{}", json!({ "purged": purged, "lowest_slot": reader.lowest_slot(), "root": root }));
    } else {
        let lowest = reader
            .lowest_slot()
            .map_or_else(|| "nothing is left".to_owned(), |slot| format!("slot {slot} is now the first"));
        println!("{purged} blocks removed; {lowest}");
    }
    Ok(())
}

fn open(ledger: &Path) -> Result<(ReadOnlyBlockstore, BlockstoreReader), Failure> {
    ensure_exists(ledger)?;
    let read_only = ReadOnlyBlockstore::open(ledger).map_err(failed)?;
    let reader = read_only.reader();
    Ok((read_only, reader))
}

fn ensure_exists(ledger: &Path) -> Result<(), Failure> {
    if !ledger.join("slots").is_dir() {
        return Err(Failure::usage(format!("there is no ledger in {}", ledger.display()))
            .remedy("name the validator's ledger folder with --ledger"));
    }
    Ok(())
}

fn meta(reader: &BlockstoreReader, slot: Slot) -> Result<SlotMeta, Failure> {
    reader.slot_meta(slot).ok_or_else(|| unknown(slot))
}

fn unknown(slot: Slot) -> Failure {
    Failure::failed(format!("the ledger has no shreds of slot {slot}"))
        .remedy("`validator ledger slots` lists what it has")
}

fn failed(error: BlockstoreError) -> Failure {
    Failure::caused(Status::Failed, &error)
}

fn state(reader: &BlockstoreReader, meta: &SlotMeta) -> &'static str {
    match (reader.is_root(meta.slot), reader.is_dead(meta.slot), meta.is_complete()) {
        (true, _, true) => "rooted",
        (true, _, false) => "damaged",
        (false, true, _) => "dead",
        (false, false, true) => "whole",
        (false, false, false) => "not whole",
    }
}

/// Formats sorted indices as ranges, such as `3 7-12`.
fn ranges(indices: &[u32]) -> String {
    let runs = indices.chunk_by(|left, right| left + 1 == *right);
    let run = |run: &[u32]| match run {
        [only] => only.to_string(),
        [first, .., last] => format!("{first}-{last}"),
        [] => String::new(),
    };
    runs.map(run).collect::<Vec<_>>().join(" ")
}

const SHOWN: usize = 20;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
