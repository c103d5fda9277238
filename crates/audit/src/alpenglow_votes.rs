//! Finds conflicting Alpenglow votes. There are no lockouts, so only votes for one slot conflict, in either order. The
//! conflicts are those that other validators check (agave-bls-sigverify-4.4.0 vote_pool.rs).

use {
    crate::{
        bytes::Reader,
        verdict::{Finding, FindingKind, InputNames, Item, Location},
        voters::{KeyEvidence, Voter},
    },
    std::collections::{BTreeMap, HashSet},
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    Notarize([u8; 32]),
    Finalize,
    Skip,
    NotarizeFallback([u8; 32]),
    SkipFallback,
}

/// Returns the slot of an Alpenglow vote message, or `None` if it cannot be parsed.
pub fn slot_of_vote(message: &[u8]) -> Option<u64> {
    read(message).map(|(slot, ..)| slot)
}

/// Returns the slot of a Notarize vote, or `None` for any other message.
pub fn notarized_slot(message: &[u8]) -> Option<u64> {
    match read(message)? {
        (slot, Kind::Notarize(_), _) => Some(slot),
        (_, Kind::Finalize | Kind::Skip | Kind::NotarizeFallback(_) | Kind::SkipFallback, _) => None,
    }
}

/// Returns the slot of a Skip vote, or `None` for any other message.
pub fn skipped_slot(message: &[u8]) -> Option<u64> {
    read(message).filter(|(_, kind, _)| *kind == Kind::Skip).map(|(slot, ..)| slot)
}

/// The audited Alpenglow votes by slot, without repeats from the same voter.
#[derive(Default)]
pub struct AlpenglowVotes(BTreeMap<u64, Vec<SeenVote>>);

struct SeenVote {
    kind: Kind,
    /// The shred version, or `None` for a vote from a vote history. Votes for different versions do not conflict.
    version: Option<u16>,
    voter: Voter,
    /// The last bytes of the vote's BLS signature, which are enough to tell two signatures apart.
    signature: [u8; 16],
    place: Location,
}

impl AlpenglowVotes {
    /// Adds an Alpenglow vote in its wire format to the audit. Returns false if it cannot be parsed.
    pub fn add(&mut self, message: &[u8], voter: Voter, place: Location) -> bool {
        let Some((slot, kind, version)) = read(message) else { return false };
        // The message ends with the signature and two bytes of shred version.
        let signature = message[..message.len() - 2].last_chunk().copied().unwrap_or_default();
        self.insert(slot, SeenVote { kind, version: Some(version), voter, signature, place });
        true
    }

    /// Adds a vote from agave's vote history file. That has no shred version, so it can conflict under any version.
    pub fn add_from_history(&mut self, slot: u64, kind: Kind, voter: Voter, place: Location) {
        self.insert(slot, SeenVote { kind, version: None, voter, signature: Default::default(), place });
    }

    fn insert(&mut self, slot: u64, new: SeenVote) {
        let cast = self.0.entry(slot).or_default();
        if !cast.iter().any(|known| (known.vote(), known.voter) == (new.vote(), new.voter)) {
            cast.push(new);
        }
    }

    /// Returns a Notarize vote of this slot and shred version that names another block than `id`.
    pub fn notarization_of_other_block(
        &self,
        (slot, version): (u64, u16),
        id: [u8; 32],
        places: &InputNames,
    ) -> Option<Item> {
        let is_other = |cast: &&SeenVote| matches!(cast.kind, Kind::Notarize(block) if block != id);
        let cast = self.0.get(&slot)?.iter().filter(|cast| cast.version == Some(version)).find(is_other)?;
        Some(Item { what: format!("{} for slot {slot}", name(cast.kind)), seen: places.name(cast.place) })
    }

    /// Returns a finding for each pair of conflicting votes, unless they are known to come from different validators.
    pub fn findings(&self, places: &InputNames) -> Vec<Finding> {
        let mut keys = KeyEvidence::default();
        for (_, one, other) in self.pairs().filter(|(_, one, other)| one.vote() == other.vote()) {
            keys.add(one.voter, other.voter, one.signature == other.signature);
        }
        let mut reported = HashSet::new();
        self.pairs()
            .filter(|(_, one, other)| one.version.zip(other.version).is_none_or(|(one, other)| one == other))
            .filter(|(_, one, other)| contradict(one.kind, other.kind) && !keys.are_different(one.voter, other.voter))
            .filter(|(slot, one, other)| {
                reported.insert((*slot, one.vote().min(other.vote()), one.vote().max(other.vote())))
            })
            .map(|pair| finding(pair, places))
            .collect()
    }

    fn pairs(&self) -> impl Iterator<Item = (u64, &SeenVote, &SeenVote)> {
        self.0.iter().flat_map(|(slot, cast)| {
            let later = |number: usize| cast[number + 1..].iter();
            cast.iter().enumerate().flat_map(move |(number, one)| later(number).map(move |other| (*slot, one, other)))
        })
    }
}

impl SeenVote {
    fn vote(&self) -> (Kind, Option<u16>) {
        (self.kind, self.version)
    }
}

fn finding((slot, one, other): (u64, &SeenVote, &SeenVote), places: &InputNames) -> Finding {
    let item =
        |cast: &SeenVote| Item { what: format!("{} for slot {slot}", name(cast.kind)), seen: places.name(cast.place) };
    Finding {
        kind: FindingKind::ConflictingVotes,
        account: String::new(),
        slot,
        reason: format!("slot {slot}: {} and {} contradict each other", name(one.kind), name(other.kind)),
        items: vec![item(one), item(other)],
    }
}

fn name(kind: Kind) -> String {
    match kind {
        Kind::Notarize(block) => format!("Notarize {}", bs58::encode(block).into_string()),
        Kind::Finalize => "Finalize".into(),
        Kind::Skip => "Skip".into(),
        Kind::NotarizeFallback(block) => format!("NotarizeFallback {}", bs58::encode(block).into_string()),
        Kind::SkipFallback => "SkipFallback".into(),
    }
}

/// Parses an Alpenglow vote: u8 version 1 | u8 kind | u64 slot | block id, if any | signature | u16 shred version.
fn read(message: &[u8]) -> Option<(u64, Kind, u16)> {
    let mut reader = Reader(message);
    let (1, (slot, kind)) = (reader.u8()?, read_vote(&mut reader)?) else { return None };
    reader.take(192)?;
    let version = reader.u16()?;
    reader.0.is_empty().then_some((slot, kind, version))
}

/// Reads a vote's kind, slot and block id, which messages and vote history files encode alike.
pub fn read_vote(reader: &mut Reader<'_>) -> Option<(u64, Kind)> {
    let (kind, slot) = (reader.u8()?, reader.u64()?);
    let kind = match kind {
        1 => Kind::Notarize(reader.array()?),
        2 => Kind::Finalize,
        3 => Kind::Skip,
        4 => Kind::NotarizeFallback(reader.array()?),
        5 => Kind::SkipFallback,
        _ => return None,
    };
    Some((slot, kind))
}

fn contradict(one: Kind, other: Kind) -> bool {
    use Kind::{Finalize, Notarize, NotarizeFallback, Skip, SkipFallback};
    let in_order = |one, other| match (one, other) {
        (Notarize(block), Notarize(other)) => block != other,
        (Notarize(block), NotarizeFallback(other)) => block == other,
        (Skip, Notarize(_) | Finalize | SkipFallback) => true,
        (Finalize, SkipFallback | NotarizeFallback(_)) => true,
        _ => false,
    };
    in_order(one, other) || in_order(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: u8, slot: u64, block: Option<u8>) -> Vec<u8> {
        let mut bytes = vec![1, kind];
        bytes.extend(slot.to_le_bytes());
        bytes.extend(block.iter().flat_map(|byte| [*byte; 32]));
        bytes.extend([0; 194]);
        bytes
    }

    fn reasons(messages: &[Vec<u8>]) -> Vec<String> {
        let mut places = InputNames::default();
        let source = places.add("log", "record");
        let mut alpenglow_votes = AlpenglowVotes::default();
        for (number, message) in (1..).zip(messages) {
            assert!(alpenglow_votes.add(message, Voter::Any, Location { source, number }));
        }
        alpenglow_votes.findings(&places).into_iter().map(|finding| finding.reason).collect()
    }

    #[test]
    fn what_contradicts_itself_is_found_in_any_order() {
        let (notarize, finalize, skip) = (message(1, 5, Some(7)), message(2, 5, None), message(3, 5, None));
        let (fallback, skip_fallback) = (message(4, 5, Some(8)), message(5, 5, None));
        assert!(reasons(&[notarize.clone(), notarize.clone(), finalize.clone(), message(3, 6, None)]).is_empty());
        assert!(reasons(&[notarize.clone(), fallback.clone(), skip_fallback.clone()]).is_empty());
        assert!(reasons(&[skip.clone(), fallback.clone()]).is_empty());
        for pair in [
            [&notarize, &skip],
            [&notarize, &message(1, 5, Some(8))],
            [&notarize, &message(4, 5, Some(7))],
            [&finalize, &skip],
            [&finalize, &fallback],
            [&finalize, &skip_fallback],
            [&skip, &skip_fallback],
        ] {
            let [one, other] = pair.map(Clone::clone);
            assert_eq!(reasons(&[one.clone(), other.clone()]).len(), 1, "{pair:?}");
            assert_eq!(reasons(&[other, one]).len(), 1, "{pair:?}");
        }
        let forked = [&skip[..skip.len() - 2], &[9, 0]].concat();
        assert!(reasons(&[notarize, forked]).is_empty(), "the cluster was restarted between them");
        let mut torn = AlpenglowVotes::default();
        assert!(
            !torn.add(&skip[..50], Voter::Any, Location { source: 0, number: 1 })
                && !torn.add(&message(6, 5, Some(1)), Voter::Any, Location { source: 0, number: 1 })
        );
    }
}
