//! Tests that the accounts store survives kills and write errors during snapshot loads, index merges and migrations.

use {
    super::{
        bulk_load::{fill, random_chunks, totals},
        *,
    },
    std::{
        env,
        io::{BufRead, BufReader},
        process::{Command, Stdio},
        time::{Duration, Instant},
    },
};

const OPERATIONS: [&str; 4] = ["load", "increment", "merge", "migration"];

fn operate(operation: &str, folder: &Path) -> Result<(), StoreError> {
    let store = DiskStore::open(folder, &options(), &mut |_| {})?;
    match operation {
        "load" => {
            let store = store.begin_replacement(&options())?;
            fill(&store, &random_chunks(1, 100..106))?;
            store.install()
        }
        "increment" => {
            let before = totals(&store);
            let store = store.begin_increment(20, before.lattice, before.lamports)?;
            fill(&store, &random_chunks(2, 100..106))?;
            store.install()
        }
        "merge" => store.maintain().and_then(|()| store.write_checkpoint()),
        _ => Ok(()),
    }
}

/// Creates the accounts store on which a crash test starts: with index files, and index changes not yet merged.
fn old_state(operation: &str) -> TempDir {
    let (folder, mut rng) = (TempDir::new().unwrap(), StdRng::seed_from_u64(0));
    let store = open(folder.path());
    for slot in 1..40 {
        let (accounts, notes) = random_batch(&mut rng, slot);
        store.commit(&Batch { slot, accounts: &accounts, notes: &notes }).unwrap();
        if slot == 25 {
            store.maintain().unwrap();
            store.write_checkpoint().unwrap();
        }
    }
    if operation == "migration" {
        fs::write(folder.path().join("index"), first_format(&store)).unwrap();
        store.folders.remove_shard_files_unless(|_| false).unwrap();
    }
    folder
}

/// Encodes the accounts index as a version 1 checkpoint, without an index by owner program.
fn first_format(store: &DiskStore) -> Vec<u8> {
    let position = |end: LogEnd| [&end.segment.to_le_bytes()[..], &end.at.to_le_bytes()].concat();
    let (end, usage) = (store.sync_log().unwrap(), store.writer().usage.clone());
    let mut bytes = [b"TDMACCT1", store.index.seed().map(u64::to_le_bytes).as_flattened(), &position(end)].concat();
    bytes.extend((usage.len() as u32).to_le_bytes());
    let mut shards = vec![Vec::new(); index::SHARDS];
    for (number, usage) in usage {
        bytes.extend(position(LogEnd { segment: number, at: usage.total }));
        let segment = store.segment(Location::new(number, 0)).unwrap();
        let walked = segment.walk(0, usage.total, |location, header, _| {
            let key = store.index.hashed(&header.key);
            let entry = [key.tag, number, location.to_raw()[1], header.data_bytes];
            shards[key.shard].extend(store.index.holds(key, location)?.then_some(entry));
            Ok(())
        });
        assert_eq!(walked.unwrap().damage, None);
    }
    for entries in shards {
        bytes.extend([entries.len() as u32].iter().chain(entries.as_flattened()).flat_map(|word| word.to_le_bytes()));
    }
    bytes.extend([&[0; 8][..], &position(end)].concat());
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&bytes);
    bytes.extend(checksum.finalize().to_le_bytes());
    bytes
}

fn copy_of(folder: &TempDir) -> TempDir {
    let copy = TempDir::new().unwrap();
    for entry in fs::read_dir(folder.path()).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    copy
}

/// Runs an accounts store operation in a child process whose file size limit is `blocks` times 512 bytes, and kills it
/// after `kill_after`. Returns how long it ran, and whether it succeeded.
fn run(operation: &str, folder: &Path, blocks: &str, kill_after: Option<Duration>) -> (Duration, bool) {
    let test = format!("disk::tests::crashes::{TEST}");
    let mut child = Command::new("sh")
        .args(["-c", "trap '' XFSZ; ulimit -f \"$1\"; exec \"$0\" --exact \"$2\" --nocapture"])
        .args([env::current_exe().unwrap().to_str().unwrap(), blocks, &test])
        .envs([("CRASH_OPERATION", operation), ("CRASH_FOLDER", folder.to_str().unwrap())])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.ends_with("begins")));
    let started = Instant::now();
    if let Some(delay) = kill_after {
        thread::sleep(delay);
        child.kill().unwrap();
    }
    let has_succeeded = lines.any(|line| line == "succeeded");
    child.wait().unwrap();
    (started.elapsed(), has_succeeded)
}

const TEST: &str = "a_kill_or_a_failed_write_leaves_the_old_state_or_the_new_one";

#[test]
fn a_kill_or_a_failed_write_leaves_the_old_state_or_the_new_one() {
    if let (Ok(operation), Ok(folder)) = (env::var("CRASH_OPERATION"), env::var("CRASH_FOLDER")) {
        println!("begins");
        return operate(&operation, Path::new(&folder)).map_or((), |()| println!("succeeded"));
    }
    let mut rng = StdRng::seed_from_u64(0);
    let state = |folder: &TempDir| {
        let store = open(folder.path());
        (content(&store), totals(&store))
    };
    for operation in OPERATIONS {
        let (original, mut interrupted) = (old_state(operation), 0);
        let (old, done) = (state(&old_state("")), copy_of(&original));
        let (duration, has_succeeded) = run(operation, done.path(), "unlimited", None);
        assert!(has_succeeded && fs::read(done.path().join("index")).unwrap().starts_with(b"TDMACCT2"));
        let new = state(&done);
        assert_eq!(old == new, ["merge", "migration"].contains(&operation), "{operation}");
        for round in 0..10 {
            let folder = copy_of(&original);
            let (_, has_succeeded) = match round % 2 {
                0 => run(operation, folder.path(), "unlimited", Some(duration.mul_f64(rng.random()))),
                _ => run(operation, folder.path(), &rng.random_range(0..34).to_string(), None),
            };
            let found = state(&folder);
            assert!(found == new || (found == old && !has_succeeded), "{operation}, round {round}");
            interrupted += u32::from(!has_succeeded);
        }
        assert!(interrupted >= 3, "{operation} was interrupted {interrupted} times");
    }
}

#[test]
fn a_tool_reads_the_first_format_and_leaves_it() {
    let (folder, wanted) = (old_state("migration"), content(&open(old_state("").path())));
    let store = DiskStore::open_read_only(folder.path(), &options(), &mut |_| {}).unwrap().unwrap();
    assert_eq!(content(&store), wanted);
    assert!(fs::read(folder.path().join("index")).unwrap().starts_with(b"TDMACCT1"));
}
