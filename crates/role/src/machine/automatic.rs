//! Connects the role machine with the policy: describes the situation, and starts a takeover that the policy wants.

use {
    super::{Machine, State, attempt::Trigger},
    crate::{
        auto::Observation,
        config::ConfiguredRole,
        event::Candidate,
        policy::{self, Decision, Interruption, Owner, Reason, Situation},
    },
    std::time::Duration,
    tandem_coordination::legacy,
    tandem_fence::records::{OwnerRecord, ReleaseCause},
    tandem_types::MonoTime,
};

impl Machine {
    /// Sets how long a store call takes, so that a machine at a distance gets the time for its part of a handover.
    pub fn set_store_latency(&mut self, latency: Duration) {
        self.store_latency = latency;
    }

    /// Sets whether the identity's keypair is on this machine. Without it only `set-identity` can take over.
    pub fn set_has_identity_key(&mut self, has_key: bool) {
        self.has_identity_key = has_key;
    }

    /// Returns what the policy wants for this owner record. Evidence about the owner of another term is left out.
    pub fn decide(&self, now: MonoTime, record: Option<&OwnerRecord>, observed: Option<Observation>) -> Decision {
        let observed = observed.filter(|seen| record.is_some_and(|record| record.term == seen.term));
        let stored = record.and_then(legacy::release_cause);
        policy::decide(&Situation {
            config: &self.config,
            owner: record.map_or(Owner::Nobody, |record| self.identify(now, record)),
            release: stored.map(|cause| observed.and_then(|seen| seen.release).unwrap_or(cause)),
            is_starting: self.is_starting,
            latency: self.store_latency,
            observed,
        })
    }

    /// Returns true if a takeover may begin now. One that has failed is repeated after a pause.
    pub fn may_try(&self, now: MonoTime) -> bool {
        self.is_standing_by() && now >= self.retry_at
    }

    /// Returns true if the record is from an earlier process on this ledger, which has therefore ended.
    pub(super) fn is_earlier_run(&self, record: &OwnerRecord) -> bool {
        match record.machine {
            Some(_) => record.machine == self.machine_id && record.instance != self.instance,
            // A copied ledger lists the runs of the machine that it came from, so the host name must match too.
            None => record.host == self.config.host && self.dead_runs.contains(&record.instance),
        }
    }

    fn identify(&self, now: MonoTime, record: &OwnerRecord) -> Owner {
        if self.is_earlier_run(record) {
            return Owner::EarlierRun;
        }
        if let Some(successor) = self.successor.as_ref().filter(|successor| successor.term == record.term) {
            return Owner::Successor(successor.silent_for);
        }
        if record.instance != self.instance {
            return Owner::Other { has_same_name: record.host == self.config.host, preference: record.preference };
        }
        match self.last_term {
            Some((term, interruption, at)) if term == record.term => Owner::ThisProcess(interruption, now.since(at)),
            _ if self.is_claim_unresolved && !record.released => {
                Owner::ThisProcess(Interruption::ClaimUnanswered, Duration::ZERO)
            }
            _ => Owner::ThisProcess(Interruption::SteppedDown(ReleaseCause::Failure), Duration::MAX),
        }
    }

    /// Takes the identity again if this machine had it last and the policy wants that.
    pub(super) fn resume(&mut self, record: Option<&OwnerRecord>) {
        let is_ours = record.is_some_and(|record| record.instance == self.instance || self.is_earlier_run(record));
        let is_secondary = self.config.role == ConfiguredRole::Secondary;
        self.is_starting &= is_ours || !is_secondary;
        let (Decision::Claim(reason), Some(identity)) = (self.decide(self.now, record, None), self.identity) else {
            return;
        };
        // A primary that starts does not wait for a poll; see `standby_chain`.
        if !self.has_identity_key || reason == Reason::Restart && !is_secondary {
            return;
        }
        match self.node_objection(&identity, &self.chain.candidate) {
            None => self.begin_attempt(identity, Trigger::Policy(reason, None), None),
            Some(objection) => self.log_objection(&objection),
        }
    }

    /// Starts an automatic failover.
    pub(super) fn promote(&mut self, trigger: Trigger, candidate: Candidate) {
        self.chain.candidate = candidate;
        let (State::Standby, Some(identity)) = (&self.state, self.identity) else { return };
        match self.node_objection(&identity, &candidate) {
            None => self.begin_attempt(identity, trigger, None),
            Some(objection) => self.enter(State::Standby, &format!("no automatic failover: {objection}")),
        }
    }
}
