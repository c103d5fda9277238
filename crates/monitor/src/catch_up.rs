//! Decides whether a node has caught up with the cluster, before it claims an identity and votes.
//!
//! A node that votes without the others' blocks creates its own fork, where lockouts keep it for minutes. So it must
//! know the cluster's tip and have replayed its blockstore. It must then see finality advance, or, if finality needs
//! its own votes, have followed the tip for a while.
//!
//! ```text
//!   nobody heard ── peers speak ───────> tip known ── tips come in on time for a while ──> follows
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
    /// So many slots behind is near the tip.
    pub near_slots_max: u64,
}

/// The way in which this node enters the cluster, according to its flags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cluster {
    /// Entrypoints were named: there is one to join.
    Joined,
    /// It begins with this start of this node: nobody has voted in it.
    Begun,
    /// Nothing. This node may be its first voter that comes again, and may have lost all that it knew.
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
    /// Highest slot replayed on the fork this node prefers.
    pub tip: Slot,
    pub root: Slot,
    /// Newest block that two thirds of the stake voted for, and that is replayed here.
    pub confirmed: Slot,
    /// The slot reached by a third of the stake or by this identity's owner, or 0 while that is unknown.
    pub cluster_tip: Slot,
    /// Others than this node's own vote account have said where they are.
    pub others_heard: bool,
    /// The newest slot with a received shred. It comes from one leader, so it can delay a claim but never allow one.
    pub newest_shred: Slot,
    /// Gossip knows somebody.
    pub has_peers: bool,
    /// Others with a third of the stake were asked for what comes after our blocks, and have heard the question.
    pub others_asked: bool,
    /// Whether any certificate was seen, even a skip certificate, which proves that the cluster has begun.
    pub has_certificate: bool,
    /// Is true if the cluster votes by Alpenglow.
    pub under_alpenglow: bool,
    /// This node's vote account holds a third of the stake or more: without it nothing can be confirmed.
    pub holds_third: bool,
}

/// The node's progress in catching up with the cluster, for the role machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatchUpStatus {
    /// The slots between our tip and the cluster's, or `u64::MAX` while that is unknown or replay has not begun.
    pub slots_behind: u64,
    /// Nobody has said where the cluster is, and this node has waited for it long enough.
    pub is_silent: bool,
    /// Nothing has come from anybody for a while: where the cluster is now, `slots_behind` does not say.
    pub is_deaf: bool,
    /// Whether the node is still closing in on the tip after its start. Its votes would come too late until then.
    pub arrives: bool,
    /// Nothing was ever final, and nobody has more than this node.
    pub begins: bool,
    /// The root, or the confirmed block, moved lately.
    pub root_advancing: bool,
    /// Whether this node has watched for a while without seeing anything finalized. A new node cannot tell yet.
    pub stands_still: bool,
    /// An Alpenglow cluster stands still although this node has peers. They may all be waiting for each other's votes.
    pub is_halted: bool,
    /// Whether finality needs this node's votes or has never begun, and the node is near enough to cast them.
    pub root_needs_us: bool,
}

/// Looks again and again, and remembers since when things have been as they are.
#[derive(Debug)]
pub struct CatchUp {
    start: Start,
    seen: ClusterSample,
    finality_moved_at: Option<MonoTime>,
    /// The last time our tip or the cluster's moved.
    moved_at: Option<MonoTime>,
    peers_since: Option<MonoTime>,
    /// When others first said where they are, and whether they have gone on since.
    others_since: Option<MonoTime>,
    others_go_on: bool,
    /// The newest slot that was here at the start, as shreds or by a snapshot.
    held: Option<Slot>,
    /// Nobody has named a cluster, and none was found.
    found_nothing: bool,
    /// Since when there has been a shred that is newer than that, and than all that others have said.
    outrun: ConditionTimer,
    /// The cluster's tip was known once. From then on it is the others who say where it is.
    has_seen_tip: bool,
    has_arrived: bool,
    /// When somebody, and be it this identity's own owner, last reached a newer slot.
    reported_at: Option<MonoTime>,
    /// Tips that were heard of and are not replayed yet, with the time they were first heard of; the oldest first.
    awaited: VecDeque<(Slot, MonoTime)>,
    on_time: ConditionTimer,
    near: ConditionTimer,
    /// Since when it would see that something becomes final.
    watches: ConditionTimer,
    /// Since when gossip has had peers without a break.
    connected: ConditionTimer,
    polled_at: Option<MonoTime>,
    /// This process stood still until then, and has had no news since that can be trusted to be of now.
    woke_at: Option<MonoTime>,
    /// The end of the last pause of this process. Silence counts from here, because a paused process hears nothing.
    awake_since: MonoTime,
}

/// The state of this node's search for the cluster's tip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TipState {
    /// Not enough, so far.
    None,
    /// Nothing, and it has listened for long enough.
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
            others_go_on: false,
            held: None,
            found_nothing: false,
            outrun: ConditionTimer::default(),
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

    /// To be called many times a second: what happens between two looks is not seen.
    pub fn poll(&mut self, now: MonoTime, sample: &ClusterSample) -> CatchUpStatus {
        self.note_pause(now, sample);
        self.note(now, sample);
        let may_begin = matches!(self.start.cluster, Cluster::Unspecified | Cluster::Restarted(_));
        self.found_nothing |= may_begin && self.finds_nothing(now);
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
        let is_informed = self.connected.lasts(now, ALONE_AFTER) && !self.is_outrun(now);
        CatchUpStatus {
            slots_behind: match tip_state {
                TipState::None => u64::MAX,
                TipState::Silence | TipState::Tip if is_silent || self.woke_at.is_some() => u64::MAX,
                // A tip that nobody delivers is not the cluster's.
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
            for unbroken in [&mut self.outrun, &mut self.on_time, &mut self.near, &mut self.watches] {
                unbroken.note(now, false);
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
        let ahead = if sample.others_heard { NEWEST_AHEAD } else { 0 };
        let reported = sample.cluster_tip.max(sample.tip).saturating_add(ahead);
        let held = *self.held.get_or_insert(sample.newest_shred.max(sample.tip));
        self.outrun.note(now, sample.newest_shred > reported.max(held));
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
            self.others_go_on |= sample.cluster_tip > before.cluster_tip && now.since(since) >= FIRST_TIP_TTL;
        }
        if sample.cluster_tip > before.cluster_tip {
            self.reported_at = Some(now);
            // When it is full, the oldest alone say that we are late.
            if self.awaited.len() < AWAITED_MAX {
                self.awaited.push_back((sample.cluster_tip, now));
            }
        }
        while self.awaited.front().is_some_and(|(slot, _)| *slot <= sample.tip) {
            self.awaited.pop_front();
        }
    }

    /// Whether there is a cluster that this node comes to, or may be one.
    fn joins(&self) -> bool {
        match self.start.cluster {
            Cluster::Joined => true,
            Cluster::Begun => false,
            Cluster::Unspecified => self.held == Some(0) && !self.found_nothing,
            Cluster::Restarted(_) => !self.found_nothing,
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
        let is_outrun = self.is_outrun(now);
        let is_enough = listens_for >= if self.seen.others_asked { ASKED_FOR } else { ALONE_AFTER };
        match self.seen.others_heard {
            _ if is_outrun => TipState::None,
            true if self.others_go_on || listens_for >= TIP_TTL => TipState::Tip,
            // Where the owner has all the stake, nobody else is there to speak.
            false if is_enough && self.reported_at.is_some_and(|at| now.since(at) < ALONE_AFTER) => TipState::Tip,
            false if is_enough => TipState::Silence,
            true | false => TipState::None,
        }
    }

    fn is_outrun(&self, now: MonoTime) -> bool {
        self.outrun.0.is_some() && !self.outrun.lasts(now, OUTRUN_MAX)
    }

    /// Returns whether no peer has a block after the genesis or the restart. A live cluster's nodes contact its first
    /// voter by themselves. But they may be waiting for the first block, so the wait for their answer is bounded.
    fn finds_nothing(&self, now: MonoTime) -> bool {
        let ClusterSample { tip, newest_shred, has_peers, others_asked, .. } = self.seen;
        let is_answered = others_asked || !has_peers;
        let first = self.start.cluster.first();
        let wait_max = if is_answered { ALONE_AFTER } else { OUTRUN_MAX };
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
            TipState::Tip if !self.joins() => self.start.cluster == Cluster::Begun || self.found_nothing,
            TipState::Tip => self.follows(now),
            TipState::Silence => others_asked && is_quiet,
        };
        // The cluster may have begun while this process was paused.
        let is_current = self.woke_at.is_none();
        is_current && has_none && !has_certificate && root.max(confirmed) <= self.start.cluster.first()
    }

    /// Nothing that was heard of has been waiting for long.
    fn is_on_time(&self, now: MonoTime) -> bool {
        self.awaited.front().is_none_or(|(_, at)| now.since(*at) <= LATE_AFTER)
    }

    /// Where nothing becomes final, only following shows that this node is on the cluster's fork.
    fn follows(&self, now: MonoTime) -> bool {
        !self.joins()
            || !self.seen.others_heard
            || self.on_time.lasts(now, ON_TIME_FOR)
            || self.near.lasts(now, NEAR_FOR)
    }

    /// Neither we nor the cluster get any further, and nothing becomes final: if it takes us to go on, then from here.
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
/// Peers that have not said anything by then have nothing to say, or cannot be heard.
const ALONE_AFTER: Duration = Duration::from_secs(6);
/// The shorter wait that replaces `ALONE_AFTER` once peers have received our repair requests.
const ASKED_FOR: Duration = Duration::from_secs(3);
/// Repair has brought what it was asked for by then.
const QUIET_FOR: Duration = Duration::from_secs(2);
/// A block is certified by the next ones, and the newest has only begun to come.
const NEWEST_AHEAD: u64 = 4;
/// For so long one leader can hold off a node that starts, by a shred for a slot that is far ahead.
const OUTRUN_MAX: Duration = Duration::from_secs(20);
/// Two slots: turbine and replay bring a block within one, repair within the next.
const LATE_AFTER: Duration = Duration::from_millis(800);
const ON_TIME_FOR: Duration = Duration::from_secs(2);
/// A machine that is always a little late is let in after this.
const NEAR_FOR: Duration = Duration::from_secs(20);
/// Longer than repair needs for what anybody has.
const STUCK_AFTER: Duration = Duration::from_secs(20);
/// The block that is under way, and the one that is being executed.
const ARRIVED_WITHIN: u64 = 2;
const AWAITED_MAX: usize = 64;

#[cfg(test)]
mod pause_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod watching_tests;
