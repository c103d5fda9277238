//! `cargo xtask follow` compares the published crates of two agave releases (docs/following-agave.md).

pub mod crates;
pub mod gate_list;
mod gates;
mod mentions;
pub mod readers;
mod sources;
mod table;
mod texts;

use {
    anyhow::{Result, bail, ensure},
    std::path::PathBuf,
};

#[derive(clap::Args)]
pub struct Args {
    #[command(subcommand)]
    what: Comparison,
}

#[derive(clap::Subcommand)]
enum Comparison {
    /// Feature gates that came, went, got another id or are obeyed always, and rows for the table of ours
    Gates(Releases),
    /// One difference for each crate that we link or follow, and beside each file those of ours that name it
    Sources {
        #[command(flatten)]
        releases: Releases,
        /// Where to write them; `follow` in the build folder if it is left out
        #[arg(long, value_name = "FOLDER")]
        out: Option<PathBuf>,
    },
}

/// Two releases by their crate versions, such as 4.4.0 and 4.5.0-alpha.4.
#[derive(clap::Args)]
pub struct Releases {
    /// The release that we follow
    #[arg(value_parser = release)]
    old: String,
    /// The one to compare with it
    #[arg(value_parser = release)]
    new: String,
}

/// Compares the feature gates or the sources of two agave releases.
pub fn run(args: &Args) -> Result<()> {
    let (Comparison::Gates(releases) | Comparison::Sources { releases, .. }) = &args.what;
    ensure!(releases.old != releases.new, "{} is compared with itself: name two releases", releases.old);
    match &args.what {
        Comparison::Gates(releases) => gates::run(releases),
        Comparison::Sources { releases, out } => sources::run(releases, out.as_deref()),
    }
}

/// Validates an agave version argument. It needs all three numbers, as cargo would read `4.4` as any 4.4 release.
fn release(text: &str) -> Result<String> {
    let (numbers, prerelease) = text.split_once('-').map_or((text, None), |(numbers, rest)| (numbers, Some(rest)));
    let is_number = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_digit());
    let is_word = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let is_whole = numbers.split('.').count() == 3 && numbers.split('.').all(is_number);
    if is_whole && prerelease.is_none_or(|rest| rest.split('.').all(is_word)) {
        return Ok(text.to_owned());
    }
    bail!("a release has three numbers: 4.4.0, 4.5.0-alpha.4")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_named_whole() {
        for right in ["4.4.0", "4.5.0-alpha.4", "10.0.12"] {
            assert_eq!(release(right).expect("a release"), right);
        }
        for wrong in
            ["", "4", "4.4", "v4.4.0", "4.4.0-", "4.4.x", "4.4.0@a", "4.4.0/..", "4.4.0.1", "^4.4.0", "4.4.0-a b"]
        {
            assert!(release(wrong).is_err(), "{wrong}");
        }
    }
}
