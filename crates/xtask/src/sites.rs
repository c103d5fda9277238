//! Checks two rules that prevent unrecorded votes: only one crate signs with the node's keys, and each type that stands
//! for a completed vote store write is constructed in only one place.

use crate::sources::Source;

/// The types whose values prove a write to the vote store. Each may be constructed in one place, so none is forged.
const MADE_ONCE: [&str; 5] =
    ["RecordedTowerVote", "RecordedVotes", "LeaderSlotClaim", "SignedTowerVote", "SignedVotes"];

/// The source paths that may create signatures. Only `crates/signer` has the node's keys; the rest use dummy keys.
const SIGNERS: [&str; 8] = [
    "crates/signer/src/",
    "crates/identity/src/",
    "crates/admin/src/store_inspector/rehearse.rs",
    "crates/conformance/src/",
    "crates/fuzz/src/",
    "crates/lab/src/",
    "crates/genesis/src/slot_zero.rs",
    "crates/xtask/src/",
];

/// Reports each safety-critical type in `MADE_ONCE` that is not constructed in exactly one place.
pub fn construction(sources: &[Source]) -> Vec<String> {
    MADE_ONCE
        .iter()
        .filter_map(|name| {
            let literal = format!("{name} {{");
            let places: Vec<String> = sources
                .iter()
                .flat_map(|source| source.shipped().map(move |(number, line)| (source, number, line)))
                .filter(|(_, _, line)| makes(line, &literal))
                .map(|(source, number, _)| format!("{}:{number}", source.path))
                .collect();
            (places.len() != 1)
                .then(|| format!("{name} must be made in one place, and is in {}: {places:?}", places.len()))
        })
        .collect()
}

/// Returns whether the line has `Name {` as an expression, and not as a definition, `impl`, variant or return type.
fn makes(line: &str, literal: &str) -> bool {
    let Some((before, _)) = line.split_once(literal) else { return false };
    let is_word = before.ends_with(|c: char| c.is_alphanumeric() || c == ':' || c == '_');
    let defines = ["struct ", "impl ", "for ", "-> "].iter().any(|end| before.ends_with(end));
    // Alone in its line it may be a variant of an enum; rustfmt puts a value behind something.
    !is_word && !defines && !before.trim().is_empty()
}

/// Reports each line of code that signs outside the paths in `SIGNERS`.
pub fn signatures(sources: &[Source]) -> Vec<String> {
    let elsewhere = sources.iter().filter(|source| !SIGNERS.iter().any(|place| source.path.starts_with(place)));
    let calls = elsewhere.flat_map(|source| {
        source
            .shipped()
            .filter(|(_, line)| {
                ["sign_message(", "sign_payload", "Request::Sign("].iter().any(|call| line.contains(call))
            })
            .map(move |(number, _)| (source, number))
    });
    calls
        .map(|(source, number)| {
            format!(
                "{}:{number} signs by itself: give it a handle of `crates/identity` that signs just that",
                source.path
            )
        })
        .collect()
}

/// Reports each library that has no `unsafe` code, but does not forbid it.
pub fn unsafe_code(sources: &[Source]) -> Vec<String> {
    let is_settled = |folder: &str| {
        let marks = ["#![forbid(unsafe_code)]", "// SAFETY:"];
        sources.iter().any(|it| it.path.starts_with(folder) && marks.iter().any(|mark| it.text.contains(mark)))
    };
    let open = sources.iter().filter(|it| it.path.strip_suffix("lib.rs").is_some_and(|folder| !is_settled(folder)));
    open.map(|source| format!("{} needs #![forbid(unsafe_code)]", source.path)).collect()
}

/// Reports calls of `with_blank_votes` outside the simulator. Such a node would look healthy but send unsigned votes.
pub fn blank_votes(sources: &[Source]) -> Vec<String> {
    let mut outside = sources.iter().filter(|source| !source.path.starts_with("crates/xtask/"));
    if !outside.any(|source| source.text.contains("::with_blank_votes")) {
        return vec!["nothing calls with_blank_votes: give this check the function's new name".to_owned()];
    }
    let elsewhere = sources
        .iter()
        .filter(|source| !["crates/sim/", "crates/xtask/"].iter().any(|place| source.path.starts_with(place)));
    let calls = elsewhere.filter(|source| source.shipped().any(|(_, line)| line.contains("::with_blank_votes")));
    calls.map(|source| format!("{} leaves votes unsigned: only the simulator may", source.path)).collect()
}

#[cfg(test)]
mod tests {
    use {super::*, crate::sources};

    const MADE: &str = "pub struct RecordedTowerVote {\n}\nimpl RecordedTowerVote {\nfn record() -> RecordedTowerVote {\n    Ok(RecordedTowerVote { at })\n}\n\
                        fn b() { Ok(LeaderSlotClaim { at }) }\nfn c() { Ok(SignedTowerVote { at }) }\n\
                        fn d() { Ok(RecordedVotes { at }) }\nfn e() { Ok(SignedVotes { at }) }\nOutcome::RecordedTowerVote { at } => 1\n";

    #[test]
    fn a_second_place_that_makes_a_proof_is_found() {
        let good = [("tower-storage/src/lib.rs", MADE), ("vote/tests/a.rs", "let a = RecordedTowerVote { at };")];
        assert_eq!(construction(&sources::made(&good)), Vec::<String>::new());
        let planted = [good[0], ("vote/src/lib.rs", "    let forged = RecordedTowerVote { at };")];
        let breaches = construction(&sources::made(&planted));
        assert!(breaches[0].contains("vote/src/lib.rs:1"), "{breaches:?}");
        assert_eq!(construction(&sources::made(&[])).len(), 5, "a renamed one is asked for");
    }

    #[test]
    fn only_the_simulator_leaves_votes_blank() {
        let call = "    Keyring::with_blank_votes(key)";
        let found = blank_votes(&sources::made(&[("crates/sim/src/node.rs", call), ("crates/node/src/a.rs", call)]));
        assert!(found.len() == 1 && found[0].starts_with("crates/node/"), "{found:?}");
    }

    #[test]
    fn a_library_without_unsafe_code_must_forbid_it() {
        let files = [("a/src/lib.rs", ""), ("a/src/b.rs", "// SAFETY: none"), ("c/src/lib.rs", "")];
        assert_eq!(unsafe_code(&sources::made(&files)), ["c/src/lib.rs needs #![forbid(unsafe_code)]"]);
    }

    #[test]
    fn who_signs_by_itself_is_found() {
        let call = "    key.sign_message(&bytes)";
        let sources = sources::made(&[("crates/identity/src/vote.rs", call), ("crates/node/src/a.rs", call)]);
        assert_eq!(signatures(&sources).len(), 1);
        assert!(signatures(&sources)[0].starts_with("crates/node/src/a.rs:1"));
    }
}
