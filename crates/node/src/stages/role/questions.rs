//! Handles the requests of `validator failover` that only the role stage can answer.

use {
    super::{
        RoleStage,
        chain::{self, OfferedKey},
    },
    tandem_admin::store_inspector::{self, FailoverRequest, report},
    tandem_env::exit::Failure,
    tandem_failover::inputs::{StoreCommand, VotingInput},
};

impl RoleStage {
    /// Answers a request of `validator failover`. The reply is dropped if the client has disconnected.
    pub(super) fn question(&self, question: FailoverRequest) -> Result<(), Failure> {
        let machine = self.driver.machine();
        match question {
            FailoverRequest::Plan { identity, facts, known_vote, reply } => {
                let brought = identity.as_ref().map(OfferedKey::Name);
                let candidate = chain::candidate(&self.io.shared, &self.io.keyring, brought);
                let identity = identity.or(machine.identity()).or(candidate.vote_account_node).unwrap_or_default();
                let plan = self.driver.plan(&identity, &candidate, &facts, known_vote);
                let mut report = report::PlanReport::of(identity, &plan);
                if !self.io.keyring.knows_identity(&identity) {
                    let note = "take the identity's keypair from the command, because it is not on this node";
                    report.steps.insert(0, report::Step::note(note));
                }
                let standing = self.io.shared.node_state.standing.load();
                let uncounted = standing.as_ref().filter(|standing| !standing.counts);
                report.warnings.extend(uncounted.map(|standing| {
                    let reason = standing.reason.as_deref().unwrap_or("the cause is no longer known");
                    let remedy = standing.remedy.as_deref().unwrap_or_default();
                    format!(
                        "its votes would not count in epoch {}, on any machine: {reason} — {remedy}",
                        standing.epoch
                    )
                }));
                drop(reply.send(report));
            }
            FailoverRequest::RecoveryOverride { recovery_override, reply } => {
                if let Some(term) = machine.term() {
                    let refused = Failure::refused(format!(
                        "this node owns the identity (term {term}): there is nothing to recover"
                    ));
                    drop(reply.send(Err(refused.remedy("run it on the machine that stands by"))));
                    return Ok(());
                }
                let reply = Box::new(move |done: Result<_, _>| {
                    drop(reply.send(done.map_err(store_inspector::recovery_failure)))
                });
                let recovery_override = VotingInput::Store(StoreCommand::RecoveryOverride { recovery_override, reply });
                return self.io.out.voting.send(recovery_override);
            }
            FailoverRequest::Recovery { reply } => drop(reply.send(machine.recovery())),
        }
        Ok(())
    }
}
