//! What a vote account has said under Alpenglow, as it lies in the store: for each slot a set of votes, in words that an operator can read.
//!
//! There are no lockouts any more: a promise is a fact about one slot. So the record is no stack that each vote rewrites, but a key for each
//! leader window, and a head that every write changes, which is what is compared.

use {
    crate::records::{BadRecord, Nonce, Record},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
    tandem_bls::Vote,
    tandem_types::{BlockId, NUM_CONSECUTIVE_LEADER_SLOTS, Slot, Term},
};

/// Changed by each write of votes, and compared by the next one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryHead {
    /// [`VOTES_SHAPE`]. What a later software writes may bind us in ways that we cannot know.
    pub shape: u32,
    pub term: Term,
    /// See [`crate::records::OwnerRecord::nonce`].
    pub nonce: Nonce,
    /// No vote is cast any more for slots up to this one: they are rooted, or nobody knows what was said there. A window without a key is
    /// closed below, and empty above.
    pub closed: Slot,
    /// The highest slot that was ever voted in. Where a person has begun the record: the last in which a lost owner may have made a block.
    pub newest: Option<Slot>,
}

pub const VOTES_SHAPE: u32 = 1;

impl Record for HistoryHead {
    const KIND: &'static str = "ballots";

    fn decode(bytes: &[u8]) -> Result<Self, BadRecord> {
        let bad = |reason| BadRecord { kind: Self::KIND, reason };
        let head: Self = serde_json::from_slice(bytes).map_err(|error| bad(error.to_string()))?;
        match head.shape {
            VOTES_SHAPE => Ok(head),
            other => Err(bad(format!(
                "it has shape {other}, this software knows {VOTES_SHAPE}: a newer version has voted, install that one here too"
            ))),
        }
    }
}

/// The votes of the slots of one leader window, in the order in which they were cast.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(into = "Words", try_from = "Words")]
pub struct WindowVotes(pub BTreeMap<Slot, Vec<Vote>>);

type Words = BTreeMap<Slot, Vec<String>>;

impl Record for WindowVotes {
    const KIND: &'static str = "window of ballots";
}

/// Windows are counted from slot 0.
pub fn window_of(slot: Slot) -> u64 {
    slot / NUM_CONSECUTIVE_LEADER_SLOTS
}

impl From<WindowVotes> for Words {
    fn from(window: WindowVotes) -> Self {
        window.0.into_iter().map(|(slot, votes)| (slot, votes.into_iter().map(said).collect())).collect()
    }
}

impl TryFrom<Words> for WindowVotes {
    type Error = String;

    fn try_from(words: Words) -> Result<Self, Self::Error> {
        let slots = words.into_iter().map(|(slot, words)| {
            let votes: Result<Vec<Vote>, String> = words.iter().map(|word| heard(slot, word)).collect();
            Ok::<_, String>((slot, votes?))
        });
        slots.collect::<Result<_, _>>().map(Self)
    }
}

fn said(vote: Vote) -> String {
    match vote {
        Vote::Notarize { block, .. } => format!("notarize {block}"),
        Vote::NotarizeFallback { block, .. } => format!("notarize-fallback {block}"),
        Vote::Finalize { .. } => "finalize".into(),
        Vote::Skip { .. } => "skip".into(),
        Vote::SkipFallback { .. } => "skip-fallback".into(),
    }
}

fn heard(slot: Slot, word: &str) -> Result<Vote, String> {
    let block = |id: &str| id.parse().map(BlockId).map_err(|_| format!("`{id}` is not the id of a block in base58"));
    match word.split_once(' ') {
        Some(("notarize", id)) => Ok(Vote::Notarize { slot, block: block(id)? }),
        Some(("notarize-fallback", id)) => Ok(Vote::NotarizeFallback { slot, block: block(id)? }),
        None if word == "finalize" => Ok(Vote::Finalize { slot }),
        None if word == "skip" => Ok(Vote::Skip { slot }),
        None if word == "skip-fallback" => Ok(Vote::SkipFallback { slot }),
        Some(_) | None => Err(format!("`{word}` is not a ballot")),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*, tandem_types::Hash};

    #[test]
    fn votes_are_readable() {
        let block = BlockId(Hash::new_from_array([1; 32]));
        let window = WindowVotes(BTreeMap::from([
            (8, vec![Vote::Notarize { slot: 8, block }, Vote::Finalize { slot: 8 }]),
            (9, vec![Vote::Skip { slot: 9 }, Vote::NotarizeFallback { slot: 9, block }]),
            (10, vec![Vote::Notarize { slot: 10, block }, Vote::SkipFallback { slot: 10 }]),
        ]));
        let text = String::from_utf8(window.encode()).unwrap();
        let expected = format!(
            r#"{{"8":["notarize {block}","finalize"],"9":["skip","notarize-fallback {block}"],"10":["notarize {block}","skip-fallback"]}}"#
        );
        assert_eq!(text, expected);
        assert_eq!(WindowVotes::decode(text.as_bytes()), Ok(window));
        for bad in [r#"{"8":["abstain"]}"#, r#"{"8":["notarize"]}"#, r#"{"8":["notarize 0"]}"#, r#"{"x":[]}"#] {
            assert!(WindowVotes::decode(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_head_of_a_later_version_is_left_alone() {
        let head = HistoryHead { shape: VOTES_SHAPE, term: Term(3), nonce: Nonce(7), closed: 40, newest: Some(42) };
        assert_eq!(HistoryHead::decode(&head.encode()), Ok(head));
        let later = HistoryHead { shape: VOTES_SHAPE + 1, ..head }.encode();
        assert!(HistoryHead::decode(&later).expect_err("unknown").to_string().contains("newer version"));
    }

    proptest! {
        #[test]
        fn garbage_is_an_error_never_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(HistoryHead::decode(&bytes).is_err());
            prop_assert!(WindowVotes::decode(&bytes).is_err());
        }
    }
}
