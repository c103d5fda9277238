//! Automatic failover: decides when a standby promotes itself. It does so for three reasons (see [`Trigger`]).
//!
//! An owner counts as dead when two signals agree: it is silent in a store that accepts this node's writes
//! (`silence.rs`), and the identity's votes are missing (`votes.rs`). A wrong decision costs a needless change of
//! owner and never safety, because the claim is fenced like any other.

mod heart;
mod landing;
mod latency;
mod silence;
#[cfg(test)]
mod tests;
mod verdict;
mod votes;

pub use {
    heart::{BEAT_EVERY, Heart},
    landing::{Landing, RootSample},
    latency::StoreLatency,
    verdict::{Trigger, Verdict},
};

use {
    silence::Silence,
    std::{collections::VecDeque, time::Duration},
    tandem_fence::{
        hints::{PresenceRecord, ReleaseCause},
        kv::Revision,
        protocol::Pulse,
    },
    tandem_types::{Slot, Term, Tick},
    votes::{Missing, Votes},
};

/// The thresholds of automatic failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AutoConfig {
    /// How long the owner must be silent in a store without latency. Standbys of lower priority wait longer.
    pub silence: Duration,
    /// How many slots the cluster must have moved past the identity's newest vote.
    pub missed_slots: u64,
    /// How much later than usual a vote must be to count as missing.
    pub missed_for: Duration,
    /// How long this node waits after its start or a change of owner, so that a new owner has time to settle.
    pub hold_down: Duration,
    /// How many times an hour this node takes the identity from a machine that is still running.
    pub promotions_per_hour_max: usize,
    /// How long this node waits before it repeats a promotion that failed.
    pub retry_after: Duration,
}

impl AutoConfig {
    /// Returns the thresholds for a priority from 1 to [`PRIORITY_MAX`]. The highest priority acts first.
    pub fn of_priority(priority: u8) -> Self {
        let below = u32::from(PRIORITY_MAX.saturating_sub(priority));
        Self {
            silence: SILENCE_MIN + Duration::from_millis(500) * below,
            missed_slots: 1,
            missed_for: Duration::from_millis(250),
            hold_down: Duration::from_secs(10),
            promotions_per_hour_max: 3,
            retry_after: Duration::from_secs(2),
        }
    }
}

/// The highest value of `--failover-priority`.
pub const PRIORITY_MAX: u8 = 10;

/// Describes whether this node could take over now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Standing {
    /// Is true in STANDBY with no takeover under way.
    pub standing_by: bool,
    /// The reason for which `set-identity` would be refused without asking the store.
    pub objection: Option<String>,
    /// Is true if this machine has a problem that would cost it votes or blocks as the owner.
    pub is_unfit: bool,
}

/// Watches the owner on behalf of a standby.
#[derive(Debug)]
pub struct Watchdog {
    config: AutoConfig,
    /// Is true while `failover hold` is on.
    held: bool,
    owner: Option<Owner>,
    silence: Silence,
    votes: Votes,
    /// Is true if the cluster cannot finalize blocks without this identity.
    is_needed: bool,
    /// The last term that this process owned.
    own_term: Option<Term>,
    hold_down_until: Tick,
    promotions: VecDeque<(Tick, Trigger)>,
}

#[derive(Clone, Copy, Debug)]
struct Owner {
    term: Term,
    /// The revision of the newest write that only the owner can have made.
    newest_sign: Revision,
    /// The revision of the newest Alpenglow vote that a probe has found.
    newest_vote: Revision,
    release: Option<Release>,
    /// Is true unless the store has shown that the owner's presence record has expired.
    is_present: bool,
    /// Since when the owner has been asking for a handover.
    unhealthy_since: Option<Tick>,
    /// When this node last tried to take over from it.
    tried: Option<Tick>,
}

#[derive(Clone, Copy, Debug)]
struct Release {
    at: Tick,
    /// Is `None` until the audit entry has been read.
    cause: Option<ReleaseCause>,
    /// Is false if the identity was already released when this node first saw the term.
    is_witnessed: bool,
}

impl Watchdog {
    /// Starts watching. The hold-down begins now.
    pub fn new(config: AutoConfig, now: Tick) -> Self {
        Self {
            held: false,
            owner: None,
            silence: Silence::new(config.silence, now),
            votes: Votes::new(now),
            is_needed: false,
            own_term: None,
            hold_down_until: now + config.hold_down,
            promotions: VecDeque::new(),
            config,
        }
    }

    /// Notes a write of the owner: a heartbeat, a vote or a leader slot.
    pub fn sign(&mut self, now: Tick, revision: Revision) {
        if let Some(owner) = self.owner.as_mut().filter(|owner| revision > owner.newest_sign) {
            owner.newest_sign = revision;
            if owner.release.is_none() && owner.unhealthy_since.is_none() {
                owner.tried = None;
            }
            self.silence.heard(now);
            self.votes.owner_wrote();
        }
    }

    /// Notes the owner record.
    pub fn owner_is(&mut self, now: Tick, term: Term, released: bool, revision: Revision) {
        let release = |is_witnessed| released.then_some(Release { at: now, cause: None, is_witnessed });
        match &mut self.owner {
            Some(owner) if owner.term > term => {}
            Some(owner) if owner.term == term => {
                owner.release = owner.release.or(release(true));
                owner.newest_sign = owner.newest_sign.max(revision);
            }
            before => {
                // The first owner that this node sees is not a change of owner.
                if before.is_some() {
                    self.hold_down_until = self.hold_down_until.max(now + self.config.hold_down);
                }
                *before = Some(Owner {
                    term,
                    newest_sign: revision,
                    newest_vote: 0,
                    release: release(false),
                    is_present: true,
                    unhealthy_since: None,
                    tried: None,
                });
                self.silence.heard(now);
                self.votes.owner_wrote();
            }
        }
    }

    /// Notes why the owner of `term` released the identity.
    pub fn released_because(&mut self, term: Term, cause: ReleaseCause) {
        let owner = self.owner.as_mut().filter(|owner| owner.term == term);
        if let Some(release) = owner.and_then(|owner| owner.release.as_mut()) {
            release.cause = Some(cause);
        }
    }

    /// Notes what a read of the store has shown. A read does not prove silence: only [`Self::probed`] does.
    pub fn saw(&mut self, now: Tick, pulse: &Pulse) {
        let Some(found) = &pulse.owner else { return };
        let record = &found.value;
        self.owner_is(now, record.term, record.released, found.mod_revision);
        self.sign(now, pulse.newest_sign);
        if let Some(cause) = pulse.release_cause {
            self.released_because(record.term, cause);
        }
        let Some(owner) = self.owner.as_mut().filter(|owner| owner.term == record.term) else { return };
        if pulse.vote_revision > owner.newest_sign.max(owner.newest_vote) {
            owner.newest_vote = pulse.vote_revision;
            self.votes.owner_wrote();
        }
        // A process that was restarted on the owner's machine stands by, and is not the owner.
        let is_owner =
            |machine: &&PresenceRecord| machine.host == record.host && (record.released || machine.role != "STANDBY");
        let mut present = pulse.machines.iter().filter(is_owner).peekable();
        owner.is_present = present.peek().is_some();
        let asks = present.any(|machine| machine.asks_for_handover);
        owner.unhealthy_since = asks.then(|| owner.unhealthy_since.unwrap_or(now));
    }

    /// Notes the answer to a probe that was sent at `asked`.
    pub fn probed(&mut self, asked: Tick, now: Tick, pulse: &Pulse) {
        self.silence.answered(asked, now);
        self.saw(now, pulse);
        // An owner stops its heartbeat when its chain stands still. If this node's chain stands still too, and the
        // cluster is not waiting for this identity, another machine would do no better.
        let is_halted = self.votes.no_block_for(now) >= HALTED_AFTER && !self.is_needed;
        if is_halted && self.owner.is_some_and(|owner| owner.is_present) {
            self.silence.restart(now);
        }
    }

    /// Notes that the store did not answer a probe.
    pub fn probe_failed(&mut self, now: Tick) {
        self.silence.failed(now);
    }

    /// Notes the tip, the identity's newest vote seen anywhere, and whether the cluster needs this identity.
    pub fn chain(&mut self, now: Tick, tip: Slot, newest_vote: Option<Slot>, is_needed: bool) {
        self.votes.note(now, tip, newest_vote);
        self.is_needed = is_needed;
    }

    /// Notes whether `failover hold` is on.
    pub fn hold(&mut self, held: bool) {
        self.held = held;
    }

    /// Sets how long a store call takes for the slowest machine.
    pub fn set_latency(&mut self, latency: Duration) {
        self.silence.latency = latency;
    }

    /// Notes that this node owns the identity now. If it gives up, the other machines get the first chance.
    pub fn owns(&mut self, now: Tick, term: Term) {
        self.own_term = Some(term);
        self.hold_down_until = now + self.config.hold_down;
    }

    /// Notes that this node has handed the identity back in order. If it had taken it from a silent owner, that
    /// promotion no longer counts against the budget: the machines are not fighting over the identity.
    pub fn handed_back(&mut self) {
        if self.promotions.back().is_some_and(|(_, trigger)| *trigger == Trigger::Silent) {
            self.promotions.pop_back();
        }
    }

    /// Returns what this node would do now, and changes nothing.
    pub fn verdict(&self, now: Tick, standing: &Standing) -> Verdict {
        if !standing.standing_by {
            return Verdict::NotStandingBy;
        }
        if self.held {
            return Verdict::Held;
        }
        if standing.objection.is_some() {
            return Verdict::NotAble;
        }
        if !self.silence.store_answers() {
            return Verdict::StoreSilent;
        }
        if now < self.hold_down_until && !self.has_seen_other_give_up() {
            return Verdict::HoldDown;
        }
        let Some(owner) = self.owner else { return Verdict::NoOwner };
        let trigger = match self.trigger(now, &owner, standing) {
            Ok(trigger) => trigger,
            Err(verdict) => return verdict,
        };
        match owner.tried {
            Some(tried) if now.since(tried) < self.config.retry_after => Verdict::Tried,
            // The budget stops two running machines from taking turns. It never protects an owner that is gone.
            None if owner.is_present && self.promotions_left(now) == 0 => Verdict::BudgetSpent,
            Some(_) | None => Verdict::Promote(owner.term, trigger),
        }
    }

    fn has_seen_other_give_up(&self) -> bool {
        let release = self.owner.filter(|owner| Some(owner.term) != self.own_term).and_then(|owner| owner.release);
        release.is_some_and(|release| release.is_witnessed && release.cause == Some(ReleaseCause::Failure))
    }

    /// Returns the reason to replace this owner, or else the verdict that says why it stays.
    fn trigger(&self, now: Tick, owner: &Owner, standing: &Standing) -> Result<Trigger, Verdict> {
        if let Some(release) = owner.release {
            let wait = match release.cause {
                Some(ReleaseCause::Failure) => self.config.silence.saturating_sub(SILENCE_MIN),
                Some(ReleaseCause::Failback) => FAILBACK_WAIT + self.silence.threshold(),
                Some(ReleaseCause::Operator) => return Err(Verdict::NoOwner),
                None => return Err(Verdict::JustReleased),
            };
            return if now.since(release.at) >= wait { Ok(Trigger::Released) } else { Err(Verdict::JustReleased) };
        }
        if self.silence.is_long_enough() {
            return self.missing_votes(now).map(|_| Trigger::Silent).ok_or(Verdict::VotesLand);
        }
        match owner.unhealthy_since {
            None => Err(Verdict::OwnerSpeaks),
            Some(_) if standing.is_unfit => Err(Verdict::BothUnfit),
            // Votes and blocks that were lost while the store was down are not the owner's fault.
            Some(since) if now.since(since) < self.config.silence || self.silence.failed_lately(now) => {
                Err(Verdict::OwnerMayRecover)
            }
            Some(_) => Ok(Trigger::Unhealthy),
        }
    }

    fn missing_votes(&self, now: Tick) -> Option<Missing> {
        self.votes.missing(now, self.silence.confirmed_at(), self.silence.threshold(), &self.config)
    }

    /// Returns the term to take over from and why, if it is time to. A failed attempt is repeated after a while.
    pub fn decide(&mut self, now: Tick, standing: &Standing) -> Option<(Term, Trigger)> {
        let Verdict::Promote(term, trigger) = self.verdict(now, standing) else { return None };
        self.promotions.retain(|(at, _)| now.since(*at) < HOUR);
        // Only the first attempt against an owner counts against the budget.
        if self.owner.as_mut()?.tried.replace(now).is_none() {
            self.promotions.push_back((now, trigger));
        }
        Some((term, trigger))
    }

    /// Returns the owner's term if a probe is to be sent now. It is answered by `probed` or `probe_failed`.
    pub fn probe_due(&mut self, now: Tick) -> Option<Term> {
        let term = self.owner?.term;
        self.next_probe().filter(|at| *at <= now)?;
        self.silence.sent(now);
        Some(term)
    }

    fn next_probe(&self) -> Option<Tick> {
        match self.owner?.release {
            Some(Release { cause: Some(_), .. }) if self.silence.store_answers() => None,
            release => Some(self.silence.next_probe(release.is_some())),
        }
    }

    /// Returns when `probe_due` or `decide` should be called next.
    pub fn next_deadline(&self, now: Tick) -> Tick {
        let latest = now + BEAT_EVERY;
        self.next_probe().filter(|at| *at > now).map_or(latest, |at| at.min(latest))
    }

    /// Returns how much of the hourly budget is left.
    pub fn promotions_left(&self, now: Tick) -> usize {
        let spent = self.promotions.iter().filter(|(at, _)| now.since(*at) < HOUR).count();
        self.config.promotions_per_hour_max.saturating_sub(spent)
    }

    /// Returns how long the owner has been silent while the store was answering.
    pub fn silent_for(&self) -> Option<Duration> {
        self.owner.filter(|owner| owner.release.is_none()).map(|_| self.silence.counted())
    }
}

/// Covers one heartbeat that times out on a dead etcd member and is repeated on the next member.
const SILENCE_MIN: Duration = Duration::from_millis(500);
/// How long a primary that asked for the identity gets to claim it.
const FAILBACK_WAIT: Duration = Duration::from_secs(3);
/// Is shorter than the time after which an owner whose chain stands still stops its heartbeat.
const HALTED_AFTER: Duration = Duration::from_secs(3);
const HOUR: Duration = Duration::from_secs(3600);
