//! One validator's votes in one slot, and which of them conflict. Alpenglow has no lockouts: a vote binds the validator
//! forever, but only in its own slot.
//!
//! | conflicting votes | danger |
//! |---|---|
//! | Notarize for two blocks | Both could be finalized. |
//! | Notarize and Skip | A block could be both finalized and skipped. |
//! | Finalize and Skip, SkipFallback or NotarizeFallback | Finalize asserts that the voter supports no alternative. |
//! | Notarize and NotarizeFallback for one block; Skip and SkipFallback | A certificate would count the stake twice. |
//! | four NotarizeFallback | A slot could have more valid parents than the protocol's proof allows. |

use {tandem_bls::Vote, tandem_types::BlockId};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SlotVotes {
    pub notarize: Option<BlockId>,
    pub skip: bool,
    pub notarize_fallback: Vec<BlockId>,
    pub skip_fallback: bool,
    pub finalize: bool,
}

/// The reason why a vote is not counted: it is a repeat, or it conflicts with an earlier vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    Known,
    Contradiction,
}

impl SlotVotes {
    /// Checks that a vote is new and conflicts with none of the others, whatever their order of arrival.
    pub fn admits(&self, vote: Vote) -> Result<(), Refusal> {
        if self.has(vote) {
            return Err(Refusal::Known);
        }
        if self.contradicts(vote) { Err(Refusal::Contradiction) } else { Ok(()) }
    }

    /// Adds a vote, unless it is a repeat or conflicts with an earlier one.
    pub fn add(&mut self, vote: Vote) -> Result<(), Refusal> {
        self.admits(vote)?;
        match vote {
            Vote::Notarize { block, .. } => self.notarize = Some(block),
            Vote::Skip { .. } => self.skip = true,
            Vote::NotarizeFallback { block, .. } => self.notarize_fallback.push(block),
            Vote::SkipFallback { .. } => self.skip_fallback = true,
            Vote::Finalize { .. } => self.finalize = true,
        }
        Ok(())
    }

    /// Returns whether the validator has cast its first vote in the slot, which is Notarize or Skip.
    pub fn has_voted(&self) -> bool {
        self.notarize.is_some() || self.skip
    }

    /// Returns whether the validator has cast a Skip or fallback vote, which forbids Finalize.
    pub fn has_skip_or_fallback(&self) -> bool {
        self.skip || self.skip_fallback || !self.notarize_fallback.is_empty()
    }

    fn has(&self, vote: Vote) -> bool {
        match vote {
            Vote::Notarize { block, .. } => self.notarize == Some(block),
            Vote::Skip { .. } => self.skip,
            Vote::NotarizeFallback { block, .. } => self.notarize_fallback.contains(&block),
            Vote::SkipFallback { .. } => self.skip_fallback,
            Vote::Finalize { .. } => self.finalize,
        }
    }

    fn contradicts(&self, vote: Vote) -> bool {
        match vote {
            Vote::Notarize { block, .. } => {
                self.notarize.is_some() || self.skip || self.notarize_fallback.contains(&block)
            }
            Vote::Skip { .. } => self.notarize.is_some() || self.skip_fallback || self.finalize,
            Vote::NotarizeFallback { block, .. } => {
                self.finalize || self.notarize == Some(block) || self.notarize_fallback.len() == FALLBACKS_MAX
            }
            Vote::SkipFallback { .. } => self.skip || self.finalize,
            Vote::Finalize { .. } => self.has_skip_or_fallback(),
        }
    }
}

/// The most NotarizeFallback votes of one validator in one slot (agave-bls-sigverify 4.4.0 vote_pool.rs).
pub(crate) const FALLBACKS_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use {super::*, tandem_types::Hash};

    const SLOT: u64 = 4;

    fn notarize(id: u8) -> Vote {
        Vote::Notarize { slot: SLOT, block: BlockId(Hash::new_from_array([id; 32])) }
    }

    fn fallback(id: u8) -> Vote {
        Vote::NotarizeFallback { slot: SLOT, block: BlockId(Hash::new_from_array([id; 32])) }
    }

    #[test]
    fn what_may_stand_together_is_a_matter_of_pairs_and_not_of_order() {
        let (skip, skip_fallback) = (Vote::Skip { slot: SLOT }, Vote::SkipFallback { slot: SLOT });
        let finalize = Vote::Finalize { slot: SLOT };
        let all = [notarize(1), notarize(2), skip, fallback(1), fallback(2), skip_fallback, finalize];
        let never = [
            (notarize(1), notarize(2)),
            (notarize(1), skip),
            (notarize(2), skip),
            (skip, finalize),
            (skip_fallback, finalize),
            (fallback(1), finalize),
            (fallback(2), finalize),
            (notarize(1), fallback(1)),
            (notarize(2), fallback(2)),
            (skip, skip_fallback),
        ];
        for one in all {
            for other in all {
                let mut cast = SlotVotes::default();
                assert_eq!(cast.add(one), Ok(()));
                let expected = if one == other {
                    Err(Refusal::Known)
                } else if never.contains(&(one, other)) || never.contains(&(other, one)) {
                    Err(Refusal::Contradiction)
                } else {
                    Ok(())
                };
                assert_eq!(cast.add(other), expected, "{one:?}, then {other:?}");
            }
        }
    }

    #[test]
    fn a_fourth_fallback_is_one_too_many() {
        let mut cast = SlotVotes::default();
        assert_eq!([1, 2, 3].map(|id| cast.add(fallback(id))), [Ok(()); 3]);
        assert_eq!(cast.add(fallback(4)), Err(Refusal::Contradiction));
        assert_eq!(cast.add(fallback(3)), Err(Refusal::Known));
    }
}
