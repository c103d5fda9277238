use {
    super::*,
    proptest::prelude::*,
    tandem_entry::{Entry, TickVerifier},
};

const SLEEP: BlockParams = BlockParams { ticks_per_slot: 4, hashes_per_tick: None, ns_per_slot: 40_000_000 };
/// PoH parameters for 100 hashes per tick. The pacer shortens a slot by 50 ms, which leaves 4 ticks of 10 ms.
const HASHING: BlockParams = BlockParams { ticks_per_slot: 4, hashes_per_tick: Some(100), ns_per_slot: 90_000_000 };

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

fn heights(out: &mut Vec<PacedTick>) -> Vec<u64> {
    out.drain(..).map(|tick| tick.height).collect()
}

fn run_until_waiting(pacer: &mut Pacer, now: MonoTime, out: &mut Vec<PacedTick>) -> Pace {
    loop {
        match pacer.poll(now, 17, out) {
            Pace::Behind => {}
            pace @ (Pace::Wait(_) | Pace::Ended) => return pace,
        }
    }
}

#[test]
fn a_sleeping_chain_does_nothing_between_ticks_and_catches_up_when_late() {
    let mut out = Vec::new();
    let mut pacer = Pacer::new(at(0), Hash::default(), 32, SLEEP);
    assert_eq!(pacer.poll(at(500), u64::MAX, &mut out), Pace::Wait(None));
    pacer = Pacer::new(at(1000), Hash::default(), 32, SLEEP);
    pacer.begin_block(at(1000), SLEEP, 36, &mut out);
    assert_eq!(pacer.poll(at(1000), u64::MAX, &mut out), Pace::Wait(Some(at(1010))));
    assert!(heights(&mut out).is_empty());
    assert_eq!(pacer.poll(at(1035), u64::MAX, &mut out), Pace::Wait(Some(at(1040))));
    assert_eq!(heights(&mut out), [33, 34, 35]);
    assert_eq!(pacer.record(Hash::default(), &mut out).map(|entry| entry.num_hashes), Ok(1));
    assert_eq!(pacer.poll(at(5000), u64::MAX, &mut out), Pace::Ended);
    assert_eq!(heights(&mut out), [36]);
    assert_eq!(pacer.record(Hash::default(), &mut out), Err(RecordError::SlotEnded));
}

#[test]
fn ticks_of_skipped_slots_come_first() {
    for params in [SLEEP, HASHING] {
        let mut out = Vec::new();
        let mut pacer = Pacer::new(at(0), Hash::default(), 32, params);
        // Two slots (8-9, 80 ms) go by, then slot 10 begins.
        run_until_waiting(&mut pacer, at(85), &mut out);
        assert!(heights(&mut out).is_empty(), "nothing leaves before a block begins");
        assert_eq!(pacer.record(Hash::default(), &mut out), Err(RecordError::NoBlock));
        pacer.begin_block(at(85), params, 44, &mut out);
        assert_eq!(heights(&mut out), (33..=40).collect::<Vec<_>>());
        run_until_waiting(&mut pacer, at(200), &mut out);
        assert_eq!(heights(&mut out), [41, 42, 43, 44]);
    }
}

#[test]
fn a_hashing_chain_works_in_slices_and_is_never_early() {
    let mut out = Vec::new();
    let mut pacer = Pacer::new(at(0), Hash::default(), 0, HASHING);
    pacer.begin_block(at(0), HASHING, 4, &mut out);
    assert_eq!(pacer.poll(at(10), 30, &mut out), Pace::Behind);
    assert_eq!(pacer.poll(at(10), 69, &mut out), Pace::Behind);
    assert!(heights(&mut out).is_empty());
    let Pace::Wait(Some(next)) = pacer.poll(at(10), 30, &mut out) else { panic!("all of 10 ms is done") };
    assert_eq!(heights(&mut out), [1]);
    assert!(next > at(10) && next <= at(12), "{next:?}");
    run_until_waiting(&mut pacer, at(19), &mut out);
    assert!(heights(&mut out).is_empty());
}

#[test]
fn after_a_block_given_up_the_next_on_the_same_parent_has_all_its_ticks() {
    for params in [SLEEP, HASHING] {
        let mut out = Vec::new();
        let mut pacer = Pacer::new(at(0), Hash::default(), 32, params);
        pacer.begin_block(at(0), params, 36, &mut out);
        run_until_waiting(&mut pacer, at(25), &mut out);
        pacer.record(Hash::new_from_array([1; 32]), &mut out).expect("room");
        assert_eq!(heights(&mut out), [33, 34]);
        pacer.give_up_block();
        run_until_waiting(&mut pacer, at(45), &mut out);
        pacer.begin_block(at(45), params, 40, &mut out);
        run_until_waiting(&mut pacer, at(100), &mut out);
        let entries = entries(&out);
        assert_eq!(TickVerifier::new(8, params.hashes_per_tick).check(&entries, true), Ok(()));
        assert_eq!(heights(&mut out), (33..=40).collect::<Vec<_>>());
        let mut chain = Poh::new(Hash::default(), usable(params.hashes_per_tick));
        chain.hash(entries[0].num_hashes - 1);
        assert_eq!(chain.tick().map(|tick| tick.hash), Some(entries[0].hash), "from the parent's hash on");
    }
}

#[test]
fn another_hash_count_voids_the_kept_ticks() {
    let mut out = Vec::new();
    let mut pacer = Pacer::new(at(0), Hash::default(), 0, HASHING);
    run_until_waiting(&mut pacer, at(40), &mut out);
    let child = BlockParams { hashes_per_tick: Some(50), ..HASHING };
    pacer.begin_block(at(40), child, 8, &mut out);
    assert!(heights(&mut out).is_empty());
    run_until_waiting(&mut pacer, at(40), &mut out);
    let entries = entries(&out);
    assert_eq!(TickVerifier::new(4, Some(50)).check(&entries, true), Ok(()));
}

#[test]
fn a_shorter_slot_counts_from_where_it_begins() {
    let mut out = Vec::new();
    let mut pacer = Pacer::new(at(1000), Hash::default(), 32, SLEEP);
    let half = BlockParams { ns_per_slot: 20_000_000, ..SLEEP };
    pacer.begin_block(at(1040), half, 40, &mut out);
    assert_eq!(heights(&mut out), [33, 34, 35, 36]);
    assert_eq!(pacer.poll(at(1040), u64::MAX, &mut out), Pace::Wait(Some(at(1045))));
}

#[test]
fn a_hashing_chain_keeps_a_bounded_number_of_ticks() {
    let params = BlockParams { ticks_per_slot: 64, hashes_per_tick: Some(2), ns_per_slot: 400_000_000 };
    let mut out = Vec::new();
    let mut pacer = Pacer::new(at(0), Hash::default(), 0, params);
    assert_eq!(pacer.poll(at(10_000_000), u64::MAX, &mut out), Pace::Wait(None));
    assert_eq!(pacer.kept.len(), TICKS_KEPT_MAX);
}

fn entries(ticks: &[PacedTick]) -> Vec<Entry> {
    ticks
        .iter()
        .map(|tick| Entry { num_hashes: tick.entry.num_hashes, hash: tick.entry.hash, transactions: vec![] })
        .collect()
}

proptest! {
    /// However `poll` and `record` are timed, the block's ticks and PoH hashes pass verification.
    #[test]
    fn every_block_verifies(
        hashes in prop_oneof![Just(None), (2u64..40).prop_map(Some)],
        skipped in 0u64..3,
        steps in proptest::collection::vec((0u64..9, 0usize..4, 1u64..60), 1..60),
    ) {
        let params = BlockParams { ticks_per_slot: 4, hashes_per_tick: hashes, ns_per_slot: 90_000_000 };
        let start = Hash::new_from_array([7; 32]);
        let max = 8 + 4 * (skipped + 1);
        let mut out = Vec::new();
        let mut pacer = Pacer::new(at(0), start, 8, params);
        pacer.poll(at(skipped * 40), u64::MAX, &mut out);
        let mut now = skipped * 40;
        // The block's entries as they would be sent, each with its mixin.
        let mut block: Vec<(PohEntry, Option<Hash>)> = Vec::new();
        let take = |out: &mut Vec<PacedTick>, block: &mut Vec<(PohEntry, Option<Hash>)>| {
            block.extend(out.drain(..).map(|tick| (tick.entry, None)));
        };
        pacer.begin_block(at(now), params, max, &mut out);
        take(&mut out, &mut block);
        for (wait, records, slice) in steps {
            now += wait;
            let sure = pacer.room_after(at(now), slice);
            pacer.poll(at(now), slice, &mut out);
            prop_assert!(pacer.room() >= sure);
            take(&mut out, &mut block);
            for number in 0..records {
                let mixin = Hash::new_from_array([u8::try_from(number).unwrap(); 32]);
                let room = pacer.room();
                let entry = pacer.record(mixin, &mut out);
                prop_assert_eq!(entry.is_ok(), room > 0);
                prop_assert!(pacer.room() >= room.saturating_sub(1));
                take(&mut out, &mut block);
                if let Ok(entry) = entry {
                    block.push((entry, Some(mixin)));
                }
            }
        }
        while pacer.poll(at(now + 10_000), 1000, &mut out) == Pace::Behind {}
        take(&mut out, &mut block);
        prop_assert!(pacer.ended());
        prop_assert_eq!(pacer.height(), max);
        prop_assert_eq!(block.iter().filter(|(_, mixin)| mixin.is_none()).count() as u64, 4 * (skipped + 1));
        prop_assert!(block.last().is_some_and(|(_, mixin)| mixin.is_none()));
        let mut chain = Poh::new(start, None);
        let mut in_tick = 0;
        for (entry, mixin) in &block {
            chain.hash(entry.num_hashes - 1);
            in_tick += entry.num_hashes;
            let made = match mixin {
                Some(mixin) => chain.record(*mixin).unwrap(),
                None => {
                    if let Some(per_tick) = hashes {
                        prop_assert_eq!(in_tick, per_tick);
                    }
                    in_tick = 0;
                    chain.tick().unwrap()
                }
            };
            prop_assert_eq!(made.hash, entry.hash);
        }
    }
}
