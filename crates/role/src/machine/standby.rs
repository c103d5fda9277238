//! The standby's loop, which is the only path to a claim: it reads the store, asks the policy, and begins an attempt.

use {
    super::*,
    attempt::Step,
    tandem_monitor::observation::{Condition, OwnerEvidence},
};

impl Machine {
    /// Serves the operator's command if there is one, and otherwise follows the policy. `is_fresh` says that the store
    /// has just been read.
    pub(super) fn stand_by(&mut self, is_fresh: bool) {
        if !self.is_standing_by() || self.serve_takeover() || self.serve_silence() || self.now < self.store.retry_at {
            return;
        }
        let Some(identity) = self.identity.filter(|_| !self.store.is_opening) else { return };
        // A primary's start ends with an attempt, even if that only reports why it stands by.
        let must_report = self.is_starting && self.config.role == ConfiguredRole::Primary;
        let reason = match self.decide() {
            Decision::Claim(reason) | Decision::Ask(reason) => reason,
            Decision::Wait(Wait::HoldDown) => return,
            Decision::Wait(wait @ Wait::Unreadable) => return self.log_once(&wait.to_string()),
            Decision::Wait(_) if must_report => Reason::Restart,
            Decision::Wait(_) => return self.is_starting &= !is_fresh,
        };
        // A start goes on to its attempt, so that a quarantine ends it.
        let is_distrusted = self.quarantine().is_some() && reason != Reason::Restart;
        let candidate = self.chain.candidate;
        if self.observed.lacks_identity_key || is_distrusted || !self.is_caught_up() {
            return;
        }
        if let Some(objection) = self.node_objection(&identity, &candidate) {
            // An account that does not exist can still be created, so the node waits for it.
            let exists = candidate.vote_account_node.and(candidate.node_at_tip).is_some();
            let is_anothers = must_report && exists && !candidate.names(&identity);
            if is_anothers && self.config.store_is_exclusive && !candidate.is_staked {
                (self.config.role, self.is_starting) = (ConfiguredRole::Secondary, false);
                self.standby_identity = identity;
                self.out.push(Effect::SwitchNodeIdentity(NodeIdentity::StandbyAs(identity)));
                self.log_once(&format!("{}, so this node is a spare until set-identity", objection.reason));
                return self.follow_vote_account();
            }
            self.log_once(&objection.to_string());
            if is_anothers {
                self.exit_now(ExitStatus::Refused, objection.to_string());
            }
            return;
        }
        self.out.extend(reason.is_automatic().then_some(Effect::Promotion));
        // The probe that has found the owner dead has also confirmed its term, so the last poll is as good as a read.
        self.begin_attempt(identity, Some(reason), is_fresh || reason == Reason::OwnerSilent);
    }

    /// Returns what the policy wants, by the latest read of the store and the monitor's evidence.
    pub fn decide(&self) -> Decision {
        let Some((facts, _)) = &self.store.facts else { return Decision::Wait(Wait::NotRead) };
        if self.commands.silence.is_some() && facts.directives.is_ok() {
            return Decision::Wait(Wait::Silenced);
        }
        let record = facts.owner.as_ref();
        let evidence = record.and_then(|record| self.evidence(record));
        decide(&Situation {
            config: &self.config,
            owner: record.map_or(Owner::Nobody, |record| self.identify(record)),
            release: record.and_then(legacy::release_cause).map(|it| evidence.and_then(|it| it.release).unwrap_or(it)),
            directives: facts.directives.as_ref().ok(),
            is_starting: self.is_starting,
            observed: Observation { owner: evidence, ..self.observed },
        })
    }

    /// Returns true if an operator has started this process, and it has not decided yet whether to claim for that.
    pub fn is_start_pending(&self) -> bool {
        self.is_starting && !self.config.is_self_restart
    }

    /// Returns the monitor's evidence if it is about this owner. It does not watch the owners of other identities.
    pub(super) fn evidence(&self, record: &OwnerRecord) -> Option<OwnerEvidence> {
        self.observed.owner.filter(|seen| seen.term == record.term && record.moved_to.is_none())
    }

    pub(super) fn identify(&self, record: &OwnerRecord) -> Owner {
        let is_namesake = record.host == self.config.host;
        // A copied ledger lists the runs of the machine that it came from, so the name must match too.
        let is_listed = is_namesake && self.dead_runs.contains(&record.instance);
        let has_ended = record.released || self.config.store_is_exclusive || record.moved_to.is_some();
        // etcd can apply a dead process's last writes seconds late.
        let has_outlived_writes = |it: OwnerEvidence| it.heard_at.is_some() && it.lasted >= self.config.store_timeout;
        match (self.store.last_term, self.evidence(record)) {
            (Some((term, why, at)), _) if (term, self.instance) == (record.term, record.instance) => {
                Owner::ThisProcess(why, self.now.since(at))
            }
            _ if record.instance == self.instance => Owner::ThisProcess(Interruption::ClaimUnanswered, Duration::ZERO),
            _ if record.machine.as_ref().map_or(is_listed, |_| record.machine == self.machine_id) => Owner::EarlierRun,
            _ if self.store.successor.as_ref().is_some_and(|it| it.term == record.term) => Owner::Successor,
            // The machine's id is lost with its ledger folder, and another machine can have the same name.
            (_, seen) if is_namesake && (has_ended || seen.is_some_and(|it| it.is_dead)) => Owner::EarlierRun,
            (_, seen) if is_namesake && !seen.is_some_and(has_outlived_writes) => Owner::Namesake,
            _ => Owner::Other(record.preference),
        }
    }

    /// Returns true if this node waits for something that the owner does, or fails to do.
    pub fn watches_owner(&self) -> bool {
        match &self.state {
            State::Attempt(attempt) => matches!(attempt.step, Step::Asking | Step::AwaitingRelease),
            State::StepDown(_) => self.store.successor.is_some(),
            _ => self.is_standing_by() && self.identity.is_some(),
        }
    }

    pub(super) fn poll_store(&mut self) {
        if !self.watches_owner() || self.store.is_opening {
            return self.store.poll_at = None;
        } else if self.store.is_reading {
            return;
        }
        // The watch reports a release. A poll that is in flight then delays the claim, so a slow store gets fewer.
        let interval = match self.state {
            State::Attempt(_) => self.config.release_poll + 4 * self.observed.latency,
            _ if self.store.successor.is_some() || self.commands.answer_by.is_some() => 4 * self.config.release_poll,
            _ => self.config.standby_poll,
        };
        self.store.poll_at = self.store.poll_at.into_iter().chain([self.now + interval]).min();
        if self.store.poll_at <= Some(self.now) {
            self.read_store();
        }
    }

    /// Reads the store, or first opens it if that has failed before.
    pub(super) fn read_store(&mut self) {
        let Some(identity) = self.identity.filter(|_| !self.store.is_opening) else { return };
        if self.store.has_open_failed {
            return self.open_store_of(identity);
        }
        let read = ReadId(self.store.read.0.0 + 1);
        (self.store.read, self.store.is_reading) = ((read, self.newest_known_vote()), true);
        self.store.poll_at = Some(self.now + self.config.standby_poll);
        self.out.push(Effect::ReadStore { read });
    }

    pub(super) fn store_read(&mut self, read: ReadId, stored: StoreFacts) {
        let facts = self.remember(stored);
        if read == self.store.read.0 {
            self.check_history(&facts);
            self.note_silence(&facts);
            (self.store.facts, self.store.is_reading) = (Some((facts.clone(), self.store.read.1)), false);
            self.note_successor(&facts);
            self.attempt_read();
        }
        self.takeover_read(&facts);
        self.active_read(&facts);
    }

    /// Remembers the store's own content, because a file may be removed. Returns the facts with that file merged.
    pub(super) fn remember(&mut self, facts: StoreFacts) -> StoreFacts {
        let last_vote = self.store.seen.last_vote.max(facts.last_vote);
        self.store.seen = SeenState { last_vote, watermark: facts.watermark, is_loss_accepted: facts.accepted };
        let owner = facts.owner.as_ref().map(|owner| (owner.term, owner.released));
        self.store.newest_owner = self.store.newest_owner.max(owner.unwrap_or_default());
        facts.after_merge()
    }

    /// Handles a hint about the owner record. Believing a wrong one costs a moment of liveness, and never safety.
    pub(super) fn owner_changed(&mut self, owner: Option<&OwnerRecord>) {
        match owner {
            Some(new) if self.term().is_some_and(|term| new.term > term) => self.fenced(owner, &describe_owner(owner)),
            Some(new) => self.note_owner((new.term, new.released)),
            None if self.role() == RoleState::Active => self.read_store(),
            None => self.store.poll_at = Some(self.now),
        }
    }

    pub(super) fn note_observation(&mut self, observed: Observation) {
        self.observed = observed;
        observed.owner.into_iter().for_each(|it| self.note_owner((it.term, it.condition == Condition::Released)));
    }

    fn note_owner(&mut self, owner: (Term, bool)) {
        if owner > self.store.newest_owner && self.watches_owner() {
            self.store.newest_owner = owner;
            self.read_store();
        }
    }

    /// Logs why this node does not claim by itself, once for each cause.
    pub(super) fn log_once(&mut self, why: &str) {
        let cause = why.replace(|letter: char| letter.is_ascii_digit(), "");
        if std::mem::replace(&mut self.store.logged, cause) != self.store.logged {
            self.enter(State::Standby, why);
        }
    }
}

/// Returns true for agave and for the owner of another identity, whose heartbeats the monitor cannot see.
pub(super) fn is_unmonitored(owner: &OwnerRecord) -> bool {
    tandem_fence::agave_keys::is_agave(owner) || owner.moved_to.is_some()
}
