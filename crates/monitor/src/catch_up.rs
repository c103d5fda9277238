//! Decides whether a node has caught up with the cluster, before it claims an identity and votes.
//!
//! A node that votes without the others' blocks creates its own fork, where lockouts keep it for minutes. So it must
//! know the cluster's tip and have replayed its blockstore. It must then see finality advance, or, if finality needs
//! its own votes, have followed the tip for a while.
//!
//! ```text
//!   nobody heard ── peers vote ────────> tip known ── tips come in on time for a while ──> follows
//!        └───────── peers stay silent ──────┐  └── near for longer, or nothing moves at all ──┘
//!                                           └─> silence: no tip is known, so voting needs a vote history
//! ```
//!
//! Silence does not prove that the cluster is new, because one that has stalled without this node's votes is silent
//! too. But that one serves its blocks, so a cluster counts as new only if peers were asked and have no final block.

mod condition_timer;

use {
    condition_timer::ConditionTimer,
    std::{collections::VecDeque, time::Duration},
    tandem_types::{MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot},
};

/// The inputs of the catch-up check that are fixed at start-up.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub cluster: Cluster,
    /// The highest slot in the blockstore at start-up, which must be replayed first.
    pub replay_until: Slot,
    /// The most slots that a node near the tip may be behind.
    pub near_slots_max: u64,
}

/// The way in which this node enters the cluster, according to its flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cluster {
    /// The node has entrypoints, so it joins an existing cluster.
    Joined,
    /// This node's start creates the cluster, so nobody has voted in it.
    Begun,
    /// The flags do not say. The node may be the bootstrap validator, restarting after it has lost its ledger.
    Unspecified,
    /// The cluster restarts after this slot, the newest one here. The other voters may have restarted already.
    Restarted(Slot),
}

impl Cluster {
    /// Returns the slot that all voters start from.
    fn first(self) -> Slot {
        match self {
            Self::Restarted(slot) => slot,
            Self::Joined | Self::Begun | Self::Unspecified => 0,
        }
    }
}

/// The node's view of the cluster at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClusterSample {
    /// The highest replayed slot on this node's preferred fork.
    pub tip: Slot,
    pub root: Slot,
    /// The newest replayed block that two thirds of the stake have voted for.
    pub confirmed: Slot,
    /// The slot reached by a third of the stake or by this identity's owner, or 0 while that is unknown.
    pub cluster_tip: Slot,
    /// Whether votes of other vote accounts have shown the cluster's tip.
    pub others_heard: bool,
    /// The newest slot with a received shred. It comes from one leader, so it can delay a claim but never allow one.
    pub newest_shred: Slot,
    /// Whether gossip knows at least one peer.
    pub has_peers: bool,
    /// Whether peers with a third of the stake have received our repair requests for newer blocks.
    pub others_asked: bool,
    /// Whether any certificate was seen, even a skip certificate, which proves that the cluster has begun.
    pub has_certificate: bool,
    /// Whether the cluster votes by Alpenglow.
    pub under_alpenglow: bool,
    /// Whether this node's vote account has at least a third of the stake, so that no block is confirmed without it.
    pub holds_third: bool,
}

/// The node's progress in catching up with the cluster, for the role machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatchUpStatus {
    /// The slots between our tip and the cluster's, or `u64::MAX` while that is unknown or replay has not begun.
    pub slots_behind: u64,
    /// Whether no peer has reported the cluster's tip, although this node has waited long enough.
    pub is_silent: bool,
    /// Whether no new shred or vote has arrived for a while, so that `slots_behind` is stale.
    pub is_deaf: bool,
    /// Whether the node is still closing in on the tip after its start. Its votes would come too late until then.
    pub arrives: bool,
    /// Whether the cluster is new: no block was ever finalized, and no peer has blocks that this node lacks.
    pub begins: bool,
    /// Whether the root or the newest confirmed block has advanced recently.
    pub root_advancing: bool,
    /// Whether this node has watched for a while without seeing anything finalized. A new node cannot tell yet.
    pub stands_still: bool,
    /// An Alpenglow cluster stands still although this node has peers. They may all be waiting for each other's votes.
    pub is_halted: bool,
    /// Whether finality needs this node's votes or has never begun, and the node is near enough to cast them.
    pub root_needs_us: bool,
}

/// The tracker that derives a [`CatchUpStatus`] from frequent samples of the cluster.
#[derive(Debug)]
pub struct CatchUp {
    start: Start,
    seen: ClusterSample,
    finality_moved_at: Option<MonoTime>,
    /// The last time our tip or the cluster's moved.
    moved_at: Option<MonoTime>,
    peers_since: Option<MonoTime>,
    /// When other voters were first heard, and whether their tip has advanced since.
    others_since: Option<MonoTime>,
    have_others_advanced: bool,
    /// The newest slot that the node had at start-up, from shreds or from a snapshot.
    slot_at_start: Option<Slot>,
    /// Whether the node has searched for a running cluster and found none.
    found_no_cluster: bool,
    /// The time since which a shred has been newer than both `slot_at_start` and the reported tip.
    shred_ahead: ConditionTimer,
    /// Whether the cluster's tip has ever been known. After that, only votes determine it.
    has_seen_tip: bool,
    has_arrived: bool,
    /// When the cluster's tip last advanced, even if only by a vote of this identity's owner.
    reported_at: Option<MonoTime>,
    /// The reported tips that are not replayed yet, oldest first, each with the time of its first report.
    awaited: VecDeque<(Slot, MonoTime)>,
    on_time: ConditionTimer,
    near: ConditionTimer,
    /// The time since which this node would have noticed a finalized block.
    watches: ConditionTimer,
    /// The time since which gossip has had peers without a break.
    connected: ConditionTimer,
    polled_at: Option<MonoTime>,
    /// When a pause of this process ended, until current data has arrived.
    woke_at: Option<MonoTime>,
    /// The end of the last pause of this process. Silence counts from here, because a paused process hears nothing.
    awake_since: MonoTime,
}

/// The state of this node's search for the cluster's tip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TipState {
    /// The node has too little data so far.
    None,
    /// The node has waited long enough, and no peer has reported a tip.
    Silence,
    Tip,
}

impl CatchUp {
    /// Creates a tracker that has heard nothing from the cluster yet.
    pub fn new(start: Start) -> Self {
        Self {
            start,
            seen: ClusterSample::default(),
            finality_moved_at: None,
            moved_at: None,
            peers_since: None,
            others_since: None,
            have_others_advanced: false,
            slot_at_start: None,
            found_no_cluster: false,
            shred_ahead: ConditionTimer::default(),
            has_seen_tip: false,
            has_arrived: false,
            reported_at: None,
            awaited: VecDeque::new(),
            on_time: ConditionTimer::default(),
            near: ConditionTimer::default(),
            watches: ConditionTimer::default(),
            connected: ConditionTimer::default(),
            polled_at: None,
            woke_at: None,
            awake_since: MonoTime::ZERO,
        }
    }

    /// Takes a sample and returns the status. It must be called many times a second.
    pub fn poll(&mut self, now: MonoTime, sample: &ClusterSample) -> CatchUpStatus {
        self.note_pause(now, sample);
        self.note(now, sample);
        let may_begin = matches!(self.start.cluster, Cluster::Unspecified | Cluster::Restarted(_));
        self.found_no_cluster |= may_begin && self.finds_no_cluster(now);
        let tip_state = if sample.tip >= self.start.replay_until { self.tip_state(now) } else { TipState::None };
        self.has_seen_tip |= tip_state == TipState::Tip;
        let is_known = tip_state != TipState::None;
        let behind = sample.cluster_tip.saturating_sub(sample.tip);
        let is_near = behind <= self.start.near_slots_max;
        self.on_time.note(now, is_known && self.is_on_time(now));
        self.near.note(now, is_known && is_near);
        let is_stuck = sample.holds_third && self.is_stuck(now);
        let is_silent = tip_state == TipState::Silence && is_near;
        let begins = self.begins(now, tip_state);
        self.has_arrived |= is_known && (behind <= ARRIVED_WITHIN || self.near.lasts(now, ON_TIME_FOR) || is_stuck);
        self.watches.note(now, is_silent || is_known && self.has_arrived);
        let root_advancing = self.finality_moved_at.is_some_and(|at| now.since(at) < FINALITY_STALE);
        let stands_still = !root_advancing && self.watches.lasts(now, FINALITY_STALE);
        self.connected.note(now, sample.has_peers);
        let is_informed = self.connected.lasts(now, ALONE_AFTER) && !self.is_shred_ahead(now);
        CatchUpStatus {
            slots_behind: match tip_state {
                TipState::None => u64::MAX,
                TipState::Silence | TipState::Tip if is_silent || self.woke_at.is_some() => u64::MAX,
                // A reported tip whose blocks no peer can deliver is ignored.
                TipState::Silence | TipState::Tip if is_stuck => 0,
                TipState::Silence | TipState::Tip => behind,
            },
            is_silent,
            is_deaf: self.joins() && self.moved_at.is_none_or(|at| now.since(at) >= ALONE_AFTER),
            arrives: !self.has_arrived,
            begins,
            root_advancing,
            stands_still,
            is_halted: sample.under_alpenglow && stands_still && is_near && is_informed,
            root_needs_us: begins || sample.holds_third && is_known && (is_stuck || self.follows(now)),
        }
    }

    /// Detects a pause of the process, after which both tips and the packets waiting in its sockets are stale.
    fn note_pause(&mut self, now: MonoTime, sample: &ClusterSample) {
        let polled_at = self.polled_at.replace(now);
        if now.since(polled_at.unwrap_or(MonoTime::ZERO)) >= PAUSE_MIN {
            self.woke_at = polled_at.and(Some(now));
            self.awake_since = now;
            for timer in [&mut self.shred_ahead, &mut self.on_time, &mut self.near, &mut self.watches] {
                timer.note(now, false);
            }
        }
        let is_over = if sample.cluster_tip > self.seen.cluster_tip { FIRST_TIP_TTL } else { TIP_TTL };
        self.woke_at = self.woke_at.filter(|at| now.since(*at) < is_over);
    }

    /// Returns for how long this process has been running without a pause since `at`.
    fn awake_for(&self, now: MonoTime, at: MonoTime) -> Duration {
        now.since(at.max(self.awake_since))
    }

    fn note(&mut self, now: MonoTime, sample: &ClusterSample) {
        let before = std::mem::replace(&mut self.seen, *sample);
        // A third of the stake trails the newest leader only slightly. Before any vote is heard, each new shred counts.
        let ahead = if sample.others_heard { SHRED_AHEAD_SLOTS } else { 0 };
        let reported = sample.cluster_tip.max(sample.tip).saturating_add(ahead);
        let slot_at_start = *self.slot_at_start.get_or_insert(sample.newest_shred.max(sample.tip));
        self.shred_ahead.note(now, sample.newest_shred > reported.max(slot_at_start));
        if self.sees_finality(now) && (sample.root > before.root || sample.confirmed > before.confirmed) {
            self.finality_moved_at = Some(now);
        }
        if (sample.tip, sample.cluster_tip, sample.newest_shred)
            != (before.tip, before.cluster_tip, before.newest_shred)
        {
            self.moved_at = Some(now);
        }
        if sample.has_peers {
            self.peers_since.get_or_insert(now);
        }
        if sample.others_heard {
            let since = *self.others_since.get_or_insert(now);
            self.have_others_advanced |= sample.cluster_tip > before.cluster_tip && now.since(since) >= FIRST_TIP_TTL;
        }
        if sample.cluster_tip > before.cluster_tip {
            self.reported_at = Some(now);
            // Newer tips can be dropped, because the oldest one decides whether replay is late.
            if self.awaited.len() < AWAITED_MAX {
                self.awaited.push_back((sample.cluster_tip, now));
            }
        }
        while self.awaited.front().is_some_and(|(slot, _)| *slot <= sample.tip) {
            self.awaited.pop_front();
        }
    }

    /// Returns whether this node joins a cluster that is, or may be, running already.
    fn joins(&self) -> bool {
        match self.start.cluster {
            Cluster::Joined => true,
            Cluster::Begun => false,
            Cluster::Unspecified => self.slot_at_start == Some(0) && !self.found_no_cluster,
            Cluster::Restarted(_) => !self.found_no_cluster,
        }
    }

    /// Returns whether local finality reflects the cluster. Replaying the blockstore does not, as an isolated node does
    /// that too. Nor do blocks from before other voters were heard, unless our own votes can have finalized them.
    fn sees_finality(&self, now: MonoTime) -> bool {
        let is_ours = (!self.joins() || self.seen.holds_third) && self.seen.tip >= self.start.replay_until;
        self.tip_state(now) != TipState::None && (self.seen.others_heard || is_ours)
    }

    /// Returns whether the cluster's tip is known, since silence must not pass for slot 0. The first data may be stale,
    /// but a vote cast while this node listens is not, and a current shred exposes repaired blocks as old.
    fn tip_state(&self, now: MonoTime) -> TipState {
        if !self.joins() || self.has_seen_tip {
            return TipState::Tip;
        }
        let listens_for = self.awake_for(now, self.peers_since.unwrap_or(MonoTime::ZERO));
        let is_shred_ahead = self.is_shred_ahead(now);
        let is_enough = listens_for >= if self.seen.others_asked { ASKED_FOR } else { ALONE_AFTER };
        match self.seen.others_heard {
            _ if is_shred_ahead => TipState::None,
            true if self.have_others_advanced || listens_for >= TIP_TTL => TipState::Tip,
            // If the identity has all the stake, its owner is the only voter.
            false if is_enough && self.reported_at.is_some_and(|at| now.since(at) < ALONE_AFTER) => TipState::Tip,
            false if is_enough => TipState::Silence,
            true | false => TipState::None,
        }
    }

    fn is_shred_ahead(&self, now: MonoTime) -> bool {
        self.shred_ahead.0.is_some() && !self.shred_ahead.lasts(now, SHRED_AHEAD_WAIT_MAX)
    }

    /// Returns whether no peer has a block after the genesis or the restart. A live cluster's nodes contact its first
    /// voter by themselves. But they may be waiting for the first block, so the wait for their answer is bounded.
    fn finds_no_cluster(&self, now: MonoTime) -> bool {
        let ClusterSample { tip, newest_shred, has_peers, others_asked, .. } = self.seen;
        let is_answered = others_asked || !has_peers;
        let first = self.start.cluster.first();
        let wait_max = if is_answered { ALONE_AFTER } else { SHRED_AHEAD_WAIT_MAX };
        tip == first && newest_shred <= first && self.awake_for(now, MonoTime::ZERO) >= wait_max
    }

    /// Returns whether the cluster has finalized no block yet, so that this identity cannot have voted before. Every
    /// voter is needed then, however small its stake.
    fn begins(&self, now: MonoTime, tip_state: TipState) -> bool {
        let ClusterSample { tip, root, confirmed, others_asked, has_certificate, under_alpenglow, .. } = self.seen;
        // After the first leader window, a leader needs certificates to complete a block. Such a block proves that
        // somebody has voted, even if no footer carries the certificates yet.
        let first_window_end = self.start.cluster.first().saturating_add(1) | (NUM_CONSECUTIVE_LEADER_SLOTS - 1);
        let has_certificate = has_certificate || (under_alpenglow && tip > first_window_end);
        let is_quiet = self.moved_at.is_none_or(|at| self.awake_for(now, at) >= QUIET_FOR);
        let has_none = match tip_state {
            TipState::None => false,
            TipState::Tip if !self.joins() => self.start.cluster == Cluster::Begun || self.found_no_cluster,
            TipState::Tip => self.follows(now),
            TipState::Silence => others_asked && is_quiet,
        };
        // The cluster may have begun while this process was paused.
        let is_current = self.woke_at.is_none();
        is_current && has_none && !has_certificate && root.max(confirmed) <= self.start.cluster.first()
    }

    /// Returns whether every reported tip has been replayed within `LATE_AFTER`.
    fn is_on_time(&self, now: MonoTime) -> bool {
        self.awaited.front().is_none_or(|(_, at)| now.since(*at) <= LATE_AFTER)
    }

    /// Returns whether replay keeps up with the tip. Without finality, only that shows that the fork is the cluster's.
    fn follows(&self, now: MonoTime) -> bool {
        !self.joins()
            || !self.seen.others_heard
            || self.on_time.lasts(now, ON_TIME_FOR)
            || self.near.lasts(now, NEAR_FOR)
    }

    /// Returns whether replay, the cluster's tip and finality have all stopped, so that more waiting would not help.
    fn is_stuck(&self, now: MonoTime) -> bool {
        self.moved_at.is_some_and(|at| self.awake_for(now, at) >= STUCK_AFTER)
            && self.finality_moved_at.is_none_or(|at| now.since(at) >= STUCK_AFTER)
    }
}

/// The time without finality after which the root counts as stalled. Two lost leader windows take under 4 s.
const FINALITY_STALE: Duration = Duration::from_secs(15);
/// The cluster's tip is known once peers have had this long to send shreds and votes.
const TIP_TTL: Duration = Duration::from_millis(1_500);
/// The time within which the data that peers already had arrives, in any order.
const FIRST_TIP_TTL: Duration = Duration::from_millis(250);
/// The shortest pause after which the node is no longer near the tip, with slots of 200 ms.
const PAUSE_MIN: Duration = Duration::from_millis(1_500);
/// The time after which silent peers are taken to have no newer data, or to be unreachable.
const ALONE_AFTER: Duration = Duration::from_secs(6);
/// The shorter wait that replaces `ALONE_AFTER` once peers have received our repair requests.
const ASKED_FOR: Duration = Duration::from_secs(3);
/// The time within which repair delivers the blocks that were requested.
const QUIET_FOR: Duration = Duration::from_secs(2);
/// The slots by which the newest shred may lead the reported tip, because later blocks carry a block's certificates.
const SHRED_AHEAD_SLOTS: u64 = 4;
/// The longest time for which a leader can delay a starting node with a shred that is far ahead.
const SHRED_AHEAD_WAIT_MAX: Duration = Duration::from_secs(20);
/// The time after which a reported block is late. Turbine and replay need one slot, and repair a second one.
const LATE_AFTER: Duration = Duration::from_millis(800);
const ON_TIME_FOR: Duration = Duration::from_secs(2);
/// The time after which a node that stays near the tip counts as following, even if it is always a little late.
const NEAR_FOR: Duration = Duration::from_secs(20);
/// The time without progress after which a node is stuck. Repair fetches any available block sooner.
const STUCK_AFTER: Duration = Duration::from_secs(20);
/// The slots by which a node at the tip lags: one block is being received, and one is being replayed.
const ARRIVED_WITHIN: u64 = 2;
const AWAITED_MAX: usize = 64;

#[cfg(test)]
mod pause_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod watching_tests;
