//! Watches the identity's owner, by evidence from the store and from the chain. It runs on every machine with a shared
//! store, and is the only judge of whether an owner is dead. `--failover off` merely limits who acts on that.

mod heartbeat_timer;
#[cfg(test)]
mod tests;

use {
    crate::{
        chain::ChainStatus,
        observation::{Condition, OwnerEvidence},
        rewards::RewardComparison,
        vote_log::{BlockSample, FIRST_VOTE_SLOTS, VoteLog},
    },
    heartbeat_timer::HeartbeatTimer,
    std::{collections::VecDeque, time::Duration},
    tandem_coordination::{activity::PairActivity, hints::HeartbeatRecord, legacy},
    tandem_fence::{
        kv::Revision,
        records::{OwnerRecord, ReleaseCause},
    },
    tandem_types::{InstanceId, MonoTime, NUM_CONSECUTIVE_LEADER_SLOTS, Slot, Term},
};

/// The settings of automatic failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AutoConfig {
    /// How much longer this standby waits than one of the highest priority.
    pub turn: Duration,
}

impl AutoConfig {
    /// Returns the settings for a priority from 1 to [`PRIORITY_MAX`]. The highest priority acts first.
    pub fn of_priority(priority: u8) -> Self {
        Self { turn: Duration::from_millis(500) * u32::from(PRIORITY_MAX.saturating_sub(priority)) }
    }
}

/// The highest value of `--failover-priority`.
pub const PRIORITY_MAX: u8 = 10;

/// Gathers the evidence about the owner, also while this machine is the owner.
#[derive(Debug)]
pub struct Monitor {
    /// This process.
    instance: InstanceId,
    pub rewards: RewardComparison,
    owner: Option<Owner>,
    timer: HeartbeatTimer,
    hold_down_until: MonoTime,
    tip: Slot,
    tip_moved_at: MonoTime,
    /// The identity's newest vote in a block or in gossip, and when it was first seen.
    newest_vote: (Slot, MonoTime),
    failed_terms: u32,
    /// The promotions of the last hour: when, over which term, and whether its owner was dead.
    promotions: VecDeque<(MonoTime, Term, bool)>,
}

#[derive(Debug)]
struct Owner {
    record: OwnerRecord,
    seen_at: MonoTime,
    /// The revision of the newest write that only the owner can have made.
    newest_write: Revision,
    /// The owner cannot have voted much past this slot without another write.
    slot_at_write: Slot,
    /// The revision of the newest vote that a probe has found since that write.
    probed_vote: Option<Revision>,
    probed_heartbeat: Revision,
    release: Option<ReleaseCause>,
    /// Is true unless the owner's presence record in etcd has expired.
    is_present: bool,
    /// Is true once the owner's presence record has shown the role ACTIVE.
    is_active: bool,
    loses_blocks: bool,
    lag: Option<Lag>,
    /// Missing votes in the blocks up to this slot are not held against the owner.
    judged_after: Slot,
    /// The limit that `judged_after` would have if the owner's own late heartbeats were no excuse.
    compared_after: Slot,
    have_votes_counted: bool,
    has_failed: bool,
    condition: (Condition, MonoTime),
}

/// A slot that this machine has replayed and the owner has not.
#[derive(Clone, Copy, Debug)]
struct Lag {
    slot: Slot,
    since: MonoTime,
    /// The numbers of the first and of the newest heartbeat that showed it.
    heartbeats: (u64, u64),
}

impl Monitor {
    /// Starts watching for the process `instance`, with the `turn` of its priority. The hold-down begins now.
    pub fn new(instance: InstanceId, turn: Duration, now: MonoTime) -> Self {
        Self {
            owner: None,
            timer: HeartbeatTimer::new(turn, now),
            hold_down_until: now + HOLD_DOWN,
            tip: 0,
            tip_moved_at: now,
            newest_vote: (0, now),
            failed_terms: 0,
            promotions: VecDeque::new(),
            instance,
            rewards: RewardComparison::default(),
        }
    }

    /// Notes the owner record.
    pub fn note_owner(&mut self, now: MonoTime, record: &OwnerRecord, revision: Revision) {
        if self.owner.as_ref().is_none_or(|owner| record.term > owner.record.term) {
            if let Some(last) = &self.owner {
                self.failed_terms += u32::from(last.has_failed && !last.have_votes_counted);
                self.hold_down_until = now;
                let was_relieved = legacy::handover_cause(record).or(last.release) == Some(ReleaseCause::Failure);
                self.rewards.end_term(now, last.record.instance == self.instance, was_relieved);
            }
            self.owner = Some(Owner::new(now, record, revision, self.tip));
            self.timer.owner_changed(now);
        }
        let Some(owner) = self.owner.as_mut().filter(|owner| owner.record.term == record.term) else { return };
        if record.released {
            owner.record = record.clone();
            owner.release = owner.release.or(record.ended.as_ref().and(legacy::release_cause(record)));
        }
    }

    /// Notes the cause in the audit entry of a term that was released.
    pub fn note_release(&mut self, term: Term, cause: ReleaseCause) {
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.record.term == term) {
            owner.release = Some(cause);
        }
    }

    /// Notes a write of the owner: a heartbeat, a vote or a leader slot.
    pub fn note_write(&mut self, now: MonoTime, revision: Revision) {
        if let Some(owner) = self.owner.as_mut().filter(|owner| revision > owner.newest_write) {
            (owner.newest_write, owner.slot_at_write) = (revision, self.tip.max(self.newest_vote.0));
            (owner.probed_vote, self.hold_down_until) = (None, self.hold_down_until.min(now));
            self.timer.note_alive(now);
        }
    }

    /// Notes whether the pair's link to a process works.
    pub fn note_link(&mut self, peer: InstanceId, is_up: bool) {
        if self.owner.as_ref().is_some_and(|owner| owner.record.instance == peer) {
            self.timer.set_link(is_up);
        }
    }

    /// Notes what a heartbeat says about the owner's tip.
    pub fn note_heartbeat(&mut self, beat: &HeartbeatRecord) {
        let Some(owner) = self.owner.as_mut().filter(|owner| owner.record.term == beat.term) else { return };
        owner.lag.take_if(|lag| beat.tip >= lag.slot);
        owner.lag.iter_mut().for_each(|lag| lag.heartbeats.1 = lag.heartbeats.1.max(beat.beat));
    }

    /// Notes a read of the store. A read does not prove silence: only [`Self::note_probe`] does.
    pub fn note_read(&mut self, now: MonoTime, pulse: &PairActivity) {
        let Some(found) = &pulse.owner else { return };
        let (term, newest_write) = (found.value.term, pulse.newest_owner_write);
        // The first read cannot tell how old the owner's writes are.
        let known = if self.owner.is_none() { newest_write } else { found.mod_revision };
        self.note_owner(now, &found.value, known);
        self.note_write(now, newest_write);
        pulse.release_cause.into_iter().for_each(|cause| self.note_release(term, cause));
        let beat = pulse.beat.as_ref().map(|beat| &beat.value).filter(|beat| beat.term == term);
        beat.into_iter().for_each(|beat| self.note_heartbeat(beat));
        let Some(owner) = self.owner.as_mut().filter(|owner| owner.record.term == term) else { return };
        let presence = pulse.owner_presence.as_ref();
        owner.is_present = presence.is_some_and(|presence| presence.role != "STANDBY");
        owner.is_active |= presence.is_some_and(|presence| presence.role == "ACTIVE");
        owner.loses_blocks = presence.is_some_and(|presence| presence.reports_lost_blocks());
        // A lag begins with a read, because the watch may deliver old heartbeats.
        let lag = |beat: &HeartbeatRecord| Lag { slot: self.tip, since: now, heartbeats: (beat.beat, beat.beat) };
        owner.lag = owner.lag.or(beat.filter(|beat| beat.tip < self.tip).map(lag));
    }

    /// Notes the answer to a probe that was sent at `asked`, or `None` if the store did not answer in time.
    pub fn note_probe(&mut self, asked: MonoTime, now: MonoTime, pulse: Option<&PairActivity>) {
        let Some(pulse) = pulse else { return self.timer.failed(now) };
        self.timer.answered(asked, now);
        self.note_read(now, pulse);
        self.owner.iter_mut().for_each(|owner| owner.probed_heartbeat = pulse.heartbeat_revision);
        // The watch does not show Alpenglow votes, so only a change between two probes proves that one is new.
        let before = self.owner.as_mut().and_then(|owner| owner.probed_vote.replace(pulse.vote_revision));
        if before.is_some_and(|before| pulse.vote_revision > before) {
            self.timer.note_alive(now);
        }
        // Versions up to 0.2.0 stop their heartbeat when the cluster halts, but go on renewing their presence.
        let is_present = self.owner.as_ref().is_some_and(|owner| owner.is_present) && !self.timer.is_link_lost();
        if is_present && now.since(self.tip_moved_at) >= HALTED_AFTER {
            self.timer.restart(now);
        }
    }

    /// Notes a confirmed block. Returns false if its votes say nothing about the owner, as just after a takeover.
    pub fn note_block(&mut self, block: &BlockSample) -> bool {
        let is_fair = self.owner.as_ref().is_some_and(|owner| block.slot > owner.compared_after + FIRST_VOTE_SLOTS);
        if let Some(is_rewarded) = block.is_rewarded.filter(|_| is_fair && block.can_count && !block.is_own) {
            self.rewards.note(block.leader, is_rewarded);
        }
        is_fair
    }

    /// Takes in the chain and the latency of the store, and judges the owner's condition. It must be called often.
    pub fn update(&mut self, now: MonoTime, chain: &ChainStatus, votes: &VoteLog, latency: Duration) {
        let was_halted = now.since(self.tip_moved_at) >= HALTED_AFTER.max(HALT_SLOTS * chain.schedule.slot_time);
        if chain.tip != self.tip {
            (self.tip, self.tip_moved_at) = (chain.tip, now);
        }
        let vote = chain.own_vote_on_chain.max(chain.own_vote_in_gossip).unwrap_or(0);
        if vote > self.newest_vote.0 {
            self.newest_vote = (vote, now);
        }
        self.timer.latency = latency;
        let Some(owner) = &mut self.owner else { return };
        // Votes that were lost in a halt, or in a silence that is over, say nothing about the owner's next ones.
        // Nor do the old blocks that this machine replays while it catches up.
        let is_catching_up = chain.slots_behind > VOTES_AHEAD_MAX;
        let is_excused = !owner.is_active || is_catching_up || was_halted;
        if is_excused || self.timer.is_noticeable(now) {
            owner.judged_after = owner.judged_after.max(chain.tip);
            if is_excused || owner.record.released || !self.timer.is_store_sound() {
                owner.compared_after = owner.judged_after;
            }
        }
        // A handover finds the cause sooner than waiting would. A leader that is deaf to both machines lapses once.
        let may_be_cut_off = self.rewards.has_lapsed() && votes.has_gap_among_few_leaders(owner.judged_after);
        let votes = votes.summary(owner.judged_after);
        let are_votes_lost = votes.are_lost || may_be_cut_off;
        if votes.mostly_counted() {
            (owner.have_votes_counted, self.failed_terms) = (true, 0);
        }
        // A cluster that cannot finalize without this identity shows lost votes by standing still.
        let stalls_cluster = chain.is_indispensable && chain.stands_still && !chain.begins && !chain.awaits_others;
        // In a halt this machine may have one window of blocks that nobody else has, so its chain must go further.
        let is_behind = |Lag { slot, since, heartbeats }: Lag| {
            heartbeats.1 >= heartbeats.0 + LAG_HEARTBEATS
                && now.since(since) >= LAG_MIN
                && chain.tip >= slot + NUM_CONSECUTIVE_LEADER_SLOTS
        };
        let condition = if now < self.hold_down_until {
            Condition::Unknown
        } else if owner.record.released {
            Condition::Released
        } else if self.timer.is_long_enough() {
            let (vote, seen_at) = self.newest_vote;
            let is_new = vote > owner.slot_at_write + VOTES_AHEAD_MAX && now.since(seen_at) < VOTE_GAP_MAX;
            if is_new { Condition::VotesWithoutStore } else { Condition::Dead }
        } else if owner.lag.is_some_and(is_behind) {
            Condition::Behind
        } else if are_votes_lost || stalls_cluster && owner.is_active && now.since(owner.seen_at) >= HOLD_DOWN {
            Condition::LosesVotes
        } else if self.rewards.would_do_better(now) {
            Condition::LosesRewards
        } else if owner.loses_blocks && !self.timer.failed_lately(now) {
            Condition::LosesBlocks
        } else {
            Condition::Works
        };
        owner.has_failed |= matches!(condition, Condition::Behind | Condition::LosesVotes);
        if condition != owner.condition.0 {
            owner.condition = (condition, now);
        }
    }

    /// Returns the evidence as of the last update, once the store has shown an owner.
    pub fn observe(&self, now: MonoTime) -> Option<OwnerEvidence> {
        self.owner.as_ref().map(|owner| OwnerEvidence {
            term: owner.record.term,
            condition: owner.condition.0,
            lasted: now.since(owner.condition.1),
            release: owner.release,
            is_dead: !owner.record.released && self.timer.has_stopped(),
            heard_at: self.timer.heard_at(),
            last_heartbeat: owner.probed_heartbeat,
            is_link_lost: self.timer.is_link_lost(),
            failed_terms: self.failed_terms,
            promotions_left: self.promotions_left(now),
            store_answers: self.timer.store_answers(),
        })
    }

    /// Describes what the owner has done to be replaced.
    pub fn evidence(&self) -> String {
        let Some(owner) = &self.owner else { return String::new() };
        let what = match (owner.condition.0, owner.release) {
            (Condition::Dead, _) => format!(
                "is taken for dead (it has written nothing for {} ms in which the store answered{})",
                self.timer.counted().as_millis(),
                if self.timer.is_link_lost() { ", and is gone from the pair's link" } else { "" }
            ),
            (Condition::Behind, _) => format!("has fallen behind this machine, which is at slot {}", self.tip),
            (Condition::LosesVotes, _) => "runs, but its votes do not reach the chain".to_owned(),
            (Condition::LosesRewards, _) => self.rewards.describe(),
            (Condition::LosesBlocks, _) => "reports that its blocks do not reach the chain".to_owned(),
            (_, Some(ReleaseCause::Failure)) => "gave up the identity without an operator's decision".to_owned(),
            (_, Some(ReleaseCause::Exit)) => "has exited, and is not back after --failover-after-exit".to_owned(),
            _ => "released the identity for a machine that has not claimed it".to_owned(),
        };
        format!("the owner of term {} {what}", owner.record.term)
    }

    /// Notes that this node promotes itself. Only the first attempt against an owner counts against the budget.
    pub fn note_promotion(&mut self, now: MonoTime) {
        let Some(seen) = self.observe(now) else { return };
        self.promotions.retain(|(at, ..)| now.since(*at) < HOUR);
        if self.promotions.back().is_none_or(|(_, term, _)| *term != seen.term) {
            self.promotions.push_back((now, seen.term, seen.condition == Condition::Dead));
        }
    }

    /// Notes that this node has handed the identity back in order. A takeover from a dead owner then no longer counts.
    pub fn note_handback(&mut self) {
        self.promotions.pop_back_if(|(.., was_dead)| *was_dead);
    }

    /// Returns how much of the hourly budget is left.
    pub fn promotions_left(&self, now: MonoTime) -> usize {
        PROMOTIONS_PER_HOUR.saturating_sub(self.promotions.iter().filter(|(at, ..)| now.since(*at) < HOUR).count())
    }

    /// Returns the owner's term if a probe is to be sent now. [`Self::note_probe`] takes the answer.
    pub fn probe_due(&mut self, now: MonoTime) -> Option<Term> {
        self.next_probe().filter(|at| *at <= now)?;
        self.timer.sent(now);
        Some(self.owner.as_ref()?.record.term)
    }

    fn next_probe(&self) -> Option<MonoTime> {
        let owner = self.owner.as_ref()?;
        let is_settled = owner.record.released && owner.release.is_some() && self.timer.store_answers();
        (!is_settled).then(|| self.timer.next_probe(owner.record.released))
    }

    /// Returns when `probe_due` or `update` should be called next.
    pub fn next_deadline(&self, now: MonoTime) -> MonoTime {
        let latest = now + HEARTBEAT_EVERY;
        self.next_probe().filter(|at| *at > now).map_or(latest, |at| at.min(latest))
    }

    /// Returns how long the owner has been silent while the store was answering.
    pub fn silent_for(&self) -> Option<Duration> {
        self.owner.as_ref().filter(|owner| !owner.record.released).map(|_| self.timer.counted())
    }
}

impl Owner {
    fn new(now: MonoTime, record: &OwnerRecord, revision: Revision, tip: Slot) -> Self {
        Self {
            record: record.clone(),
            seen_at: now,
            newest_write: revision,
            slot_at_write: tip,
            probed_vote: None,
            probed_heartbeat: 0,
            release: None,
            is_present: true,
            is_active: false,
            loses_blocks: false,
            lag: None,
            judged_after: tip,
            compared_after: tip,
            have_votes_counted: false,
            has_failed: false,
            condition: (Condition::Unknown, now),
        }
    }
}

/// The interval of the owner's heartbeat.
pub const HEARTBEAT_EVERY: Duration = Duration::from_millis(150);
const HOLD_DOWN: Duration = Duration::from_secs(10);
/// A tip that has not moved for this long counts as a halt. An owner of 0.2.0 stops its heartbeat a second later.
const HALTED_AFTER: Duration = Duration::from_secs(3);
/// A shorter gap is only a few skipped leader windows, and leaves the evidence of lost votes valid.
const HALT_SLOTS: u32 = 15;
/// An owner that needs this many heartbeats to reach a slot votes too late for its reward.
const LAG_HEARTBEATS: u64 = 16;
const LAG_MIN: Duration = Duration::from_secs(2);
/// An owner skips a whole leader window at once, and this machine may be a window behind it.
const VOTES_AHEAD_MAX: Slot = 8;
const VOTE_GAP_MAX: Duration = Duration::from_secs(4);
const PROMOTIONS_PER_HOUR: usize = 3;
pub(crate) const HOUR: Duration = Duration::from_secs(3600);
