//! `cargo xtask bank` is mutation testing: it plants deliberate bugs in the bank, and checks that each one fails the
//! block replay tests of `crates/conformance` or the unit test that `crates/bank/planted.toml` names.

use {
    crate::{planted, sim::PlantedBuild, tidy},
    anyhow::ensure,
};

#[derive(clap::Args)]
pub struct Args {
    /// Only the bugs that unit tests are to see, those of the newest feature gates
    #[arg(long)]
    gates: bool,
    /// Only those whose name contains this
    #[arg(long, default_value = "")]
    only: String,
}

/// Tests each bug planted in the bank, and fails with the names of those that went undetected.
pub fn run(args: &Args) -> anyhow::Result<()> {
    let root = tidy::root()?;
    let mut tested = planted::of_the_gates(&root)?;
    tested.retain(|tested| tested.bug.contains(&args.only));
    let build = PlantedBuild::new(&root, &tested, &["--test", "golden"])?;
    // Each call runs one test. Alpenglow's chains are needed only for a bug that Tower BFT's do not show.
    let holds_with = |bug: &str| {
        anyhow::Ok(
            build.passes("golden", &["--skip", "alpenglow"], bug)? && build.passes("golden", &["alpenglow"], bug)?,
        )
    };
    let mut survivors = build.survivors(&tested)?;
    let for_chains: Vec<_> =
        planted::of_the_bank(&root)?.into_iter().filter(|bug| !args.gates && bug.contains(&args.only)).collect();
    ensure!(for_chains.is_empty() || holds_with("")?, "the chains differ without any planted bug");
    for bug in for_chains {
        let is_seen = !holds_with(&bug)?;
        println!("{bug}: {}", if is_seen { "seen" } else { "NOT SEEN" });
        survivors.extend((!is_seen).then_some(bug));
    }
    ensure!(survivors.is_empty(), "no test fails with these planted bugs: {survivors:?}");
    Ok(())
}
