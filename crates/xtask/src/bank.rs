//! `cargo xtask bank`: checks that each bug planted in the bank is seen, by the chains that agave's bank agreed with
//! (`crates/conformance`), or by the unit test that `crates/bank/planted.toml` names.

use {
    crate::{
        planted,
        sim::{cargo, is_seen, target},
        tidy,
    },
    anyhow::{Context, ensure},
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

/// Fails if a bug is not told, and names it.
pub fn run(args: &Args) -> anyhow::Result<()> {
    let root = tidy::root()?;
    let target = target(&root)?;
    let scratch = planted::scratch(&root, &target)?;
    // All packages, so that libraries are built as they are for the tests, and not once more.
    let holds_with = |bug: &str| {
        let mut command = cargo("test");
        command.args(["--quiet", "--workspace", "--test", "golden"]).current_dir(&scratch);
        command.env("CARGO_TARGET_DIR", &target).env("PLANTED", bug).env_remove("RUSTC_WORKSPACE_WRAPPER");
        let ran = command.output().context("starting cargo")?;
        let said = String::from_utf8_lossy(&ran.stdout);
        let has_run = said.contains("1 passed") || said.contains("1 failed");
        ensure!(has_run, "the test does not build: {}", String::from_utf8_lossy(&ran.stderr));
        anyhow::Ok(ran.status.success())
    };
    let mut survivors = Vec::new();
    for tested in planted::of_the_gates(&root)?.into_iter().filter(|tested| tested.bug.contains(&args.only)) {
        if !is_seen(&tested, &scratch, &target)? {
            survivors.push(tested.bug);
        }
    }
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
