//! Checks that failover happens when it is needed, and only then. If etcd is up, a machine could safely vote, and no
//! operator has stopped voting, then the validator must vote within a bounded time. While its votes land, the identity
//! must move to another machine only on request.
//!
//! The checks go by the faults that the simulator has injected, not by the machines' own, possibly wrong, diagnosis.

use {
    crate::{
        event::VoteLoss,
        time::{SECOND, Time},
        world::World,
    },
    tandem_role::{ConfiguredRole, Failback, event::RoleState},
    tandem_types::{Slot, Term},
};

pub(super) struct Property {
    /// The time since which no machine has voted, although one could have.
    owed_since: Time,
    /// The time since which the voting machine's votes have been lost, although another machine could vote.
    failing_since: Time,
    /// When a vote last reached the cluster from a machine without a fault.
    voted_at: Time,
    /// When the cluster last stood still, or lockouts last kept the identity from voting.
    hindered_at: Time,
    /// The last time at which the votes of more than one machine could not reach the cluster.
    all_failed_at: Option<Time>,
    /// For each machine, the last time at which the network dropped its votes or cut it off.
    faulty_at: Vec<Option<Time>>,
    /// The machine on which an operator ran `validator exit`, and when. Cleared once it owns the identity again.
    exited: Option<(usize, Time)>,
    /// The cluster's newest block when an operator last asked for a planned handover.
    handover_after: Slot,
}

impl Property {
    /// Returns the liveness checker for a new simulation with this many machines.
    pub fn new(machines: usize) -> Self {
        let faulty_at = vec![None; machines];
        Self {
            owed_since: 0,
            failing_since: 0,
            voted_at: 0,
            hindered_at: 0,
            all_failed_at: None,
            faulty_at,
            exited: None,
            handover_after: 0,
        }
    }

    /// Notes that an operator has run `validator exit` on the machine that owns the identity.
    pub fn note_exit(&mut self, node: usize, now: Time) {
        self.exited = Some((node, now));
    }

    /// Notes that an operator asks for a planned handover while this slot is the cluster's newest.
    pub fn note_handover(&mut self, tip: Slot) {
        self.handover_after = tip;
    }

    fn has_exited(&self, node: usize) -> bool {
        self.exited.is_some_and(|(exited, _)| exited == node)
    }
}

impl World {
    /// Checks that the identity has not gone too long without voting while some machine could have voted.
    pub(super) fn check_property(&mut self) {
        self.note_faults();
        let (now, owner) = (self.now, self.stored_owner());
        let Some(run) = &self.unattended else { return };
        let last_owner = owner.as_ref().map_or(0, |(node, _)| *node);
        // Without automatic failover, and after `validator exit`, the identity stays on its machine.
        let may_move = self.hosts[0].spec.auto.is_some() && !run.property.has_exited(last_owner);
        let could_vote = (0..self.hosts.len()).any(|node| self.is_able(node) && (may_move || node == last_owner));
        let is_owed = could_vote
            && now >= self.etcd.no_leader_until
            && !run.wants_silence
            && now - run.property.hindered_at >= SETTLE;
        let is_failing = self.running_owner().is_some_and(|node| self.is_faulty(node));
        let in_turns = run.property.all_failed_at.is_some_and(|at| now - at < 2 * RETRY_DELAY_MAX);
        let slack = 16 * self.profile.store_latency + if self.alpenglow.is_some() { 0 } else { TOWER_SLACK };
        let is_partial = run.machines.iter().any(|machine| machine.vote_loss == VoteLoss::Most);
        let detected_within = FAILING_MAX + if is_partial { PARTIAL_LOSS_SLACK } else { 0 };
        let Some(property) = self.unattended.as_mut().map(|run| &mut run.property) else { return };
        property.owed_since = if is_owed && !is_failing { property.owed_since.max(property.voted_at) } else { now };
        property.failing_since = if is_owed { property.failing_since.max(property.voted_at) } else { now };
        let (owed, failing) = (now - property.owed_since, now - property.failing_since);
        let failing_max = detected_within + if in_turns { RETRY_DELAY_MAX + detected_within } else { 0 };
        if owed > SILENT_MAX + slack || failing > failing_max + slack {
            let what = format!("no vote has counted for {} s although a machine could vote", failing / SECOND);
            self.oracle.violate("always votes", format!("{what}; the store has {owner:?}"));
        }
        if now > RUN_MAX {
            self.count("runs without help that never settled");
            self.done = true;
        }
    }

    /// Notes that a machine sends a vote.
    pub(super) fn note_vote(&mut self, node: usize) {
        let (now, is_faulty) = (self.now, self.is_faulty(node));
        let Some(run) = self.unattended.as_mut().filter(|_| !is_faulty) else { return };
        run.property.voted_at = now;
    }

    /// Checks that a machine has a valid reason to request or take the identity from the owner of `term`.
    pub fn check_takeover(&mut self, node: usize, term: Term) {
        let (Some(run), Some(process)) = (&self.unattended, &self.hosts[node].process) else { return };
        let config = &self.hosts[node].spec.config;
        let reclaims = config.role == ConfiguredRole::Primary && config.failback == Failback::Preferred;
        // Two machines can decide to replace an owner at once. The store refuses the second, so it changes nothing.
        let is_too_late = self.stored_owner().is_some_and(|(_, record)| record.term > term);
        if !process.requests.is_empty() || is_too_late {
            return;
        }
        let is_recent = |at: Time| self.now - at < EVIDENCE_LASTS;
        let has_no_fault = |owner: &usize| {
            !run.property.faulty_at[*owner].is_some_and(is_recent)
                && (self.alpenglow.is_some() || !is_recent(run.property.hindered_at))
        };
        let last_owner = self.stored_owner().map(|(owner, _)| owner);
        let what = if run.wants_silence {
            "although an operator has asked for silence"
        } else if reclaims && process.seen.claimed.is_none() {
            return;
        } else if last_owner.is_some_and(|owner| owner != node && run.property.has_exited(owner)) {
            "after `validator exit` on the owner"
        } else if self.running_owner().filter(has_no_fault).is_some_and(|owner| owner != node) {
            "from an owner without a fault"
        } else {
            return;
        };
        self.oracle.violate("stable owner", format!("node {node} takes the identity unasked {what}"));
    }

    /// Checks that some machine has begun a block in each of our leader slots since a planned handover was requested.
    pub(super) fn check_blocks(&mut self) {
        // A machine that stands for 0.2.0 releases the identity, and may lose a window.
        if self.hosts.iter().any(|host| !host.spec.has_machine_id) {
            return;
        }
        let Some(after) = self.unattended.as_ref().map(|run| run.property.handover_after) else { return };
        let own = (after + 1..self.tip_slot()).filter(|slot| self.profile.leads(*slot));
        let lost: Vec<Slot> = own.filter(|slot| !self.oracle.slots_led.contains(slot)).collect();
        if !lost.is_empty() {
            self.oracle.violate("handover", format!("a planned handover has lost the leader slots {lost:?}"));
        }
    }

    /// Returns true if the identity votes and every machine could take over.
    pub(super) fn has_recovered(&self) -> bool {
        let Some(run) = &self.unattended else { return false };
        self.now - run.property.voted_at < SECOND
            && self.now - run.property.hindered_at >= SETTLE
            && self.now >= self.etcd.no_leader_until + SETTLE
            && self.running_owner().is_some()
            && (0..self.hosts.len()).all(|node| self.is_able(node))
    }

    fn note_faults(&mut self) {
        let faulty: Vec<usize> = (0..self.hosts.len()).filter(|node| self.is_faulty(*node)).collect();
        let is_locked_out = self.alpenglow.is_none() && self.bound_until() >= self.tip_slot();
        let owner_boot = self.running_owner().and_then(|node| Some(self.hosts[node].process.as_ref()?.boot));
        let Some(run) = &mut self.unattended else { return };
        run.property.exited.take_if(|(_, at)| owner_boot > Some(*at));
        faulty.iter().for_each(|node| run.property.faulty_at[*node] = Some(self.now));
        if faulty.len() > 1 {
            run.property.all_failed_at = Some(self.now);
        }
        if is_locked_out || self.now < run.halted_until {
            run.property.hindered_at = self.now;
        }
    }

    /// Returns the machine whose running process owns the identity and is not giving it up.
    fn running_owner(&self) -> Option<usize> {
        let (node, record) = self.stored_owner()?;
        let process = self.hosts[node].process.as_ref().filter(|process| process.instance == record.instance)?;
        (RoleState::Acquired..=RoleState::Active).contains(&process.role.machine().role()).then_some(node)
    }

    fn is_faulty(&self, node: usize) -> bool {
        let loses_votes = self.unattended.as_ref().is_some_and(|run| run.machines[node].vote_loss != VoteLoss::None);
        loses_votes || self.hosts[node].cluster_cut
    }

    /// Returns true if a machine has no fault, and has had the time to catch up.
    fn is_able(&self, node: usize) -> bool {
        let faulty_at = self.unattended.as_ref().and_then(|run| run.property.faulty_at[node]);
        self.hosts[node].process.as_ref().is_some_and(|process| self.now - process.boot >= WARM_UP)
            && faulty_at.is_none_or(|at| self.now - at >= SETTLE)
    }
}

/// The longest allowed time without a vote when the vote store shows that no running process owns the identity.
const SILENT_MAX: Time = 6 * SECOND;
/// The longest allowed time without a landed vote while the voting machine runs but the network drops its votes.
const FAILING_MAX: Time = 18 * SECOND;
/// The extra time if some votes still land, because a gap that holds our own windows may not span three other leaders.
const PARTIAL_LOSS_SLACK: Time = 8 * SECOND;
/// The longest backoff between takeovers when no machine's votes land and the machines take turns trying to vote.
const RETRY_DELAY_MAX: Time = 32 * SECOND;
/// The extra time allowed for a failover under Tower BFT, where a lost vote shows only after several more blocks.
const TOWER_SLACK: Time = 10 * SECOND;
/// How long after a fault a takeover still counts as justified, because recent blocks still lack our votes.
const EVIDENCE_LASTS: Time = 25 * SECOND;
const WARM_UP: Time = 11 * SECOND;
const SETTLE: Time = 3 * SECOND;
const RUN_MAX: Time = 600 * SECOND;
