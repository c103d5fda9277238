//! Compares the rewards that the owner misses with those that this machine missed as the owner.
//!
//! Under Alpenglow a leader alone decides whose votes it rewards, so a missed reward can be the leader's fault. A
//! planned handover costs nothing, and serves as the measurement. Every machine replays the same footers, so each one
//! keeps its own score. For an hour, a relieved machine expects to do as badly as it did in the end, and so it does not
//! take the identity back from a successor that has the same trouble.

#[cfg(test)]
mod tests;

use {
    crate::{owner::HOUR, vote_log::LEADERS_MAX},
    std::collections::{BTreeMap, BTreeSet, VecDeque},
    tandem_types::{MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey},
};

/// The rewards of the current term, and this machine's score from its own last term.
#[derive(Debug, Default)]
pub struct RewardComparison {
    /// The current term's latest blocks, oldest first.
    recent: VecDeque<Outcome>,
    term: Tally,
    /// Whether each leader's latest block has rewarded the vote account.
    leaders: BTreeMap<Pubkey, bool>,
    own: Option<OwnScore>,
}

#[derive(Clone, Copy, Debug)]
struct Outcome {
    is_missed: bool,
    /// Whether the reward is missed although that leader's previous block had one. A lossy line causes many lapses,
    /// while a leader that stops hearing the pair causes only one.
    is_lapse: bool,
    /// Whether this leader left out this machine's votes too.
    is_shared: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    blocks: u32,
    missed: u32,
    lapses: u32,
}

#[derive(Debug)]
struct OwnScore {
    ended_at: MonoTime,
    term: Tally,
    /// The term's latest blocks from the first missed reward on, if this machine was relieved.
    end: Tally,
    /// The leaders whose last block in the term had no reward.
    omitting: BTreeSet<Pubkey>,
}

impl RewardComparison {
    /// Notes whether another leader's block has rewarded the owner's vote.
    pub fn note(&mut self, leader: Pubkey, is_rewarded: bool) {
        if self.leaders.len() >= LEADERS_MAX {
            self.leaders.pop_first();
        }
        let is_lapse = self.leaders.insert(leader, is_rewarded) == Some(true) && !is_rewarded;
        let is_shared = self.own.as_ref().is_some_and(|own| own.omitting.contains(&leader));
        let outcome = Outcome { is_missed: !is_rewarded, is_lapse, is_shared };
        self.term = self.term.with(&outcome);
        if self.recent.len() == RECENT_BLOCKS {
            self.recent.pop_front();
        }
        self.recent.push_back(outcome);
    }

    /// Ends the current term, and keeps its score if it `was_own`. `was_relieved` says that it ended for a failure.
    pub fn end_term(&mut self, now: MonoTime, was_own: bool, was_relieved: bool) {
        let (recent, term) = (std::mem::take(&mut self.recent), std::mem::take(&mut self.term));
        if was_own {
            let end = Tally::of(recent.iter().skip_while(|block| !(block.is_missed && was_relieved)));
            let omitting = self.leaders.iter().filter(|(_, is_rewarded)| !**is_rewarded).map(|(leader, _)| *leader);
            self.own = Some(OwnScore { ended_at: now, term, end, omitting: omitting.collect() });
        }
    }

    /// Returns whether the owner misses a twentieth more rewards than this machine would, beyond what chance explains.
    pub fn would_do_better(&self, now: MonoTime) -> bool {
        // One run of misses is a hiccup, or else a loss of votes that `vote_log.rs` finds.
        let mut after_first_run = self.recent.iter().skip_while(|it| !it.is_missed).skip_while(|it| it.is_missed);
        if !after_first_run.any(|block| block.is_missed) {
            return false;
        }
        let fresh = self.own.as_ref().filter(|own| now.since(own.ended_at) < HOUR);
        let owner = Tally::of(self.recent.iter().filter(|block| fresh.is_none() || !block.is_shared));
        // `burst` is the number of events that one random cause brings about.
        let exceeds = |count: fn(Tally) -> u32, burst: f64| {
            let share = |tally: Tally| f64::from(count(tally)) / f64::from(tally.blocks.max(1));
            let usual = self.own.as_ref().map_or(0.0, |own| share(own.term));
            // After an hour, this machine may have been repaired.
            let expected = fresh.map_or(usual.min(MARGIN), |own| usual.max(share(own.end))) * RECENT_BLOCKS as f64;
            f64::from(count(owner)) >= expected + MARGIN * RECENT_BLOCKS as f64 + DEVIATIONS * (burst * expected).sqrt()
        };
        exceeds(|tally| tally.lapses, 1.0) || exceeds(|tally| tally.missed, NUM_CONSECUTIVE_LEADER_SLOTS as f64)
    }

    /// Returns whether the latest blocks lack their rewards, although one of their leaders gave them until then.
    pub(crate) fn has_lapsed(&self) -> bool {
        self.recent.iter().rev().take_while(|block| block.is_missed).any(|block| block.is_lapse)
    }

    /// Returns when this machine was relieved for a lossy line, if the current owner proves that it was its own fault.
    pub fn blamed_since(&self) -> Option<MonoTime> {
        let own = self.own.as_ref().filter(|own| own.end.lapses >= 4 && own.end.lapses * 10 >= own.end.blocks)?;
        (self.recent.len() == RECENT_BLOCKS && Tally::of(self.recent.iter()).lapses <= 1).then_some(own.ended_at)
    }

    /// Returns whether the current owner also misses a twentieth of its rewards, which clears the one before it.
    pub fn owner_misses_rewards(&self) -> bool {
        f64::from(Tally::of(self.recent.iter()).missed) >= MARGIN * RECENT_BLOCKS as f64
    }

    /// Describes the owner's losses, as the end of a sentence about it.
    pub fn describe(&self) -> String {
        let Tally { blocks, missed, .. } = Tally::of(self.recent.iter());
        format!("has missed {missed} of its last {blocks} rewards, and this machine may do better")
    }
}

impl Tally {
    fn of<'a>(blocks: impl Iterator<Item = &'a Outcome>) -> Self {
        blocks.fold(Self::default(), Self::with)
    }

    fn with(self, block: &Outcome) -> Self {
        let (missed, lapses) = (self.missed + u32::from(block.is_missed), self.lapses + u32::from(block.is_lapse));
        Self { blocks: self.blocks + 1, missed, lapses }
    }
}

/// The blocks by which an owner is judged. With 200 ms slots they take a little under 20 s.
const RECENT_BLOCKS: usize = 96;
/// The share of its rewards that an owner may miss beyond this machine's.
const MARGIN: f64 = 0.05;
/// The standard deviations that count as chance. The test is repeated with every block, so it needs many.
const DEVIATIONS: f64 = 3.0;
