//! Benchmarks an accounts index of mainnet's size for `ci/bench/index`, with made-up entries and no account data.

use {
    super::*,
    index::{Entry, KeyHash, SHARDS},
    rayon::prelude::*,
    std::{env, time::Instant},
};

/// Returns an index entry that points into one of 600 segments of 1 GiB. Each `version` gives another location.
fn entry(shard: usize, number: u64, version: u32) -> Entry {
    let mixed = (((shard as u64) << 32) | number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let tag = ((mixed ^ (mixed >> 31)).wrapping_mul(0xD6E8_FEB8_6659_FD93) >> 32) as u32;
    Entry {
        tag,
        location: Location::from_raw([1_000 + (number % 600) as u32 + 600 * version, (number / 600) as u32 * 65_536]),
    }
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let started = Instant::now();
    let result = work();
    println!("index: {what:<44} {:>9.3} s", started.elapsed().as_secs_f64());
    result
}

#[test]
#[ignore = "a benchmark that ci/bench/index runs"]
fn the_index_alone() {
    let variable = |name| env::var(name).unwrap();
    let per_shard = variable("INDEX_ENTRIES").parse::<u64>().unwrap() / SHARDS as u64;
    let options = StoreOptions::default();
    let store = timed("open", || DiskStore::open(Path::new(&variable("INDEX_FOLDER")), &options, &mut |_| {}).unwrap());
    let moved = |version| (0..per_shard).step_by(127).map(move |number| (number, version));
    let entries = |shard, numbers: &mut dyn Iterator<Item = (u64, u32)>| -> Vec<Entry> {
        numbers.map(|(number, version)| entry(shard, number, version)).collect()
    };
    match variable("INDEX_STEP").as_str() {
        "build" => timed("sort and write all shards", || {
            (0..SHARDS).into_par_iter().for_each(|shard| {
                store.index.replace_many(shard, &[], &entries(shard, &mut (0..per_shard).map(|number| (number, 0))));
                store.merge(shard).unwrap();
            });
            store.write_checkpoint().unwrap();
        }),
        "change" => {
            for shard in 0..SHARDS {
                store.index.replace_many(shard, &entries(shard, &mut moved(0)), &entries(shard, &mut moved(1)));
            }
            timed("checkpoint with 1 in 127 entries moved", || store.write_checkpoint().unwrap());
        }
        "merge" => {
            while (0..SHARDS).any(|shard| store.is_merge_due(shard)) {
                timed("merge 64 shards", || store.maintain().unwrap());
            }
        }
        step => {
            assert_eq!(store.len() as u64, per_shard * SHARDS as u64);
            let mut rng = StdRng::seed_from_u64(0);
            timed("verify every checksum", || store.verify_index(&|| false).unwrap());
            timed("1,000,000 random lookups", || {
                for _ in 0..1_000_000 {
                    let (shard, number) = (rng.random_range(0..SHARDS), rng.random_range(0..per_shard));
                    let wanted = entry(shard, number, u32::from(step == "look-changed" && number % 127 == 0));
                    let found = store.index.candidates(KeyHash { shard, tag: wanted.tag }).unwrap();
                    assert!(found.iter().any(|location| location == wanted.location));
                }
            });
            let status = fs::read_to_string("/proc/self/status").unwrap();
            let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap().trim();
            let kilobytes: f64 = rss.trim_end_matches(" kB").parse().unwrap();
            println!("index: {:<44} {:>9.2} B", "memory for each entry", kilobytes * 1_024.0 / store.len() as f64);
        }
    }
}
