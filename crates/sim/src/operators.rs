//! Simulates operators, who run `set-identity`, `failover recover` and `authorized-voter add`.

use {
    crate::{
        event::{Event, NodeEvent},
        fiber::{self, FiberOutput},
        keys::{next_identity_key, standby_key, voter_key},
        messages::FiberInput,
        time::{MS, SECOND},
        world::World,
    },
    tandem_failover::inputs::{RecoveryOverride, StoreCommand, VotingInput},
    tandem_role::event::{HandoverReport, RefusalKind, RequestId, RoleRefusal, RoleState},
    tandem_signer::Key,
    tandem_types::NUM_CONSECUTIVE_LEADER_SLOTS,
};

impl World {
    /// Performs a random operator command and schedules the next, until the fault phase ends.
    pub fn operator(&mut self) {
        if self.healed_at.is_some() {
            return;
        }
        let next = self.rng.between(500 * MS, 5 * SECOND);
        self.after(next, Event::Operator);
        let node = self.rng.index(self.hosts.len());
        if self.overlapping.is_some() && self.rng.permille(500) {
            return self.other_operator(node);
        }
        let require_tower = self.rng.permille(150);
        let contested = NodeEvent::SetIdentity { contested: true, require_tower };
        match self.rng.below(100) {
            0..55 => self.node_after(0, node, contested),
            55..75 => {
                // Two machines are asked to take over at once.
                let other = (node + 1) % self.hosts.len();
                self.node_after(0, node, contested);
                let delay = self.rng.below(30 * MS);
                self.node_after(delay, other, NodeEvent::SetIdentity { contested: true, require_tower: false });
            }
            75..87 => self.node_after(0, node, NodeEvent::SetIdentity { contested: false, require_tower: false }),
            87..94 => self.node_after(0, node, NodeEvent::Shutdown),
            _ => self.recover(),
        }
    }

    /// Runs `set-identity` on a node, with the staked identity if `contested`, and otherwise with its standby key.
    pub fn set_identity(&mut self, node: usize, contested: bool, require_tower: bool) {
        // The vote account's identity may differ between the tip and the root. A refusal names the right one.
        let goes_by_root = self.healed_at.is_some() || self.rng.permille(200);
        let root = self.process(node).map_or(0, |process| process.view.root);
        let named_at = if goes_by_root { root } else { self.tip_slot() };
        let keypair = if contested { self.chain.account.identity_key(named_at) } else { standby_key(node) };
        let Some(process) = self.process(node) else { return };
        let request = process.role.next_request();
        process.requests.insert(request);
        process.seen.claim_out = false;
        process.seen.is_silenced |= !contested;
        if require_tower && process.role.machine().role() == RoleState::Standby {
            process.seen.insists = Some(request);
        }
        self.note_command(node, request, contested);
        self.note(node, "set-identity", u64::from(contested));
        let flags = tandem_failover::IdentityFlags { require_tower, may_adopt: false };
        let keypair = Key::in_keystore(&self.hosts[node].signer, keypair);
        self.role(node, |driver, now, io| driver.set_identity(now, request, keypair, flags, io));
    }

    /// Checks that an operator's request is answered only once, and that the answer matches the node's state.
    pub fn answered(
        &mut self,
        node: usize,
        request: RequestId,
        outcome: Result<HandoverReport, RoleRefusal>,
        unlocked: bool,
    ) {
        let what = match &outcome {
            Ok(report) => format!("answered: {}", report.role),
            Err(refused) => format!("refused: {}", refused.reason),
        };
        self.note(node, &what, request.0);
        let owner = self.oracle.owner();
        let Some(process) = self.process(node) else { return };
        let claims = std::mem::take(&mut process.seen.claim_out) && owner == Some(process.instance);
        if claims
            && outcome
                .as_ref()
                .is_err_and(|it| it.kind == RefusalKind::StoreUnavailable && it.remedy.contains("nothing was"))
        {
            self.oracle.violate("order", format!("node {node} says that nothing was claimed, and the store names it"));
            return;
        }
        if !process.requests.remove(&request) {
            self.oracle.violate("one answer", format!("node {node} answered {request:?} twice, or unasked"));
            return;
        }
        process.seen.is_silenced &= outcome.is_err();
        match outcome {
            Ok(report) if report.role == RoleState::Active => {
                let no_tower = process.role.claim().is_none_or(|claim| !claim.facts().has_record);
                if process.seen.insists == Some(request) && no_tower {
                    let what = format!("node {node} became active without a tower, which was required");
                    self.oracle.violate("order", what);
                }
                if !unlocked {
                    self.oracle.violate("order", format!("node {node} said it was active before it was unlocked"));
                }
                self.count("set-identity done");
            }
            Ok(_) => self.count("stepped down on request"),
            Err(refused) => {
                self.count("set-identity refused");
                if refused.kind == RefusalKind::NotCaughtUp {
                    self.repeat_set_identity(node);
                }
            }
        }
    }

    /// Runs `failover recover` on each machine that distrusts the vote store, and follows the command's advice.
    pub fn recover(&mut self) {
        for node in 0..self.hosts.len() {
            let Some(process) = self.hosts[node].process.as_ref() else { continue };
            let machine = process.role.machine();
            if machine.term().is_some() {
                continue;
            }
            let known = machine.recovery();
            let is_doubted = machine.quarantine().is_some();
            if !is_doubted || known.is_indispensable && self.rng.permille(500) {
                self.state_last_vote(node, &known, is_doubted);
                continue;
            }
            let safe = known.safe_from.and_then(|slot| known.accepts(slot).ok());
            // The operator may declare the store complete, which the node must refuse if it has seen newer records.
            let recovery_override = match safe {
                Some(slot) if self.rng.permille(500) => {
                    RecoveryOverride::NoTower { slot, voted_since: known.voted_since }
                }
                Some(_) | None => RecoveryOverride::Store,
            };
            let as_it_is = matches!(recovery_override, RecoveryOverride::Store);
            let reply = Box::new(move |done: Result<_, _>| {
                fiber::send(FiberOutput::StoreRecovery { done: done.ok(), as_it_is })
            });
            self.post(
                node,
                NodeEvent::Voting(FiberInput::Order(VotingInput::Store(StoreCommand::RecoveryOverride {
                    recovery_override,
                    reply,
                }))),
            );
        }
    }

    /// Runs `authorized-voter add` on the standbys whose takeover would be refused for a missing key.
    pub fn add_voters(&mut self) {
        for host in &mut self.hosts {
            let Some(process) = host.process.as_ref().filter(|process| !process.keyring.is_unlocked()) else {
                continue;
            };
            let tip = process.view.tip(&self.chain);
            // A machine that has votes of the next epoch to repeat says so.
            let lacks = |slot| !process.keyring.holds_voter(&self.chain.account.authorized_voter(slot));
            if !host.has_voter && (tip + 1..=tip + 2 * NUM_CONSECUTIVE_LEADER_SLOTS).any(lacks) {
                host.has_voter = true;
                process.keyring.add_voter(Key::in_keystore(&host.signer, voter_key()));
                process.keyring.add_voter(Key::in_keystore(&host.signer, next_identity_key()));
            }
        }
    }
}
