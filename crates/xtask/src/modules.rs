//! Checks that a module is `a.rs` with its submodules in `a/`, so that a file's name says what it holds. Only the
//! helpers of an integration test have a `mod.rs`, as cargo requires.

use crate::sources::Source;

/// Reports each `mod.rs` outside the integration tests.
pub fn check(sources: &[Source]) -> Vec<String> {
    let is_old = |source: &&Source| source.path.ends_with("/mod.rs") && !source.path.contains("/tests/");
    let old = sources.iter().filter(is_old);
    old.map(|source| format!("{0}/mod.rs: call it {0}.rs", source.path.trim_end_matches("/mod.rs"))).collect()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    #[test]
    fn the_other_style_is_found() {
        let sources = sources::made(&[("vote/src/a/mod.rs", ""), ("vote/tests/a/mod.rs", ""), ("vote/src/b.rs", "")]);
        assert_eq!(check(&sources), ["vote/src/a/mod.rs: call it vote/src/a.rs"]);
    }
}
