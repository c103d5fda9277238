//! The second signal: the identity's votes are missing.
//!
//! A standby sees a vote in gossip or in a certificate. Under Alpenglow a small or distant validator is often only in
//! the reward certificate, eight slots later. So the standby measures how late the votes usually show up.

use {
    super::AutoConfig,
    std::{collections::VecDeque, fmt, time::Duration},
    tandem_types::{Slot, Tick},
};

#[derive(Debug)]
pub(super) struct Votes {
    tip: Slot,
    tip_moved_at: Tick,
    newest_vote: Option<Slot>,
    vote_seen_at: Tick,
    /// The blocks after the newest vote, with the time at which each was replayed.
    unvoted: VecDeque<(Slot, Tick)>,
    /// How long the latest blocks waited for a vote to show up.
    delays: VecDeque<Duration>,
    /// The tip at the time of the owner's last write.
    tip_at_write: Slot,
    /// When the first block after that write was replayed.
    block_after_write_at: Option<Tick>,
}

/// The evidence that votes are missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Missing {
    /// The vote for this block is later than the identity's votes usually are.
    Overdue { slot: Slot, waited: Duration, usual: Duration },
    /// Votes show up too late to wait for. But a vote is recorded before it is signed, so none can come for the blocks
    /// that were made after the owner's last write.
    Unrecorded { from: Slot, to: Slot },
    /// Neither a block nor a vote arrives: the owner's leader slots are empty, or the cluster waits for its stake.
    Stalled { tip: Slot, waited: Duration },
}

impl Votes {
    /// Starts with no block and no vote seen.
    pub fn new(now: Tick) -> Self {
        Self {
            tip: 0,
            tip_moved_at: now,
            newest_vote: None,
            vote_seen_at: now,
            unvoted: VecDeque::new(),
            delays: VecDeque::new(),
            tip_at_write: 0,
            block_after_write_at: None,
        }
    }

    /// Notes the tip and the identity's newest vote.
    pub fn note(&mut self, now: Tick, tip: Slot, newest_vote: Option<Slot>) {
        if tip > self.tip {
            (self.tip, self.tip_moved_at) = (tip, now);
            self.block_after_write_at.get_or_insert(now);
            if self.unvoted.len() < BLOCKS_KEPT {
                self.unvoted.push_back((tip, now));
            }
        }
        if newest_vote > self.newest_vote {
            (self.newest_vote, self.vote_seen_at) = (newest_vote, now);
        }
        while let Some(&(_, at)) = self.unvoted.front().filter(|(slot, _)| Some(*slot) <= self.newest_vote) {
            self.unvoted.pop_front();
            if self.delays.len() == BLOCKS_KEPT {
                self.delays.pop_front();
            }
            self.delays.push_back(now.since(at));
        }
    }

    /// Notes a heartbeat or a recorded vote of the owner.
    pub fn owner_wrote(&mut self) {
        (self.tip_at_write, self.block_after_write_at) = (self.tip, None);
    }

    /// Returns how long the tip has not moved.
    pub fn no_block_for(&self, now: Tick) -> Duration {
        now.since(self.tip_moved_at)
    }

    /// Returns the evidence that votes are missing, if there is any. The store held no new write of the owner at
    /// `confirmed_at`, and `silence` is the threshold of the first signal.
    pub fn missing(&self, now: Tick, confirmed_at: Tick, silence: Duration, config: &AutoConfig) -> Option<Missing> {
        let usual = self.delays.iter().max().copied();
        let is_behind = self.tip.saturating_sub(self.newest_vote.unwrap_or(0)) >= config.missed_slots;
        // Certificates come with blocks, so a vote gets no later while the chain stands still.
        let chain_time = now.min(self.tip_moved_at + config.missed_for);
        if let (Some(&(slot, at)), Some(usual)) = (self.unvoted.front(), usual)
            && is_behind
            && chain_time.since(at) >= usual + config.missed_for
        {
            return Some(Missing::Overdue { slot, waited: now.since(at), usual });
        }
        let waited = now.since(self.tip_moved_at);
        if waited >= silence && now.since(self.vote_seen_at) >= silence {
            return Some(Missing::Stalled { tip: self.tip, waited });
        }
        // A vote for a slot well after the owner's last known write shows that this node's view of the store misleads.
        let has_voted_since = self.newest_vote > Some(self.tip_at_write.saturating_add(VOTES_AHEAD_MAX));
        let shows_late = usual.is_none_or(|usual| usual + config.missed_for > silence);
        let is_unrecorded = self.block_after_write_at.is_some_and(|at| confirmed_at.since(at) >= config.missed_for);
        (shows_late && is_behind && is_unrecorded && !has_voted_since)
            .then_some(Missing::Unrecorded { from: self.tip_at_write, to: self.tip })
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Overdue { slot, waited, usual } => write!(
                f,
                "its vote for slot {slot} has not shown up for {} ms, where {} ms at most are usual",
                waited.as_millis(),
                usual.as_millis()
            ),
            Self::Unrecorded { from, to } => {
                write!(f, "it has recorded no vote while the chain went from slot {from} to {to}")
            }
            Self::Stalled { tip, waited } => {
                write!(f, "the chain has stood at slot {tip} for {} ms and no new vote shows up", waited.as_millis())
            }
        }
    }
}

const BLOCKS_KEPT: usize = 64;
/// An owner skips a whole leader window at once, so its votes can be this far ahead of the tip.
const VOTES_AHEAD_MAX: Slot = 4;
