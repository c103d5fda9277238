//! Lists the agave crates that we link or reimplement, and fetches their sources with cargo and its configuration.

use {
    anyhow::{Context, Result, bail},
    serde::Deserialize,
    std::{
        env, fs,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The agave crate that lists the feature gates. It has the same version as the agave runtime crates that we link.
pub const FEATURE_SET: &str = "agave-feature-set";

/// The agave crates whose behaviour we reimplement. We also depend on a few of them, but only for their types.
const FOLLOWED: [&str; 29] = [
    "agave-bls-cert-verify",
    "agave-bls-sigverify",
    "agave-random",
    "agave-snapshots",
    "agave-validator",
    "agave-votor",
    "agave-votor-messages",
    "agave-votor-transport",
    "solana-accounts-db",
    "solana-bloom",
    "solana-core",
    "solana-entry",
    "solana-genesis",
    "solana-gossip",
    "solana-lattice-hash",
    "solana-leader-schedule",
    "solana-ledger",
    "solana-net-utils",
    "solana-perf",
    "solana-poh",
    "solana-rpc",
    "solana-rpc-client-api",
    "solana-runtime",
    "solana-send-transaction-service",
    "solana-streamer",
    "solana-tls-utils",
    "solana-tpu-client-next",
    "solana-turbine",
    "solana-vote",
];

/// Returns the name of each agave crate that we track, with true if we link it and false if we reimplement it.
pub fn names(root: &Path) -> Result<Vec<(String, bool)>> {
    let packages = locked(root)?;
    let engine = release_in(&packages)?;
    let linked = packages.iter().filter(|package| package.version == engine && !FOLLOWED.contains(&&*package.name));
    let linked = linked.map(|package| (package.name.clone(), true));
    let mut names: Vec<_> = linked.chain(FOLLOWED.map(|name| (name.to_owned(), false))).collect();
    names.sort();
    Ok(names)
}

/// Returns the version of the agave crates that we link to execute transactions.
pub fn engine(root: &Path) -> Result<String> {
    release_in(&locked(root)?)
}

/// Returns the source folder of a crate, or `None` if it has no such release.
pub fn fetch(name: &str, release: &str) -> Result<Option<PathBuf>> {
    if let Some(source) = unpacked(name, release)? {
        return Ok(Some(source));
    }
    // `cargo info` fetches a crate without its dependencies. Without `--registry` it would find our patched stand-in.
    let cargo = env::var("CARGO").unwrap_or_else(|_| "cargo".into());
    let spec = format!("{name}@{release}");
    let asked = Command::new(cargo).args(["info", "--quiet", "--color=never", "--registry=crates-io", &spec]).output();
    let asked = asked.context("starting cargo")?;
    if asked.status.success() {
        let source = unpacked(name, release)?;
        return Ok(Some(source.with_context(|| format!("cargo has {spec}, and not where it unpacks crates"))?));
    }
    let printed = String::from_utf8_lossy(&asked.stderr);
    if printed.contains(&format!("could not find `{spec}`")) {
        return Ok(None);
    }
    bail!("cargo cannot fetch {spec}: {}", printed.trim().trim_start_matches("error: "))
}

/// Returns the source folder of `agave-feature-set`, which every release has.
pub fn fetch_feature_set(release: &str) -> Result<PathBuf> {
    let source = fetch(FEATURE_SET, release)?;
    source.with_context(|| {
        format!(
            "cargo finds no agave {release}: `cargo info {FEATURE_SET}` names the newest release, and offline there is only what was fetched before"
        )
    })
}

/// Fetches these releases of each tracked agave crate, where they exist. It prints progress, as it can take a minute.
pub fn fetch_all(root: &Path, releases: &[&str]) -> Result<Vec<Crate>> {
    let names = names(root)?;
    let mut found = Vec::new();
    for (index, (name, is_linked)) in names.iter().enumerate() {
        eprintln!("{}/{}: {name}", index + 1, names.len());
        let sources: Vec<_> = releases.iter().map(|release| fetch(name, release)).collect::<Result<_>>()?;
        // The Solana SDK has its own version numbers, and one may be equal by chance.
        let is_agave = sources.iter().flatten().next().map_or(Ok(false), |source| is_agave(source))?;
        if is_agave {
            found.push(Crate { name: name.clone(), is_linked: *is_linked, sources });
        }
    }
    let missing = found.iter().filter(|one| !one.is_in_all()).map(|one| one.name.as_str());
    let missing: Vec<&str> = missing.collect();
    if !missing.is_empty() {
        println!("Not published in both releases, and so not compared: {}", missing.join(", "));
    }
    Ok(found)
}

/// An agave crate, with its source folder for each requested release that exists.
pub struct Crate {
    pub name: String,
    /// Whether we link this agave crate instead of reimplementing it.
    pub is_linked: bool,
    pub sources: Vec<Option<PathBuf>>,
}

impl Crate {
    /// Returns whether the crate exists in all requested releases.
    pub fn is_in_all(&self) -> bool {
        self.sources.iter().all(Option::is_some)
    }
}

fn unpacked(name: &str, release: &str) -> Result<Option<PathBuf>> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cargo")));
    let registries = home.context("neither CARGO_HOME nor HOME is set")?.join("registry/src");
    let Ok(registries) = fs::read_dir(&registries) else { return Ok(None) };
    let folders = registries.flatten().map(|registry| registry.path().join(format!("{name}-{release}")));
    // Cargo writes this file when all others are there.
    Ok(folders.filter(|folder| folder.join(".cargo-ok").is_file()).min())
}

fn is_agave(source: &Path) -> Result<bool> {
    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).with_context(|| format!("reading {}", manifest.display()))?;
    Ok(text.lines().any(|line| line.starts_with("repository = ") && line.contains("/agave")))
}

#[derive(Deserialize)]
struct Lock {
    package: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
}

fn locked(root: &Path) -> Result<Vec<Package>> {
    let text = fs::read_to_string(root.join("Cargo.lock")).context("reading Cargo.lock")?;
    Ok(toml::from_str::<Lock>(&text).context("parsing Cargo.lock")?.package)
}

fn release_in(packages: &[Package]) -> Result<String> {
    let package = packages.iter().find(|package| package.name == FEATURE_SET);
    Ok(package.with_context(|| format!("Cargo.lock has no {FEATURE_SET}"))?.version.clone())
}
