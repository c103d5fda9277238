//! Keeps the crates that an auditor of failover must read small, and the safety kernel free of policy.

use {
    crate::{layers::read_manifest, sources::Source},
    anyhow::{Context, Result},
    std::path::Path,
};

/// The most lines that each crate may have, with comments and blank lines but without tests.
const LINES_MAX: &[(&str, usize)] = &[(KERNEL, 3_000), ("crates/role", 2_800)];

const KERNEL: &str = "crates/fence";
const KERNEL_DEPENDENCIES: &[&str] =
    &["serde", "serde_json", "tandem-bls", "tandem-types", "tandem-wire", "thiserror", "tracing"];

/// Reports each audited crate that is too long, and each dependency that the kernel must not have.
pub fn check(root: &Path, sources: &[Source]) -> Result<Vec<String>> {
    let manifest = read_manifest(&root.join(KERNEL))?;
    let used = manifest.get("dependencies").and_then(toml::Value::as_table).context("the kernel's dependencies")?;
    let sizes = LINES_MAX.iter().filter_map(|(folder, limit)| check_size(sources, folder, *limit));
    Ok(sizes.chain(used.keys().filter_map(|name| check_dependency(name))).collect())
}

fn check_dependency(name: &str) -> Option<String> {
    (!KERNEL_DEPENDENCIES.contains(&name)).then(|| format!("{KERNEL} uses {name}: move that code out of the kernel"))
}

fn check_size(sources: &[Source], folder: &str, limit: usize) -> Option<String> {
    let shipped = sources.iter().filter(|source| source.folder() == folder && !source.is_test);
    let before_tests = shipped.filter_map(|source| source.text.split("\n#[cfg(test)]\nmod tests {").next());
    match before_tests.map(|text| text.lines().count()).sum() {
        0 => Some(format!("{folder} has no code: give this check the crate's new folder")),
        lines => (limit < lines).then(|| format!("{folder} has {lines} lines without tests, and may have {limit}")),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn a_long_or_missing_crate_and_a_policy_in_the_kernel_are_found() {
        let text = "// why\n\nfn a() {}\n\n#[cfg(test)]\nmod tests {\n}\n";
        let sources = sources::made(&[("vote/src/lib.rs", text), ("vote/tests/a.rs", text)]);
        assert_eq!([2, 3].map(|limit| check_size(&sources, "vote", limit).is_some()), [true, false]);
        assert!(check_size(&sources, "gone", 9).is_some());
        assert!(check_dependency("tandem-role").is_some() && check_dependency("serde").is_none());
    }
}
