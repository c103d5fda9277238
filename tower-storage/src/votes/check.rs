//! May this vote be cast after everything that was said before? Written without a look at `tandem_votor`, from the rules alone (Alpenglow white
//! paper, section 2; agave-bls-sigverify 4.4.0 vote_pool.rs has the table by which peers judge), so that one mistake does not pass both.
//!
//! What is safe is a property of a set, without order: no two votes of a slot contradict each other. On top come the conditions that can be seen
//! without certificates. Those that need certificates (is the parent ready, is a fallback safe) are the voter's alone.

use {
    super::{Book, Cast},
    tandem_bls::Vote::{self, Finalize, Notarize, NotarizeFallback, Skip, SkipFallback},
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
    thiserror::Error,
};

/// Why a vote is not recorded. Any of these is a bug, here or in the voter: nothing is signed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum Contradicts {
    #[error("slot {slot} is closed: no vote is cast up to slot {closed}")]
    Closed { slot: Slot, closed: Slot },
    #[error("{new:?} contradicts {before:?}")]
    Said { before: Vote, new: Vote },
    #[error("{0:?} needs another vote of that slot first")]
    First(Vote),
    #[error("a fourth block of slot {0} for which this account would fall back")]
    Fallbacks(Slot),
    #[error(
        "the block of slot {0} is inside its leader's window, and this account has not notarized the block before it"
    )]
    Parent(Slot),
}

/// `false`: it was cast before.
pub(super) fn admissible(book: &Book, cast: &Cast) -> Result<bool, Contradicts> {
    let (new, slot) = (cast.vote, cast.vote.slot());
    let said = book.said(slot);
    // A cluster that stands still in a slot that a person has closed may be waiting for what we have said there.
    if slot <= book.closed && !said.contains(&new) {
        return Err(Contradicts::Closed { slot, closed: book.closed });
    }
    if !stands_with(said, new)? {
        return Ok(false);
    }
    let notarized = said.iter().any(|vote| matches!(vote, Notarize { .. }));
    let skipped = said.contains(&Skip { slot });
    match new {
        Skip { .. } => Ok(true),
        Finalize { .. } | SkipFallback { .. } if notarized => Ok(true),
        Finalize { .. } | SkipFallback { .. } => Err(Contradicts::First(new)),
        NotarizeFallback { .. } if !notarized && !skipped => Err(Contradicts::First(new)),
        NotarizeFallback { .. } => {
            let fallbacks = said.iter().filter(|vote| matches!(vote, NotarizeFallback { .. })).count();
            if fallbacks < FALLBACKS_MAX { Ok(true) } else { Err(Contradicts::Fallbacks(slot)) }
        }
        // The first block of a window is built on one that certificates name; slot 1 has nothing but the genesis below it.
        Notarize { .. } if slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) || slot == 1 => Ok(true),
        Notarize { .. } => {
            let parent = cast.parent.map(|(slot, block)| (slot, Notarize { slot, block }));
            let is_own = parent.is_some_and(|(parent, vote)| parent + 1 == slot && book.said(parent).contains(&vote));
            if is_own { Ok(true) } else { Err(Contradicts::Parent(slot)) }
        }
    }
}

/// Whether it is new to what was said of its slot. Refused, if it contradicts that.
pub(super) fn stands_with(said: &[Vote], new: Vote) -> Result<bool, Contradicts> {
    if said.contains(&new) {
        return Ok(false);
    }
    let before = said.iter().find(|before| contradict(**before, new));
    before.map_or(Ok(true), |before| Err(Contradicts::Said { before: *before, new }))
}

/// Of the same slot, and not equal. What breaks otherwise, by pair: docs/failover.md, section 1.
fn contradict(one: Vote, other: Vote) -> bool {
    let either_way = |one, other| match (one, other) {
        (Notarize { .. }, Notarize { .. } | Skip { .. }) => true,
        (Finalize { .. }, Skip { .. } | SkipFallback { .. } | NotarizeFallback { .. }) => true,
        (Notarize { block, .. }, NotarizeFallback { block: other, .. }) => block == other,
        (Skip { .. }, SkipFallback { .. }) => true,
        _ => false,
    };
    either_way(one, other) || either_way(other, one)
}

/// The proof of safety counts on it (SIMD-0326); a fifth certified block of a slot ends an agave node.
const FALLBACKS_MAX: usize = 3;
