//! Records which of the latest confirmed blocks contain a vote of the vote account. The health verdict, `/health`, the
//! metrics and automatic failover all judge votes by this record.

use {
    std::{
        cmp::Reverse,
        collections::{BTreeMap, BTreeSet, VecDeque},
    },
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Slot},
};

/// Describes the vote account's state in one confirmed block.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockSample {
    pub slot: Slot,
    pub leader: Pubkey,
    /// Is true if the identity itself made the block.
    pub is_own: bool,
    /// Is true if the block has a vote of the account: in its footer under Alpenglow, or as a transaction.
    pub has_vote: bool,
    /// Whether the footer rewards a vote of the account, or `None` if it rewards nobody, as under Tower BFT.
    pub is_rewarded: Option<bool>,
    /// The last slot that the account has voted for, as of this block.
    pub last_vote: Option<Slot>,
    pub is_alpenglow: bool,
    /// Is false if the account has no stake in this epoch, or was not admitted to it.
    pub can_count: bool,
}

/// Summarizes whether the vote account's votes have landed in the latest confirmed blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Votes {
    /// The last slot that the vote account has voted for, if that vote is recent.
    pub recent: Option<Slot>,
    /// Counts the blocks that could contain a vote of the current owner, and those of them that contain none.
    pub judged: usize,
    pub missing: usize,
    /// Is true if so many blocks lack a vote that the owner is not voting in effect. A standby should then take over.
    pub are_lost: bool,
}

impl Votes {
    /// Returns true if enough votes are missing for a warning.
    pub fn needs_warning(self) -> bool {
        self.missing >= MISSING_FOR_WARNING
    }

    /// Returns true if the blocks prove that most of the owner's votes count.
    pub fn mostly_counted(self) -> bool {
        !self.are_lost && self.judged >= BLOCKS_KEPT / 2 && self.missing * 2 < self.judged
    }
}

/// Holds the outcomes of the latest blocks.
#[derive(Debug, Default)]
pub struct VoteLog {
    /// Oldest first.
    blocks: VecDeque<BlockSample>,
    newest: Option<BlockSample>,
    /// The slot of the newest block of another leader.
    other_leader_slot: Option<Slot>,
    /// The slot of the newest block in which no vote of the account could count.
    uncounted_slot: Slot,
    /// The number of latest blocks in a row without a vote, or at least `OUTAGE_BLOCKS` in a known outage.
    gap: usize,
    /// The blocks of about the last ten minutes, and those of them from which a single leader left the vote out.
    usual: (usize, usize),
    /// The leaders whose latest blocks reward no vote of ours, each with the count and the last slot of those blocks.
    omissions: BTreeMap<Pubkey, (usize, Slot)>,
}

impl VoteLog {
    /// Notes a confirmed block. Blocks must come in ascending order.
    pub fn note(&mut self, block: BlockSample) {
        self.newest = Some(block);
        if !block.can_count {
            self.uncounted_slot = block.slot;
        }
        if !block.is_own {
            self.other_leader_slot = Some(block.slot);
        }
        // A leader has its own votes even if they reach nobody else. Its blocks count only where nobody else leads.
        let others_lead =
            self.other_leader_slot.is_some_and(|slot| block.slot.saturating_sub(slot) <= SOLE_LEADER_SLOTS);
        if block.is_own && others_lead {
            return;
        }
        if self.blocks.len() == BLOCKS_KEPT {
            self.blocks.pop_front();
        }
        self.blocks.push_back(block);
        self.note_omission(&block);
        if !block.has_vote {
            self.gap += 1;
            return;
        }
        let gap = std::mem::take(&mut self.gap);
        let leaders: BTreeSet<_> = self.blocks.iter().rev().skip(1).take(gap).map(|block| block.leader).collect();
        let gap = if gap < OUTAGE_BLOCKS && leaders.len() == 1 && self.usual.0 > 0 { gap } else { 0 };
        let (blocks, missing) = (self.usual.0 + gap + 1, self.usual.1 + gap);
        self.usual = if blocks < USUAL_BLOCKS_MAX { (blocks, missing) } else { (blocks / 2, missing / 2) };
    }

    /// Notes that the votes that are missing now were never cast, so they say nothing about the leaders.
    pub fn note_outage(&mut self) {
        self.gap = OUTAGE_BLOCKS;
    }

    fn note_omission(&mut self, block: &BlockSample) {
        if self.gap >= OUTAGE_BLOCKS || self.omissions.len() >= LEADERS_MAX {
            self.omissions.clear();
        }
        let before = block.is_rewarded.and_then(|_| self.omissions.remove(&block.leader));
        if block.is_rewarded == Some(false) && !block.is_own {
            self.omissions.insert(block.leader, (before.map_or(1, |(count, _)| count + 1), block.slot));
        }
    }

    /// Returns the leaders that have rewarded no vote in their last two windows, the one with the most misses first.
    pub fn omitting_leaders(&self) -> Vec<Pubkey> {
        let since = self.newest.map_or(0, |block| block.slot.saturating_sub(OMISSION_KEPT_SLOTS));
        let is_omitting = |(count, slot): &(usize, Slot)| *count >= 2 * WINDOW && *slot >= since;
        let mut leaders: Vec<_> = self.omissions.iter().filter(|(_, omission)| is_omitting(omission)).collect();
        leaders.sort_by_key(|(_, (count, _))| Reverse(*count));
        leaders.into_iter().map(|(leader, _)| *leader).collect()
    }

    /// Returns whether these blocks without a vote are too many to be chance, and are not just a few leaders' fault.
    fn is_owners_fault<'a>(&self, missing: impl Iterator<Item = &'a BlockSample> + Clone) -> bool {
        // Under Tower BFT a block without a vote is common, and the next vote makes up for it.
        let is_alpenglow = self.newest.is_some_and(|block| block.is_alpenglow);
        // One window without a vote is not yet a habit of the cluster.
        let rate =
            if is_alpenglow { self.usual.1.saturating_sub(WINDOW) as f64 / self.usual.0.max(1) as f64 } else { 0.0 };
        let most = BLOCKS_KEPT / WINDOW;
        let windows = (LEADERS_MIN..most).find(|windows| rate.powi(*windows as i32) <= CHANCE_MAX).unwrap_or(most);
        let all: BTreeSet<_> = self.blocks.iter().map(|block| block.leader).collect();
        let omitting: BTreeSet<_> = missing.clone().map(|block| block.leader).collect();
        all.len() == 1 || omitting.len() >= windows.min(all.len()) && missing.count() > WINDOW * (windows - 2)
    }

    /// Returns whether votes are missing for long enough to be lost, in a cluster with too few leaders to tell soon
    /// whose fault that is: the next window of a different leader can be many seconds away.
    pub(crate) fn has_gap_among_few_leaders(&self, owner_since: Slot) -> bool {
        let leaders: BTreeSet<_> = self.blocks.iter().map(|block| block.leader).collect();
        leaders.len() < LEADERS_MIN && self.judge(owner_since).1
    }

    /// Sums up the blocks. The current owner became active at slot `owner_since`, and is not blamed for earlier ones.
    pub fn summary(&self, owner_since: Slot) -> Votes {
        self.judge(owner_since).0
    }

    /// Returns the summary, and whether the latest blocks are a long gap without a vote, whoever has led them.
    fn judge(&self, owner_since: Slot) -> (Votes, bool) {
        let Some(newest) = self.newest else { return Default::default() };
        let (gap_max, gap_blocks_min) =
            if newest.is_alpenglow { (ALPENGLOW_GAP_MAX, TWO_LEADERS) } else { (TOWER_GAP_MAX, TOWER_GAP_MAX) };
        let latest = self.blocks.iter().rev();
        let is_recent = latest.clone().take(gap_max).any(|block| block.has_vote);
        let judged_after = owner_since.max(self.uncounted_slot).saturating_add(FIRST_VOTE_SLOTS);
        let judged = latest.take_while(|block| block.slot > judged_after);
        let gap = judged.clone().take_while(|block| !block.has_vote);
        let missing_in = |count| judged.clone().take(count).filter(|block| !block.has_vote);
        let lacks = |least, count| missing_in(count).count() >= least && self.is_owners_fault(missing_in(count));
        let last_counted = judged.clone().find(|block| block.has_vote).map_or(judged_after, |block| block.slot);
        let is_gap_long =
            newest.slot.saturating_sub(last_counted) >= gap_max as Slot && gap.clone().count() >= gap_blocks_min;
        let votes = Votes {
            recent: newest.last_vote.filter(|_| is_recent),
            judged: judged.clone().count(),
            missing: missing_in(BLOCKS_KEPT).count(),
            // The later conditions find an owner that lands only a stray vote, or one leader window, now and then.
            are_lost: is_gap_long && self.is_owners_fault(gap)
                || lacks(2 * gap_max - 3, 2 * gap_max)
                || lacks(MISSING_FOR_HANDOVER, BLOCKS_KEPT),
        };
        (votes, is_gap_long)
    }
}

const BLOCKS_KEPT: usize = 32;
/// The health verdict warns when this many of the kept blocks, which is a third, have no vote.
const MISSING_FOR_WARNING: usize = 11;
/// Votes are lost when this many of the kept blocks, which is three quarters, have no vote.
const MISSING_FOR_HANDOVER: usize = 24;
/// Votes are lost when no other leader has included one for this many slots, which is two leader windows. An Alpenglow
/// vote is rewarded 8 slots after it was cast, so the loss shows after 16 slots.
const ALPENGLOW_GAP_MAX: usize = 8;
/// Such a gap must have this many blocks of other leaders, so that one window without the vote is never enough.
const TWO_LEADERS: usize = 5;
/// A vote transaction lands sooner, but a leader that leaves it out is more common.
const TOWER_GAP_MAX: usize = 12;
/// A new owner has this many slots to get its first vote into a block.
pub(crate) const FIRST_VOTE_SLOTS: Slot = 12;
const WINDOW: usize = NUM_CONSECUTIVE_LEADER_SLOTS as usize;
/// Votes are lost only if this many different leaders omit them, or all that there are.
const LEADERS_MIN: usize = 3;
/// The accepted chance that windows without a vote follow each other by accident. A day has 108,000 windows.
const CHANCE_MAX: f64 = 1e-7;
/// A gap of this many blocks is an outage, and says nothing about the leaders.
const OUTAGE_BLOCKS: usize = 16;
const USUAL_BLOCKS_MAX: usize = 4_096;
/// A leader is named for an hour of 200 ms slots after its last block.
const OMISSION_KEPT_SLOTS: Slot = 18_000;
/// The most leaders that are remembered, which is twice the number that Alpenglow admits.
pub(crate) const LEADERS_MAX: usize = 4_000;
const SOLE_LEADER_SLOTS: Slot = 32;

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a block, from slot 100 on: `+` has our vote and `-` has not; `O` and `o` are the same in our own.
    /// In `.` the account has no stake.
    fn summary(blocks: &str, owner_since: Slot, is_alpenglow: bool) -> Votes {
        let mut log = VoteLog::default();
        for (slot, letter) in (100..).zip(blocks.chars()) {
            let (is_own, has_vote) = ("Oo".contains(letter), "+O".contains(letter));
            log.note(BlockSample {
                slot,
                is_own,
                has_vote,
                last_vote: Some(7),
                is_alpenglow,
                can_count: letter != '.',
                ..BlockSample::default()
            });
        }
        log.summary(owner_since)
    }

    #[test]
    fn votes_are_recent_or_lost_by_the_blocks_of_other_leaders() {
        for (blocks, owner_since, is_recent, are_lost) in [
            ("", 0, false, false),
            ("++++", 0, true, false),
            ("+++-------", 0, true, false),
            ("+++--------", 0, false, true),
            ("+++----OOOO----OOOO", 0, false, true),
            ("+++----OOOOOOOO", 0, true, false),
            ("+++----OOOO-", 0, true, true),
            ("+++OOOO-----", 0, true, true),
            ("+++OOOO----+", 0, true, false),
            ("-----+-----+-----+", 0, true, true),
            ("----------------++++", 0, true, false),
            ("OOOO", 0, true, false),
            ("OOOOoooooooo", 0, false, true),
            ("................----------------", 0, false, false),
            ("................--------------------", 0, false, true),
            // The owner took over at slot 105, after a time in which nobody voted.
            ("--------------------", 105, false, false),
            ("--------------------------", 105, false, true),
        ] {
            let votes = summary(blocks, owner_since, true);
            assert_eq!((votes.recent.is_some(), votes.are_lost), (is_recent, are_lost), "{blocks}");
        }
        assert!(!summary("+++-----------", 0, false).are_lost && summary("+++------------", 0, false).are_lost);
        let long = summary(&"++-".repeat(100), 0, true);
        assert_eq!((long.judged, long.missing), (BLOCKS_KEPT, 11));
        assert!(long.needs_warning() && long.mostly_counted());
    }

    /// Each letter is the window of one leader, and is lowercase if that window has no vote of ours.
    fn log_of(windows: &str) -> VoteLog {
        let (mut log, block) =
            (VoteLog::default(), BlockSample { is_alpenglow: true, can_count: true, ..Default::default() });
        for (slot, letter) in (100..).zip(windows.bytes().flat_map(|letter| [letter; WINDOW])) {
            let (leader, has_vote) = ([letter.to_ascii_uppercase(); 32].into(), letter.is_ascii_uppercase());
            log.note(BlockSample { slot, leader, has_vote, is_rewarded: Some(has_vote), ..block });
        }
        log
    }

    #[test]
    fn a_few_deaf_leaders_are_named_and_are_not_the_owners_fault() {
        for (windows, are_lost, named) in [
            ("ABCDab", false, ""),
            ("ABCDabc", true, ""),
            ("AAAAbbb", false, "B"),
            ("AABAba", true, ""),
            ("AbAAcAbAcAcA", false, "CB"),
            ("AbAAbAB", false, ""),
            // Where misses are usual, three windows in a row are chance.
            ("ABxCDEwFGHIJxyz", false, "X"),
            ("ABxCDEwFGHIJabcdefgh", true, ""),
        ] {
            let log = log_of(windows);
            let leaders: String = log.omitting_leaders().iter().map(|it| char::from(it.to_bytes()[0])).collect();
            assert_eq!((log.summary(0).are_lost, leaders.as_str()), (are_lost, named), "{windows}");
        }
    }

    #[test]
    fn votes_that_land_in_one_leader_window_of_five_are_lost_at_every_moment() {
        let blocks = "++++----------------".repeat(5);
        for end in 32..blocks.len() {
            let votes = summary(&blocks[..end], 0, true);
            assert!(votes.are_lost && !votes.mostly_counted(), "{end}: {votes:?}");
        }
    }
}
