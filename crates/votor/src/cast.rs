//! What one voter has said of one slot, and what it can never say beside it. There are no lockouts: a vote binds its voter in its slot, for ever,
//! and in no other.
//!
//! | together | what breaks |
//! |---|---|
//! | Notarize of two blocks | both could be final |
//! | Notarize and Skip | a block could be final and gone around |
//! | Finalize and Skip, SkipFallback or NotarizeFallback | "never anything but this block", and then something else |
//! | Notarize and NotarizeFallback of one block; Skip and SkipFallback | the stake would count twice in one certificate |
//! | four NotarizeFallback | more blocks of a slot could be built upon than the proof of the protocol allows |

use {tandem_bls::Vote, tandem_types::BlockId};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Cast {
    pub notarize: Option<BlockId>,
    pub skip: bool,
    pub notarize_fallback: Vec<BlockId>,
    pub skip_fallback: bool,
    pub finalize: bool,
}

/// Why a vote is not taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    Known,
    Contradiction,
}

impl Cast {
    /// Whether a vote of this slot is new, and may stand beside the others. The order in which they come does not matter.
    pub fn admits(&self, vote: Vote) -> Result<(), Refusal> {
        if self.has(vote) {
            return Err(Refusal::Known);
        }
        if self.contradicts(vote) { Err(Refusal::Contradiction) } else { Ok(()) }
    }

    /// Takes one that it admits.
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

    /// Whether the voter has taken a side. Whatever else it says comes after that.
    pub fn has_voted(&self) -> bool {
        self.notarize.is_some() || self.skip
    }

    /// Whether it has helped anything but the block that it notarized. Then it may not call that block final.
    pub fn has_helped_others(&self) -> bool {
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
            Vote::Finalize { .. } => self.has_helped_others(),
        }
    }
}

/// Of one voter in one slot (agave-bls-sigverify 4.4.0 vote_pool.rs).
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
                let mut cast = Cast::default();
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
        let mut cast = Cast::default();
        assert_eq!([1, 2, 3].map(|id| cast.add(fallback(id))), [Ok(()); 3]);
        assert_eq!(cast.add(fallback(4)), Err(Refusal::Contradiction));
        assert_eq!(cast.add(fallback(3)), Err(Refusal::Known));
    }
}
