//! Checks an Alpenglow vote against the vote history, independently of `tandem_votor` so that one mistake cannot pass
//! both. The rules are in the Alpenglow white paper, section 2, and agave-bls-sigverify 4.4.0 vote_pool.rs.
//!
//! Safety means that no two votes of a slot contradict each other, in any order. Preconditions are checked too, except
//! those that need certificates: only the voter knows whether a parent is ready or a fallback is safe.

use {
    super::{HistoryWindows, ProposedVote},
    tandem_bls::Vote::{self, Finalize, Notarize, NotarizeFallback, Skip, SkipFallback},
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
    thiserror::Error,
};

/// The rule that an Alpenglow vote breaks, so that it is not signed. It means a bug in the voter or in the check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum VoteViolation {
    #[error("slot {slot} is closed: no vote is cast up to slot {closed}")]
    Closed { slot: Slot, closed: Slot },
    #[error("{new:?} contradicts {before:?}")]
    Conflict { before: Vote, new: Vote },
    #[error("{0:?} needs another vote of that slot first")]
    First(Vote),
    #[error("a fourth block of slot {0} for which this account would fall back")]
    Fallbacks(Slot),
    #[error(
        "the block of slot {0} is inside its leader's window, and this account has not notarized the block before it"
    )]
    Parent(Slot),
}

/// Checks that a vote is legal. Returns false if it is already recorded.
pub(super) fn admissible(history: &HistoryWindows, cast: &ProposedVote) -> Result<bool, VoteViolation> {
    let (new, slot) = (cast.vote, cast.vote.slot());
    let votes_in = history.votes_in(slot);
    // A recorded vote may be repeated, because the cluster may be stalled in a slot that an operator has closed.
    if slot <= history.closed && !votes_in.contains(&new) {
        return Err(VoteViolation::Closed { slot, closed: history.closed });
    }
    if !check_safety(votes_in, new)? {
        return Ok(false);
    }
    let notarized = votes_in.iter().any(|vote| matches!(vote, Notarize { .. }));
    let skipped = votes_in.contains(&Skip { slot });
    match new {
        Skip { .. } => Ok(true),
        Finalize { .. } | SkipFallback { .. } if notarized => Ok(true),
        Finalize { .. } | SkipFallback { .. } => Err(VoteViolation::First(new)),
        NotarizeFallback { .. } if !notarized && !skipped => Err(VoteViolation::First(new)),
        NotarizeFallback { .. } => Ok(true),
        // Certificates determine the parent of a window's first block, and slot 1 builds on the genesis.
        Notarize { .. } if slot.is_multiple_of(NUM_CONSECUTIVE_LEADER_SLOTS) || slot == 1 => Ok(true),
        Notarize { .. } => {
            let parent = cast.parent.map(|(slot, block)| (slot, Notarize { slot, block }));
            let is_own =
                parent.is_some_and(|(parent, vote)| parent + 1 == slot && history.votes_in(parent).contains(&vote));
            if is_own { Ok(true) } else { Err(VoteViolation::Parent(slot)) }
        }
    }
}

/// Checks the rules that hold for any subset of a slot's votes, in any order. Returns false if `new` is among them.
pub fn check_safety(votes_in: &[Vote], new: Vote) -> Result<bool, VoteViolation> {
    let is_new = check_conflicts(votes_in, new)?;
    let fallbacks = votes_in.iter().filter(|vote| matches!(vote, NotarizeFallback { .. })).count();
    let fits = fallbacks < FALLBACKS_MAX || !is_new || !matches!(new, NotarizeFallback { .. });
    if fits { Ok(is_new) } else { Err(VoteViolation::Fallbacks(new.slot())) }
}

/// Returns whether `new` is not yet among its slot's votes. Fails if it contradicts one of them.
pub(super) fn check_conflicts(votes_in: &[Vote], new: Vote) -> Result<bool, VoteViolation> {
    if votes_in.contains(&new) {
        return Ok(false);
    }
    let before = votes_in.iter().find(|before| contradict(**before, new));
    before.map_or(Ok(true), |before| Err(VoteViolation::Conflict { before: *before, new }))
}

/// Returns whether two different votes of one slot conflict. docs/failover.md gives the reason for each pair.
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

/// The most NotarizeFallback votes that a validator may cast in one slot. Alpenglow's safety proof needs this limit
/// (SIMD-0326), and an agave node exits if five blocks of one slot get certificates.
const FALLBACKS_MAX: usize = 3;
