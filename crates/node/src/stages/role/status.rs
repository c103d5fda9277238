//! Publishes the node's status, ten times a second and before each reply to an admin request.

use {
    super::{
        RoleStage,
        wires::{News, Reply},
    },
    std::{
        sync::{Arc, atomic::Ordering::Relaxed},
        time::Duration,
    },
    tandem_admin::{
        AdminError,
        status::{FailoverStatus, NodeStatus, StepDownReport, TwinReport},
    },
    tandem_env::{exit::Failure, unix_nanos},
    tandem_producer::block_source::Service,
    tandem_role::event::{HandoverReport, Refused, RefusedKind, RoleState, Transition},
    tandem_types::{Slot, Tick},
};

impl RoleStage {
    pub(super) fn publish_status(&mut self, now: Tick) {
        let (machine, wires) = (self.shell.machine(), &self.wires);
        let views = &wires.shared.views;
        let chain = views.chain.load();
        let status = self.shell.chain_status();
        let identity = wires.vault.node().pubkey();
        let mut node = NodeStatus {
            role: machine.role().to_string(),
            identity: identity.to_string(),
            pair_identity: machine.identity().map(|identity| identity.to_string()),
            vote_account: views.vote_account.map(|account| account.to_string()),
            term: machine.term().map(|term| term.0),
            tip: chain.processed.slot(),
            cluster_tip: views.cluster_tip.load(Relaxed).max(chain.processed.slot()),
            slots_behind: Some(status.slots_behind).filter(|slots| *slots != u64::MAX && !status.is_deaf),
            caught_up: self.shell.is_caught_up() && !status.is_deaf,
            root: views.root.load(Relaxed),
            confirmed: chain.confirmed.slot(),
            last_vote: self.shell.last_vote(),
            next_leader_slot: self.next_leader_slot(chain.processed.slot()),
            peers: views.peers.load().len(),
            store: wires.store_name.clone(),
            objection: self.shell.objection().map(str::to_owned),
            quarantine: machine.reported_quarantine().map(str::to_owned),
            awaited_stake: views.awaited_stake.load().as_deref().copied(),
            standing: views.standing.load().as_deref().cloned(),
            twin: self.twin_report(now),
            last_handover: wires.last_handover.clone(),
            last_step_down: wires.last_step_down.clone(),
            vote_path: views.vote_path.report(),
            counters: views.counters.all(),
            failover: self.failover_status(now),
            problems: views.figures.problems.all(),
            disks: views.figures.disks.load().to_vec(),
            block_engine: self.wires.shared.leading.status(Service::Engine),
            bam: self.wires.shared.leading.status(Service::Bam),
            earnings: views.figures.earnings.report(),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            commit: self.commit.map(str::to_owned),
            health: Default::default(),
            absent_machines: Vec::new(),
            owner: None,
            etcd: views.figures.health_inputs.etcd.load().as_deref().cloned(),
            feature_settings: Some(views.chain.load().processed.forks().feature_settings().describe()),
            pair_link: views.figures.health_inputs.link.load().as_deref().cloned(),
            is_serving: false,
        };
        // `validator reload` can change the endpoints.
        if let Some(etcd) = node.etcd.as_ref().filter(|etcd| !etcd.members.is_empty()) {
            let endpoints: Vec<&str> = etcd.members.iter().map(|member| member.endpoint.as_str()).collect();
            node.store = format!("etcd {}", endpoints.join(","));
        }
        self.add_health(now, &mut node);
        self.wires.shared.views.status.store(Arc::new(node));
    }

    fn twin_report(&self, now: Tick) -> Option<TwinReport> {
        let (reason, at) = self.wires.twin.as_ref()?;
        let ago = now.since(*at);
        (ago <= TWIN_SHOWN).then(|| TwinReport { reason: reason.clone(), seconds_ago: ago.as_secs() })
    }

    fn next_leader_slot(&self, tip: Slot) -> Option<Slot> {
        let identity = self.shell.machine().identity()?;
        let bank = self.wires.shared.views.chain.load().processed.clone();
        let epoch = bank.epoch();
        let first = bank.epoch_schedule().get_first_slot_in_epoch(epoch);
        let schedule = bank.leader_schedule(epoch)?;
        schedule.slots_of(&identity, (tip + 1).saturating_sub(first)).next().map(|index| first + index)
    }
}

impl RoleStage {
    /// Handles the transitions, replies and exit requests that the role driver queued in the last step.
    pub(super) fn tell(&mut self, now: Tick) -> Result<(), Failure> {
        for news in std::mem::take(&mut self.wires.news) {
            match news {
                News::Transition(transition) => {
                    // The successor's command returns about now, and a script may read this node's role next.
                    if transition.from == RoleState::Active {
                        self.status_at = now;
                    }
                    self.note(transition);
                }
                News::Answer(request, outcome) => {
                    let Some(reply) = self.wires.replies.remove(&request) else { continue };
                    self.answer(now, reply, outcome)?;
                }
                News::End(status, reason) => {
                    // The main thread reads from the status that there is nothing left to release.
                    self.publish_status(now);
                    self.wires.request_end(status, &reason);
                }
            }
        }
        Ok(())
    }

    fn answer(&mut self, now: Tick, reply: Reply, outcome: Result<HandoverReport, Refused>) -> Result<(), Failure> {
        let answer = match outcome {
            Ok(report) => {
                let identity = self.wires.vault.node().pubkey();
                let report = self.wires.stopwatch.report(&report, identity);
                if report.role == "ACTIVE" {
                    self.wires.last_handover = Some(report.clone());
                }
                Ok(report)
            }
            Err(Refused { kind, reason, mut remedy }) => {
                if kind == RefusedKind::Quarantined && self.wires.stopwatch.has_claimed() {
                    remedy = format!("{COPY_AGAIN}; otherwise {remedy}");
                }
                Err(AdminError { status: kind.exit_status().code(), reason, remedy: Some(remedy) })
            }
        };
        if self.wires.replies.is_empty() {
            self.wires.stopwatch.forget();
        }
        // Publish first, so that a client that reads the status after the reply sees the same state.
        self.publish_status(now);
        match answer {
            Ok(report) => return self.confirm(now, report, reply),
            // The client may have gone.
            Err(refusal) => drop(reply.send(Err(refusal))),
        }
        Ok(())
    }

    /// Records a role transition for the status fields `last_handover` and `last_step_down`.
    fn note(&mut self, transition: Transition) {
        let term = transition.term.map(|term| term.0);
        match (transition.from, transition.to) {
            (_, RoleState::Active) => self.became_active(),
            // No request is pending, so a later automatic takeover must start its own timing.
            (_, RoleState::Standby) if self.wires.replies.is_empty() => self.wires.stopwatch.forget(),
            (RoleState::Active | RoleState::HaltLead | RoleState::HaltVote, RoleState::Locked) => {
                let step_down = StepDownReport { term, why: transition.why, locked_unix_nanos: unix_nanos() };
                self.wires.last_step_down = Some(step_down);
            }
            (
                RoleState::Standby
                | RoleState::Acquired
                | RoleState::Recovered
                | RoleState::CaughtUp
                | RoleState::Active
                | RoleState::HaltLead
                | RoleState::HaltVote
                | RoleState::Locked,
                _,
            ) => {}
        }
    }

    /// Stores the report of the last takeover, including an automatic one such as a primary's reclaim.
    fn became_active(&mut self) {
        let identity = self.wires.vault.node().pubkey();
        let takeover = self.shell.machine().last_takeover();
        self.wires.last_handover = takeover.map(|report| self.wires.stopwatch.report(report, identity));
    }

    fn failover_status(&self, now: Tick) -> FailoverStatus {
        let Some(outlook) = self.shell.outlook(now, &self.wires) else { return FailoverStatus::default() };
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        FailoverStatus {
            auto: true,
            outlook: Some(outlook.explained),
            promotions_left: Some(outlook.promotions_left),
            owner_silent_ms: outlook.owner_silent_for.map(millis),
        }
    }
}

/// The usual cure when a claim is given back because a newer vote has appeared.
const COPY_AGAIN: &str = "agave can vote once more after its set-identity has returned: if you are switching from \
    agave, copy its vote history or tower file again and repeat this command";
/// The time for which the status shows a twin. It covers a twin's silence between claims, but lets a stopped one fade.
const TWIN_SHOWN: Duration = Duration::from_secs(600);
/// Replay this close to the cluster's tip counts as caught up, for roles and for health.
pub const CAUGHT_UP_SLOTS_MAX: u64 = 8;
