//! Performs and checks the effects of a simulated node's failover logic, such as claiming the identity or exiting.

use {
    super::Output,
    crate::{event::NodeEvent, world::World},
    tandem_failover::{RoleCounter, VoterInput},
    tandem_role::event::RoleState,
};

impl World {
    pub(super) fn perform_role(&mut self, node: usize, output: Output) {
        match output {
            Output::Post(what) => {
                if let NodeEvent::Voter(VoterInput::Prepare(_)) = &what
                    && let Some(process) = self.process(node)
                {
                    process.seen.prepared = true;
                }
                self.post(node, what);
            }
            Output::Adopted(source) => {
                self.count("towers from the chain");
                if let Some(process) = self.process(node) {
                    process.seen.source = Some(source);
                }
            }
            Output::Asks(term) => self.check_takeover(node, term),
            Output::Claims(term) => {
                self.check_takeover(node, term);
                // Votes that the node sees after this are checked when it unlocks its keys.
                let Some(process) = self.process(node) else { return };
                let chain_status = process.role.chain_status();
                process.seen.vote_at_claim = chain_status.own_vote_on_chain.max(chain_status.own_vote_in_gossip);
                process.seen.tip_at_claim = chain_status.tip;
                process.seen.claim_out = true;
                self.check_claim(node);
                // An operator who migrates stops the old validator first.
                self.before = None;
            }
            Output::Unlocked(permit) => self.check_unlock(node, permit.term()),
            Output::GossipsAs(name) => {
                let Some(process) = self.process(node) else { return };
                if Some(name) != process.role.machine().identity() && process.keyring.is_unlocked() {
                    self.oracle.violate("locked first", format!("node {node} speaks as another while unlocked"));
                }
            }
            Output::Alarm => {
                self.count("alarms");
                if !self.oracle.has_lost_history() && !self.profile.twin {
                    self.oracle
                        .violate("no false alarm", format!("node {node} takes its own identity's votes for a twin's"));
                }
            }
            Output::Count(RoleCounter::AutomaticPromotions) => self.count("automatic promotions begun"),
            // Quarantines are counted where they arrive.
            Output::Count(RoleCounter::Quarantines) => {}
            Output::Answer(request, outcome, unlocked) => {
                self.note_answer(node, request, outcome.as_ref().is_ok_and(|report| report.other_owner.is_none()));
                self.answered(node, request, outcome, unlocked);
            }
            Output::End(status) => {
                self.note(node, "exit", u64::from(status.code()));
                self.count("exits");
                if self.hosts[node].process.as_ref().is_some_and(|process| process.keyring.is_unlocked()) {
                    self.oracle.violate("locked first", format!("node {node} ended with its keys unlocked"));
                }
                self.end(node);
            }
            Output::Transition(transition) => {
                self.note(node, &transition.to_string(), transition.term.map_or(0, |term| term.0));
                match (transition.from, transition.to) {
                    (RoleState::Standby, RoleState::Acquired) => self.check_new_owner(node, &transition),
                    (RoleState::CaughtUp, RoleState::Active) => self.count("takeovers"),
                    (RoleState::Active, RoleState::Locked) => self.count("stopped at once (fenced, store lost)"),
                    (RoleState::Active, RoleState::HaltLead) => self.count("polite step-downs"),
                    _other => {}
                }
            }
        }
    }
}
