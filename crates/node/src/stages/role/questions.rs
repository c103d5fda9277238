//! Handles the requests of `validator failover` that only the role stage can answer.

use {
    super::{
        RoleStage,
        chain::{self, Brought},
    },
    tandem_admin::desk::{self, Question, report},
    tandem_env::exit::Failure,
    tandem_failover::orders::{PromiseInput, StoreCommand},
};

impl RoleStage {
    /// Answers a request of `validator failover`. The reply is dropped if the client has disconnected.
    pub(super) fn question(&self, question: Question) -> Result<(), Failure> {
        let machine = self.shell.machine();
        match question {
            Question::Plan { identity, facts, known_vote, reply } => {
                let brought = identity.as_ref().map(Brought::Name);
                let candidate = chain::candidate(&self.wires.shared, &self.wires.vault, brought);
                let identity = identity.or(machine.identity()).or(candidate.vote_account_node).unwrap_or_default();
                let plan = machine.plan(&identity, &candidate, &facts, known_vote);
                let mut report = report::PlanReport::of(identity, &plan);
                if !self.wires.vault.knows_identity(&identity) {
                    let note = "take the identity's keypair from the command, because it is not on this node";
                    report.steps.insert(0, report::Step::note(note));
                }
                let standing = self.wires.shared.views.standing.load();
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
            Question::Vouch { vouch, reply } => {
                if let Some(term) = machine.term() {
                    let refused = Failure::refused(format!(
                        "this node owns the identity (term {term}): there is nothing to recover"
                    ));
                    drop(reply.send(Err(refused.remedy("run it on the machine that stands by"))));
                    return Ok(());
                }
                let reply = Box::new(move |done: Result<_, _>| drop(reply.send(done.map_err(desk::not_vouched))));
                let vouch = PromiseInput::Store(StoreCommand::Vouch { vouch, reply });
                return self.wires.out.promise.send(vouch);
            }
            Question::Recovery { reply } => drop(reply.send(machine.recovery())),
        }
        Ok(())
    }
}
