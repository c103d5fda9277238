//! Records the git commit for `validator --version`.

use std::process::Command;

fn main() {
    let output = Command::new("git").args(["rev-parse", "--short=10", "HEAD"]).output();
    let commit =
        output.ok().filter(|output| output.status.success()).and_then(|output| String::from_utf8(output.stdout).ok());
    println!("cargo:rustc-env=TANDEM_COMMIT={}", commit.as_deref().map_or("unknown", str::trim));
    // This file changes with each commit and checkout. Without it, there is nothing to watch.
    let log = "../.git/logs/HEAD";
    println!("cargo:rerun-if-changed={}", if std::path::Path::new(log).exists() { log } else { "build.rs" });
}
