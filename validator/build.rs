//! Records the git commit for `validator --version`.

use std::process::Command;

fn main() {
    let said = Command::new("git").args(["rev-parse", "--short=10", "HEAD"]).output();
    let commit = said.ok().filter(|said| said.status.success()).and_then(|said| String::from_utf8(said.stdout).ok());
    println!("cargo:rustc-env=TANDEM_COMMIT={}", commit.as_deref().map_or("unknown", str::trim));
    // This file changes with each commit and checkout. Without it, there is nothing to watch.
    let log = "../.git/logs/HEAD";
    println!("cargo:rerun-if-changed={}", if std::path::Path::new(log).exists() { log } else { "build.rs" });
}
