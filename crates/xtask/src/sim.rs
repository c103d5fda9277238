//! `cargo xtask sim`: builds the simulator, from a scratch copy with the planted bugs where they are asked for, and runs it.

use {
    crate::{
        coverage,
        planted::{self, Tested},
        tidy,
    },
    anyhow::{Context, bail, ensure},
    std::{
        path::{Path, PathBuf},
        process::Command,
    },
};

/// Selecting the validator gives each dependency the features that it has in a build of the whole workspace, so cargo
/// reuses that build. The validator itself is not compiled, because none of its targets is selected.
const WORKSPACE_FEATURES: [&str; 2] = ["-p", "tandem-validator"];

/// What is passed on; the simulator's own help says more.
#[derive(clap::Args)]
pub struct Args {
    /// How many seeds to run; with --mutants, how many at most for each planted bug
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first of them
    #[arg(long, default_value_t = 0)]
    first_seed: u64,
    /// Plant each known bug, one after the other, and show which oracle sees it and how soon
    #[arg(long)]
    mutants: bool,
    /// With --mutants: only those whose name contains this
    #[arg(long, requires = "mutants")]
    only: Option<String>,
    /// Print the whole history of the first seed
    #[arg(long, conflicts_with = "mutants")]
    trace: bool,
    /// Not failovers, but clusters of a dozen voters under Alpenglow
    #[arg(long, conflicts_with = "mutants")]
    votor: bool,
    /// Failovers in a cluster of Alpenglow (the default)
    #[arg(long, conflicts_with_all = ["mutants", "votor"])]
    alpenglow: bool,
    /// Failovers in a cluster of Tower BFT
    #[arg(long, conflicts_with_all = ["mutants", "votor", "alpenglow"])]
    tower_bft: bool,
    /// Show how many lines of the failover's code were run
    #[arg(long, conflicts_with_all = ["mutants", "trace", "votor"])]
    coverage: bool,
}

pub fn run(args: &Args) -> anyhow::Result<()> {
    let seeds = [format!("--seeds={}", args.seeds), format!("--first-seed={}", args.first_seed)];
    if args.coverage {
        let root = tidy::root()?;
        let arguments: Vec<String> = seeds.into_iter().chain(args.tower_bft.then(|| "--tower-bft".into())).collect();
        return coverage::run(&root, &target(&root)?, &arguments);
    }
    let mut survivors = Vec::new();
    let mut command = if args.mutants {
        let root = tidy::root()?;
        let target = target(&root)?;
        let scratch = planted::scratch(&root, &target)?;
        let tested = planted::tested(&root)?;
        let is_wanted = |bug: &str| args.only.as_ref().is_none_or(|only| bug.contains(only));
        for tested in tested.into_iter().filter(|tested| is_wanted(&tested.bug)) {
            if !is_seen(&tested, &scratch, &target)? {
                survivors.push(tested.bug);
            }
        }
        Command::new(build_planted_simulator(&scratch, &target)?)
    } else {
        let mut command = cargo("run");
        command.args(["--quiet", "-p", "tandem-sim", "--"]);
        command
    };
    command.args(seeds);
    if args.mutants {
        command.arg("--mutants");
    }
    if let Some(only) = &args.only {
        command.arg(format!("--only={only}"));
    }
    if args.trace {
        command.arg("--trace");
    }
    if args.votor {
        command.arg("--votor");
    }
    if args.alpenglow {
        command.arg("--alpenglow");
    }
    if args.tower_bft {
        command.arg("--tower-bft");
    }
    let status = command.status().context("starting cargo")?;
    if !status.success() {
        bail!(
            "the simulation found something (see above); `cargo xtask sim --trace --first-seed SEED` shows how it came"
        );
    }
    ensure!(survivors.is_empty(), "no test fails with these planted bugs: {survivors:?}");
    Ok(())
}

/// Builds the simulator in the scratch copy, and returns the path of its executable.
fn build_planted_simulator(scratch: &Path, target: &Path) -> anyhow::Result<PathBuf> {
    let mut command = cargo("build");
    command.args(["--quiet", "-p", "tandem-sim", "--bin", "tandem-sim", "--features", "tandem-sim/mutants"]);
    // Selecting a test adds the features of the dev-dependencies, which the workspace's build has too.
    command.args(WORKSPACE_FEATURES).args(["--test", "seeds"]);
    let status = command.current_dir(scratch).env("CARGO_TARGET_DIR", target).status().context("starting cargo")?;
    ensure!(status.success(), "the simulator does not build with the planted bugs");
    Ok(target.join("debug/tandem-sim"))
}

/// Returns whether the test for a planted bug passes without the bug and fails with it.
pub(crate) fn is_seen(tested: &Tested, scratch: &Path, target: &Path) -> anyhow::Result<bool> {
    let Tested { bug, package, test } = tested;
    let holds_with = |planted: &str| {
        let mut command = cargo("test");
        command.args(["--quiet", "--lib", "-p", package]).args(WORKSPACE_FEATURES).args(["--", "--exact", test]);
        command.current_dir(scratch);
        let ran = command.env("CARGO_TARGET_DIR", target).env("PLANTED", planted).output().context("starting cargo")?;
        let said = String::from_utf8_lossy(&ran.stdout);
        let has_run = said.contains("1 passed") || said.contains("1 failed");
        ensure!(has_run, "{package} has no test {test}, or does not build: {}", String::from_utf8_lossy(&ran.stderr));
        anyhow::Ok(ran.status.success())
    };
    let is_seen = holds_with("")? && !holds_with(bug)?;
    println!("{bug}: {} by {test}", if is_seen { "seen" } else { "NOT SEEN" });
    Ok(is_seen)
}

pub(crate) fn cargo(subcommand: &str) -> Command {
    let mut command = Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()));
    command.args([subcommand, "--ignore-rust-version", "--locked"]);
    command
}

/// Where cargo builds.
pub(crate) fn target(root: &Path) -> anyhow::Result<PathBuf> {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    std::fs::create_dir_all(&target).with_context(|| format!("making {}", target.display()))?;
    Ok(target.canonicalize()?)
}
