//! `cargo xtask follow sources` diffs two releases of each agave crate that we link or reimplement, without its tests.

use {
    super::{
        Releases,
        crates::{Crate, fetch_all, fetch_feature_set},
        mentions::{self, Mention},
        texts,
    },
    crate::{sim::target, sources, tidy, unused},
    anyhow::{Context, Result, ensure},
    std::{
        collections::BTreeSet,
        fmt::Write,
        fs,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The changes in one crate between two releases.
struct Difference {
    name: String,
    is_linked: bool,
    /// The `git diff` between the agave crate's old and new release.
    text: String,
    lines: usize,
    /// The public items that only the newer release has.
    came: Vec<String>,
    went: Vec<String>,
}

/// Writes each agave crate's diff between two releases to a folder below `out`, and prints which are the longest.
pub fn run(releases: &Releases, out: Option<&Path>) -> Result<()> {
    let root = tidy::root()?;
    let Releases { old, new } = releases;
    fetch_feature_set(old)?;
    fetch_feature_set(new)?;
    let out = match out {
        Some(out) => out.to_owned(),
        None => target(&root)?.join("follow"),
    };
    let folder = out.join(format!("{old}-to-{new}"));
    let crates = fetch_all(&root, &[old, new])?;
    clear(&folder)?;
    let mut differences = Vec::new();
    for one in crates.iter().filter(|one| one.is_in_all()) {
        differences.extend(compare(one, releases, &folder)?);
    }
    differences.sort_by(|a, b| b.lines.cmp(&a.lines).then_with(|| a.name.cmp(&b.name)));
    let names: Vec<String> = crates.into_iter().map(|one| one.name).collect();
    let mentions = mentions::of(&sources::load(&root)?, &names);
    for (index, difference) in differences.iter().enumerate() {
        let file = folder.join(file_name(index, difference));
        write(&file, &difference.text)?;
    }
    let index = folder.join("index.md");
    write(&index, &render(releases, &differences, &mentions))?;
    let lines: usize = differences.iter().map(|difference| difference.lines).sum();
    println!("{old} to {new}: {lines} lines changed in {} of {} crates", differences.len(), names.len());
    for difference in differences.iter().take(SHOWN) {
        println!("{:>7}  {} ({})", difference.lines, difference.name, users_of(difference));
    }
    println!("all, with the files of ours that follow them: {}", index.display());
    Ok(())
}

/// Copies the old and new release of an agave crate to `folder`, without tests, and returns their diff, if any.
fn compare(one: &Crate, Releases { old, new }: &Releases, folder: &Path) -> Result<Option<Difference>> {
    let mut items = Vec::new();
    for (release, source) in [old, new].into_iter().zip(&one.sources) {
        let files = source.as_ref().map_or(Ok(Vec::new()), |source| texts::load(source))?;
        let copy = folder.join(release).join(&one.name);
        fs::create_dir_all(&copy).with_context(|| format!("making {}", copy.display()))?;
        for file in &files {
            write(&copy.join(&file.path), &file.text)?;
        }
        let lines = files.iter().flat_map(|file| file.text.lines().map(|line| (&file.path, line)));
        let public = lines.filter_map(|(path, line)| Some(format!("{} ({path})", unused::item(line)?)));
        items.push(public.collect::<BTreeSet<_>>());
    }
    let git = Command::new("git")
        .args([
            "-c",
            "core.attributesFile=attributes",
            "diff",
            "--no-index",
            "--no-color",
            "--no-ext-diff",
            "--no-prefix",
        ])
        .args([old, new].map(|release| format!("{release}/{}", one.name)))
        .current_dir(folder)
        .output()
        .context("starting git")?;
    // git exits with 1 when there is a difference.
    ensure!(git.status.code().is_some_and(|code| code < 2), "git diff: {}", String::from_utf8_lossy(&git.stderr));
    let text = String::from_utf8_lossy(&git.stdout).into_owned();
    let lines = changed(&text);
    let only = |a: usize, b: usize| items[a].difference(&items[b]).cloned().collect();
    let difference = Difference {
        name: one.name.clone(),
        is_linked: one.is_linked,
        text,
        lines,
        came: only(1, 0),
        went: only(0, 1),
    };
    Ok((lines > 0).then_some(difference))
}

fn render(Releases { old, new }: &Releases, differences: &[Difference], mentions: &[Mention]) -> String {
    let mut page = format!(
        "# agave {old} to {new}\n\nWithout tests, longest first. Beside a file: those of ours whose comments name it.\n"
    );
    let mut print = |text: String| writeln!(page, "{text}").expect("invariant: a string takes all");
    for (index, difference) in differences.iter().enumerate() {
        let file = file_name(index, difference);
        print(format!(
            "\n## {}: {} lines, {} ([difference]({file}))\n",
            difference.name,
            difference.lines,
            users_of(difference)
        ));
        for part in difference.text.split("diff --git ").skip(1) {
            let path = part.lines().next().and_then(|line| line.split(' ').next_back()).unwrap_or_default();
            let path = path.splitn(3, '/').nth(2).unwrap_or(path);
            let ours = mentions::beside(mentions, &difference.name, path);
            let ours: Vec<String> = ours.into_iter().map(|file| format!("`{file}`")).collect();
            let lines = match changed(part) {
                0 => "moved".to_owned(),
                lines => lines.to_string(),
            };
            print(format!("- {path}: {lines}{}{}", if ours.is_empty() { "" } else { "; " }, ours.join(", ")));
        }
        for (title, items) in
            [("Public items that came", &difference.came), ("Public items that went", &difference.went)]
        {
            if !items.is_empty() {
                print(format!("\n{title}: {}", items.join(", ")));
            }
        }
    }
    page
}

fn users_of(difference: &Difference) -> &'static str {
    if difference.is_linked { "linked" } else { "rules of ours" }
}

fn file_name(index: usize, difference: &Difference) -> String {
    format!("{:02}-{}.diff", index + 1, difference.name)
}

fn changed(diff: &str) -> usize {
    let is_change =
        |line: &&str| line.starts_with(['+', '-']) && !line.starts_with("+++ ") && !line.starts_with("--- ");
    diff.lines().filter(is_change).count()
}

/// Empties the output folder, but only if an earlier run created it.
fn clear(folder: &Path) -> Result<()> {
    let attributes = folder.join("attributes");
    if folder.exists() {
        ensure!(attributes.is_file(), "{} is there, and not from this command: name another folder", folder.display());
        fs::remove_dir_all(folder).with_context(|| format!("removing {}", folder.display()))?;
    }
    // This attribute makes git name the function of each hunk.
    write(&attributes, "*.rs diff=rust\n")
}

fn write(file: &PathBuf, text: &str) -> Result<()> {
    let folder = file.parent().context("a file has a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    fs::write(file, text).with_context(|| format!("writing {}", file.display()))
}

const SHOWN: usize = 12;
