//! Measures how many shreds per second this machine makes, verifies and recovers.
//!
//! Usage: `cargo run --release -p tandem-shred --example rates`

use {
    std::{
        convert::Infallible,
        hint::black_box,
        time::{Duration, Instant},
    },
    tandem_entry::Poh,
    tandem_shred::{
        Cursor, SET_DATA_BYTES, SHREDS_PER_SLOT_MAX, Shred, ShredHeader, Shredder, VerifiedRoots, check_and_recover,
        recover,
    },
    tandem_types::{BlockId, Hash, Keypair, Signer},
};

fn main() {
    let leader = Keypair::new_from_array([1; 32]);
    let sign = |root: &Hash| Ok::<_, Infallible>(leader.sign_message(root.as_ref()));
    let shredder = Shredder::new(10, 9, 1, 5).expect("a parent before its child");
    let start = Cursor::start(BlockId::default());
    let batch = |sets: usize| vec![7; sets * SET_DATA_BYTES];

    for sets in [1, 2, 16] {
        let batch = batch(sets);
        rate(&format!("make, {sets} sets a batch"), sets * 64, || {
            black_box(shredder.make(sign, start, &batch, false).expect("fits a slot"));
        });
    }

    let made = shredder.make(sign, start, &batch(16), false).expect("fits a slot");
    let all: Vec<Shred> = made.data.into_iter().chain(made.code).collect();
    let packets: Vec<_> = all.iter().map(|shred| shred.payload().clone()).collect();
    rate("read headers", packets.len(), || {
        for packet in &packets {
            black_box(ShredHeader::parse(packet).expect("a shred"));
        }
    });
    rate("parse", packets.len(), || {
        for packet in &packets {
            black_box(Shred::parse(packet.clone()).expect("a shred"));
        }
    });
    rate("parse + verify each signature", packets.len() / 16, || {
        for packet in packets.iter().step_by(16) {
            assert!(Shred::parse(packet.clone()).expect("a shred").verify(&leader.pubkey()));
        }
    });
    rate("parse + verify once a set", packets.len(), || {
        let mut verified = VerifiedRoots::new(64);
        for packet in &packets {
            let (shred, leader) = (Shred::parse(packet.clone()).expect("a shred"), leader.pubkey());
            if !verified.knows(&shred, &leader) {
                assert!(shred.verify(&leader));
                verified.remember(&shred, &leader);
            }
        }
    });

    let first: Vec<Shred> = all.iter().filter(|shred| shred.fec_set_index() == 0).cloned().collect();
    for lost in [1, 8, 32] {
        // Losing data shreds is the most expensive case.
        rate(&format!("recover {lost} of a set (sets x 64)"), 64, || {
            assert_eq!(recover(&first[lost..]).expect("enough of them").len(), lost);
        });
    }

    compare_strict_checks(&first, || {
        black_box(shredder.make(sign, start, &batch(1), false).expect("fits a slot"));
    });

    let mut poh = Poh::new(Hash::default(), None);
    rate("PoH hashes", 100_000, || {
        poh.hash(100_000);
    });
}

/// Prints the CPU time of SIMD-0504's checks per FEC set and per full block, and for comparison that of shredding and
/// of recovery. `set` holds 32 data shreds, then 32 coding shreds.
fn compare_strict_checks(set: &[Shred], shred_one_set: impl Fn()) {
    let half = &set[16..48];
    let cases: [(&str, &dyn Fn()); 4] = [
        ("recover from 16 data + 16 coding", &|| assert_eq!(recover(half).expect("enough").len(), 32)),
        ("SIMD-0504 from 16 data + 16 coding", &|| assert_eq!(check_and_recover(half).expect("valid").len(), 32)),
        ("SIMD-0504 from 32 data", &|| assert!(check_and_recover(&set[..32]).expect("valid").is_empty())),
        ("shred", &shred_one_set),
    ];
    let sets = SHREDS_PER_SLOT_MAX / 32;
    let mut totals = [Duration::ZERO; 4];
    // The cases take turns, so that other load on the machine disturbs them alike.
    for _ in 0..BLOCKS {
        for ((_, work), total) in cases.iter().zip(&mut totals) {
            let Some(begin) = thread_cpu_time() else { return println!("SKIPPED SIMD-0504: no CPU times in /proc") };
            (0..sets).for_each(|_| work());
            *total += thread_cpu_time().expect("it was readable above") - begin;
        }
    }
    println!("CPU time for a set, for a full block of {sets} sets, and relative to recovery:");
    for ((what, _), total) in cases.iter().zip(totals) {
        let (block_ms, ratio) = (total.as_secs_f64() * 1e3 / f64::from(BLOCKS), total.div_duration_f64(totals[0]));
        println!("{what:36} {:>8.1} us {block_ms:>8.1} ms {ratio:>6.2}", block_ms * 1e3 / f64::from(sets));
    }
}

/// Returns how long this thread has run on a CPU, as Linux counts it.
fn thread_cpu_time() -> Option<Duration> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    text.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

/// Runs `work`, which handles `count` items, for 400 ms and prints the items per second.
fn rate(what: &str, count: usize, mut work: impl FnMut()) {
    work(); // Tables and caches are made on first use.
    let (begin, mut rounds) = (Instant::now(), 0u32);
    while begin.elapsed() < Duration::from_millis(400) {
        work();
        rounds += 1;
    }
    let each = begin.elapsed().as_secs_f64() / f64::from(rounds) / count as f64;
    println!("{what:36} {:>12.0} /s   {:>8.2} us each", 1.0 / each, each * 1e6);
}

/// The number of full blocks over which CPU times are averaged.
const BLOCKS: u32 = 5;
