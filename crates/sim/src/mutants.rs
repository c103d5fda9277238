//! The table of planted bugs: each is switched on alone, and seeds are run until an oracle sees it. A bug that no oracle
//! sees would be one that could be made by accident and shipped.

#[cfg(feature = "mutants")]
use crate::{
    engine_login::run_engine_login_seed,
    run::{run_alpenglow_seed, run_seed},
    votor::run_votor_seed,
};

/// The names of all planted bugs, as `planted/bugs.toml` has them.
pub const MUTANTS: &[&str] = &[
    "batch: a decision replaces those before it",
    "batch: a vote that a later root has passed is not written",
    "batch: the claim is left out of the votes' transaction",
    "both: voter and check ignore lockouts",
    "claim: a refused claim is taken for done",
    "claim: the owner is not compared",
    "claim: the term does not grow",
    "claim: the tower found is dropped",
    "claim: the watermark found is dropped",
    "claim: whoever has the term is taken for us",
    "early start: a handover waits for ParentReady",
    "early start: a parent update signs the first sets again",
    "early start: the optimistic parent is taken for ready",
    "early start: the slot is not claimed",
    "engine login: a fenced owner logs in again without a new write",
    "engine login: a locked machine keeps its session",
    "give back: the last slot that was begun is given back too",
    "give back: the next owner takes one slot more",
    "knowledge: a person's word is taken whatever was seen",
    "knowledge: a restart ends a quarantine",
    "knowledge: a restart forgets what was seen",
    "knowledge: a store that went back is believed",
    "protocol: an answer that did not come is a no",
    "reach: one voter's word is enough",
    "release: the owner is not compared",
    "role: --require-tower is ignored",
    "role: a lost fence does not lock",
    "role: a lost fence is ignored",
    "role: a lost store is ignored",
    "role: a plan says nothing of a quarantine",
    "role: a quarantine is not kept in mind",
    "role: a vote after the claim is taken for a late one",
    "role: a vote that never lands is waited for",
    "role: an older tower is adopted",
    "role: an owner whose vote account is another's goes on",
    "role: answers before it is active",
    "role: claims before it has caught up",
    "role: does not wait for the last vote's block",
    "role: does not wait until it has caught up",
    "role: gives back without locking",
    "role: late votes of owners before us are a twin's",
    "role: newer votes do not move the hold",
    "role: newer votes that turn up are ignored",
    "role: the chain's tower is held for 64 slots",
    "role: the chain's tower is not held",
    "role: the key that signs votes is not asked for",
    "role: unlocks before the tower is adopted",
    "role: votes from elsewhere are ignored",
    "role: votes heard of while the claim was out are ignored",
    "role: votes that cannot be signed are ignored",
    "role: where the owner says it is does not count",
    "shell: a fence is not reported",
    "shell: a lost store is not reported",
    "shell: a new owner begins with an empty tower",
    "shell: lock does not lock",
    "shell: the chain's tower is not told to the store",
    "shell: the last vote is lost when the tower is adopted",
    "shell: the store before is not let go first",
    "slot: W may go down",
    "slot: a refused claim of a slot is taken for done",
    "slot: a slot of an earlier owner is claimed again",
    "slot: the owner is not compared",
    "slot: the window is not compared",
    "store: a leader slot is given before it is claimed",
    "store: a record without an answer is taken for done",
    "store: a vote is promised before it is written",
    "store: each identity of a vote account is fenced alone",
    "store: the tower before the vote is written",
    "store: the tower recorded is not the next one's base",
    "store: the tower's revision is not carried on",
    "store: the window's revision is not carried on",
    "vault: a permit outlives the lock",
    "vault: lock does not lock",
    "vote: a refused record is taken for done",
    "vote: nothing is compared",
    "vote: the owner is not compared",
    "vote: the tower is not compared",
    "voter: a recorded vote is not counted",
    "voter: an expired vote stays",
    "voter: decides while a decision is out",
    "voter: lockouts are ignored",
    "voter: lockouts grow too slowly",
    "voter: outlived votes stop it",
    "votes: a refused write is taken for done",
    "votes: an empty record is adopted",
    "votes: the owner is not compared",
    "votes: the window written last is not read",
    "votor: a ballot that comes twice counts twice",
    "votor: a block is notarized on one that was not",
    "votor: a block that it did not notarize is finalized",
    "votor: a fallback helps a block on nothing certified",
    "votor: a fifth is enough to help a block",
    "votor: a notarized slot is skipped",
    "votor: a skipped slot is notarized",
    "votor: a window that it did not see begin never ends",
    "votor: half of the stake certifies",
    "votor: it decides after its term",
    "votor: nothing is said again in a standstill",
    "votor: one round with three fifths is final",
    "votor: slots are gone around that were not skipped",
    "votor: slots that were given up get ballots",
    "votor: stakes of another epoch count",
    "votor: the notarized block gets a fallback too",
    "votor: votes for any block help to skip",
    "votor: what waits for its record does not count",
    "votor: who fell back finalizes",
    "votor: who finalized falls back",
];

/// What became of one planted bug.
#[derive(Clone, Debug)]
pub struct Caught {
    pub mutant: &'static str,
    /// The oracle that saw it, what it said, and the seed.
    pub by: Option<(&'static str, String, u64)>,
    pub seeds_run: u64,
    /// How often the planted place was passed.
    pub reached: u64,
}

/// Lists the bugs that few seeds show, each with a seed that did. That seed is tried first, which saves minutes. After a
/// change to the simulator it may show nothing, and then the search begins at the first seed as for any other bug.
#[cfg(feature = "mutants")]
const KNOWN_SEEDS: &[(&str, u64)] = &[
    ("protocol: an answer that did not come is a no", 1_375),
    ("role: late votes of owners before us are a twin's", 3_450),
    ("role: newer votes do not move the hold", 522),
    ("role: votes heard of while the claim was out are ignored", 5_895),
];

/// Runs seeds from `first` on, at most `seeds_max`, until the bug is seen: by a seed that is clean without it.
#[cfg(feature = "mutants")]
pub fn hunt(mutant: &'static str, first: u64, seeds_max: u64) -> Caught {
    use tandem_types::mutant::{plant, reached};
    let run = |seed| match mutant.split_once(": ") {
        Some(("engine login", _)) => run_engine_login_seed(seed),
        Some(("votor", _)) => run_votor_seed(seed).violation,
        Some(("votes" | "batch" | "early start" | "give back", _)) => run_alpenglow_seed(seed).violation,
        Some(_) | None => run_seed(seed).violation,
    };
    let mut passed = 0;
    let seeds = first..first + seeds_max;
    let known = KNOWN_SEEDS.iter().find(|(name, seed)| *name == mutant && seeds.contains(seed)).map(|(_, seed)| *seed);
    for (seeds_run, seed) in (1..).zip(known.into_iter().chain(seeds)) {
        plant(mutant);
        let violation = run(seed);
        passed += reached();
        plant("");
        if let Some(violation) = violation.filter(|_| run(seed).is_none()) {
            let by = Some((violation.oracle, violation.what, seed));
            return Caught { mutant, by, seeds_run, reached: passed };
        }
    }
    Caught { mutant, by: None, seeds_run: seeds_max, reached: passed }
}
