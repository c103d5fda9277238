//! Checks that Tandem's bank and agave's get the same results for randomly generated blocks. Read `oracle.rs` first.

mod compare;
mod events;
mod oracle;
mod restart;

use {
    clap::Parser,
    events::events,
    oracle::Oracle,
    std::{
        collections::BTreeMap,
        fmt::Write as _,
        fs, io, panic,
        path::PathBuf,
        process::ExitCode,
        str::FromStr,
        sync::{
            Mutex,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        thread,
        time::Instant,
    },
    tandem_conformance::{Block, CaptureWriter, Chain, ChainHash, Step},
    tandem_types::{Pubkey, VersionedTransaction},
};

#[derive(Parser)]
#[command(about = "Random blocks, executed by our bank and by agave's, compared field by field")]
struct Options {
    /// Seeds and ranges of them: 7 or 0..100 or 0..28,166
    #[arg(long, default_value = "0..20")]
    seeds: Seeds,
    /// Blocks of each chain
    #[arg(long, default_value_t = 160)]
    blocks: usize,
    /// Make chains of Alpenglow, with footers, in place of Tower BFT
    #[arg(long, conflicts_with = "captures")]
    alpenglow: bool,
    /// Make no chains, and print agave's bank hashes for restarts at the root of this ledger
    #[arg(long, value_name = "LEDGER", exclusive = true)]
    restart: Option<PathBuf>,
    /// Write there what the tests of the product hold their bank to
    #[arg(long)]
    golden: Option<PathBuf>,
    /// Write each chain there, as `validator ledger verify --capture` reads it. These are other chains: all their
    /// signatures are good
    #[arg(long)]
    captures: Option<PathBuf>,
    /// Also say how often transactions of each program ended how
    #[arg(long)]
    outcomes: bool,
    /// Chains made at the same time
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

#[derive(Clone)]
struct Seeds(Vec<u64>);

impl FromStr for Seeds {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut seeds = Vec::new();
        for part in text.split(',') {
            match part.split_once("..") {
                Some((first, end)) => seeds.extend(first.parse::<u64>()?..end.parse::<u64>()?),
                None => seeds.push(part.parse()?),
            }
        }
        Ok(Self(seeds))
    }
}

#[derive(Default)]
struct Counts {
    blocks: usize,
    transactions: usize,
    succeeded: usize,
    refused: usize,
    boundaries: usize,
    /// The count of each transaction outcome by program, and of each event at epoch boundaries.
    outcomes: BTreeMap<String, usize>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(ledger) = &options.restart {
        let printed = restart::print_restarts(ledger).inspect_err(|error| eprintln!("{}: {error}", ledger.display()));
        return printed.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let (start, next, done) = (Instant::now(), AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..options.threads.max(1) {
            scope.spawn(|| {
                while let Some(seed) = options.seeds.0.get(next.fetch_add(1, Relaxed)).copied() {
                    let result = panic::catch_unwind(|| run(seed, &options))
                        .unwrap_or_else(|_| Err("a panic, which is on the error output".into()));
                    match &result {
                        Ok((counts, _)) => println!(
                            "seed {seed}: {} blocks equal, {} transactions ({} succeeded, {} more refused), {} epoch boundaries",
                            counts.blocks, counts.transactions, counts.succeeded, counts.refused, counts.boundaries
                        ),
                        Err(difference) => println!("seed {seed}: {difference}"),
                    }
                    done.lock().expect("no thread panics while it holds this").push((seed, result));
                }
            });
        }
    });
    let mut done = done.into_inner().expect("all threads ended well");
    done.sort_by_key(|(seed, _)| *seed);
    let mut total = Counts::default();
    let mut golden = String::from(
        "# Made by ci/conformance/run --golden: a seed, how many blocks, the hash of all their bank hashes.\n",
    );
    let mut different = 0;
    for (seed, result) in &done {
        match result {
            Ok((counts, hash)) => {
                total.blocks += counts.blocks;
                total.transactions += counts.transactions;
                total.boundaries += counts.boundaries;
                counts
                    .outcomes
                    .iter()
                    .for_each(|(key, count)| *total.outcomes.entry(key.clone()).or_default() += count);
                writeln!(golden, "{seed} {} {hash}", counts.blocks).expect("a string takes everything");
            }
            Err(_) => different += 1,
        }
    }
    for (what, count) in total.outcomes.iter().filter(|_| options.outcomes) {
        println!("{count:8} {what}");
    }
    println!(
        "{} blocks equal, {} transactions, {} epoch boundaries, {different} of {} chains different, {:.0?}",
        total.blocks,
        total.transactions,
        total.boundaries,
        done.len(),
        start.elapsed()
    );
    if different > 0 {
        return ExitCode::FAILURE;
    }
    if let Some(path) = &options.golden
        && let Err(error) = fs::write(path, golden)
    {
        eprintln!("{} cannot be written: {error}", path.display());
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Executes the blocks generated from `seed` on Tandem's bank and on agave's. The error is the first difference.
fn run(seed: u64, options: &Options) -> Result<(Counts, String), String> {
    let chain = match (options.alpenglow, &options.captures) {
        (true, _) => Chain::alpenglow(seed),
        (false, Some(_)) => Chain::signed(seed),
        (false, None) => Chain::new(seed),
    };
    let mut chain = chain.map_err(|error| format!("no bank of its genesis: {error}"))?;
    let oracle = Oracle::new(&chain.genesis)?;
    let mut capture = capture(seed, options, &chain).map_err(|error| format!("writing its capture: {error}"))?;
    let (mut counts, mut hash) = (Counts::default(), ChainHash::default());
    for _ in 0..options.blocks {
        let Some(block) = chain.next_block() else { break };
        oracle.apply(&block).map_err(|what| format!("slot {} on {}: {what}", block.slot, block.parent))?;
        if let Some(capture) = &mut capture {
            capture.add(&block).map_err(|error| format!("writing its capture: {error}"))?;
        }
        count(&mut counts, &block, &chain);
        hash.add(&block.result.hash);
    }
    if let Some(capture) = capture {
        capture.finish(chain.tip()).map_err(|error| format!("writing its capture: {error}"))?;
    }
    Ok((counts, hash.finish().to_string()))
}

fn capture(seed: u64, options: &Options, chain: &Chain) -> io::Result<Option<CaptureWriter>> {
    let Some(folder) = &options.captures else { return Ok(None) };
    CaptureWriter::new(&folder.join(format!("seed-{seed}")), &chain.genesis, chain.first()).map(Some)
}

fn count(counts: &mut Counts, block: &Block, chain: &Chain) {
    counts.blocks += 1;
    counts.transactions += block.transactions();
    for step in &block.steps {
        match step {
            Step::Entry(entry, outcomes) => {
                counts.succeeded += outcomes.iter().filter(|outcome| outcome.status.is_ok()).count();
                for (tx, outcome) in entry.transactions.iter().zip(outcomes) {
                    let end = outcome.status.as_ref().map_or_else(ToString::to_string, |()| "succeeded".into());
                    *counts.outcomes.entry(format!("{} {end}", program(tx))).or_default() += 1;
                }
            }
            Step::Refused(tx, error) => {
                counts.refused += 1;
                *counts.outcomes.entry(format!("{} refused: {error}", program(tx))).or_default() += 1;
            }
        }
    }
    let schedule = &chain.genesis.config.epoch_schedule;
    counts.boundaries += usize::from(schedule.get_epoch(block.slot) > schedule.get_epoch(block.parent));
    for event in events(block, schedule) {
        *counts.outcomes.entry(event).or_default() += 1;
    }
}

fn program(tx: &VersionedTransaction) -> Pubkey {
    let keys = tx.message.static_account_keys();
    let last = tx.message.instructions().last().and_then(|last| keys.get(usize::from(last.program_id_index)));
    last.copied().unwrap_or_default()
}
