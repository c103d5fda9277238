//! Tests that our blockstore accepts the shreds of a captured agave ledger in any order.

use {
    crate::{OLDER, TOWER, slots},
    rand::{SeedableRng, rngs::SmallRng, seq::SliceRandom},
    std::{collections::BTreeMap, fs},
    tandem_capture::test_capture,
    tandem_ledger::{Blockstore, Options, Source},
    tandem_shred::{Shred, ShredKind},
    tandem_types::{Slot, UnixMillis},
};

#[test]
fn shreds_of_agave_4_4_are_stored_in_any_order_and_recovered() {
    check_shuffled_order(&[TOWER]);
    check_recovery_from_any_half(&[TOWER]);
}

#[test]
fn shreds_of_agave_4_2_are_stored_in_any_order_and_recovered_needs_captures() {
    check_shuffled_order(&OLDER);
    check_recovery_from_any_half(&OLDER);
}

fn check_shuffled_order(names: &[&str]) {
    for capture in names.iter().map(|name| test_capture(name)) {
        let shreds = read_shreds(&capture);
        let full = full_slots(&capture);
        let dir = tempfile::tempdir().expect("a temporary folder");
        let (mut blockstore, reader) = Blockstore::open(dir.path(), Options::default()).expect("opens");
        let mut order: Vec<Shred> = shreds.into_values().flatten().collect();
        order.shuffle(&mut SmallRng::seed_from_u64(7));
        let total = order.len();
        for part in order.chunks(8192) {
            let report = blockstore.insert(part.to_vec(), Source::Turbine, UnixMillis(1)).expect("inserts");
            assert_eq!(report.rejected_count(), 0, "{:?}", report.rejected);
            assert!(report.conflicts.is_empty());
        }
        drop((blockstore, reader));
        // Reopening shows that everything is on disk.
        let (_blockstore, reader) = Blockstore::open(dir.path(), Options::default()).expect("opens again");
        assert_eq!(reader.corrupt_records(), 0);
        let (mut chained, mut transactions) = (0, 0);
        for slot in &full {
            let meta = reader.slot_meta(*slot).unwrap_or_else(|| panic!("slot {slot} is known"));
            assert!(meta.is_complete(), "{slot}: {meta:?}");
            let entries = reader.block(*slot).expect("complete").unwrap_or_else(|error| panic!("slot {slot}: {error}"));
            assert!(entries.last().is_some_and(|last| last.is_tick()), "slot {slot} ends with a tick");
            transactions += entries.iter().map(|entry| entry.transactions.len()).sum::<usize>();
            let parent = meta.parent.expect("known with any data shred");
            if let Some(parent_id) = reader.block_id(parent).filter(|_| *slot > 0) {
                assert_eq!(reader.parent_block_id(*slot), Some(parent_id), "slot {slot} on {parent}");
                assert!(reader.next_slots(parent).contains(slot));
                chained += 1;
            }
        }
        println!(
            "{}: {total} shreds, {} full slots, {chained} chained, {transactions} transactions",
            capture.display(),
            full.len()
        );
        assert!(full.len() > 100 && chained > 100 && transactions > 100);
    }
}

fn check_recovery_from_any_half(names: &[&str]) {
    for capture in names.iter().map(|name| test_capture(name)) {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let (mut blockstore, reader) = Blockstore::open(dir.path(), Options::default()).expect("opens");
        let mut sets = 0;
        for (slot, mut shreds) in read_shreds(&capture) {
            let code = shreds.iter().filter(|shred| shred.kind() == ShredKind::Code).count();
            let data = shreds.len() - code;
            // Only the first slots of a capture have their coding shreds, and slot 0 is already rooted.
            if code != data || slot == 0 {
                continue;
            }
            let data: Vec<Shred> = shreds.iter().filter(|shred| shred.is_data()).cloned().collect();
            shreds.shuffle(&mut SmallRng::seed_from_u64(slot));
            let mut left = BTreeMap::new();
            shreds.retain(|shred| {
                let count: &mut usize = left.entry(shred.fec_set_index()).or_default();
                *count += 1;
                *count <= 32
            });
            let lost = data.iter().filter(|shred| !shreds.contains(shred)).count();
            let report = blockstore.insert(shreds, Source::Turbine, UnixMillis(1)).expect("inserts");
            assert_eq!(report.rejected_count(), 0, "{:?}", report.rejected);
            assert!(reader.is_complete(slot), "slot {slot}, {lost} data shreds lost");
            for shred in &data {
                assert_eq!(reader.shred(slot, shred.index()).as_ref(), Some(shred));
            }
            sets += left.len();
        }
        println!("{}: {sets} sets recovered", capture.display());
        assert!(sets > 20);
    }
}

fn read_shreds(capture: &std::path::Path) -> BTreeMap<Slot, Vec<Shred>> {
    let parse = |payload| Shred::parse(payload).expect("agave's own shred");
    slots(capture).map(|(slot, payloads)| (slot, payloads.into_iter().map(parse).collect())).collect()
}

fn full_slots(capture: &std::path::Path) -> Vec<Slot> {
    let lines = fs::read_to_string(capture.join("banks.jsonl")).expect("exists");
    let banks = lines.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    banks.filter(|bank| bank["full"] == true).filter_map(|bank| bank["slot"].as_u64()).collect()
}
