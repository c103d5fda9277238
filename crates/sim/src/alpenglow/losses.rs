//! Simulates a pair that starts without vote history, after losing all machines or while a rogue node uses our keys.

use {
    crate::{
        alpenglow::{TWIN, VoteOracle},
        event::NodeEvent,
        fiber::{
            FiberOutput, {self},
        },
        messages::FiberInput,
        profile::Weight,
        time::SECOND,
        voting::LastSeenFiles,
        world::World,
    },
    tandem_coordination::recovery::Recovery,
    tandem_failover::inputs::{RecoveryOverride, StoreCommand, VotingInput},
    tandem_tower_storage::MemoryKv as Store,
};

impl World {
    /// Destroys all our machines and etcd. Later votes must still not conflict with those that reached the cluster.
    pub fn lose_all(&mut self) {
        if self.healed_at.is_some() {
            return;
        }
        self.note(0, "all is lost", 0);
        self.count("all lost at once");
        for node in 0..self.hosts.len() {
            if self.hosts[node].process.is_some() {
                self.end(node);
            }
            let host = &mut self.hosts[node];
            host.blocks.clear();
            (host.ledger_root, host.doubts, host.memory) = (0, false, LastSeenFiles::default());
        }
        let id = 9_000 + self.rng.below(1_000);
        (self.etcd.backup, self.etcd.no_leader_until) = (None, self.now + SECOND);
        self.etcd.restore(self.now, Store::new(id), None);
        self.oracle.restored(&self.etcd.memory);
        self.oracle.all_lost();
    }

    /// Runs `failover recover --last-vote` if the cluster needs our stake and our vote history is lost or distrusted.
    pub fn state_last_vote(&mut self, node: usize, known: &Recovery, is_doubted: bool) {
        let Some(votes) = &self.oracle.votes else { return };
        let is_lost = known.unrecorded.is_some() && votes.bound_until().is_none();
        if self.profile.weight != Weight::Needed || !is_doubted && !is_lost {
            return;
        }
        let slot = votes.last_voted().unwrap_or(0);
        if known.check_last_vote(slot).is_err() {
            self.count("last votes not believed");
            return;
        }
        self.count("last votes stated");
        self.note(node, "last vote stated", slot);
        self.alpenglow.iter_mut().for_each(|cluster| cluster.is_stated = true);
        let reply = Box::new(move |done: Result<_, _>| {
            fiber::send(FiberOutput::StoreRecovery { done: done.ok(), as_it_is: false })
        });
        let command = StoreCommand::RecoveryOverride { recovery_override: RecoveryOverride::LastVote(slot), reply };
        self.post(node, NodeEvent::Voting(FiberInput::Order(VotingInput::Store(command))));
    }

    /// Returns whether a node believes that the cluster is just starting (`is_declared`), and no slot is finalized yet.
    pub fn begins_now(&self, is_declared: bool) -> bool {
        is_declared && self.alpenglow.as_ref().is_some_and(|cluster| cluster.finalized == 0)
    }

    /// Returns whether the cluster is stuck: it needs our votes in slots where `recover --last-vote` forbade them.
    pub fn needs_restart(&self) -> bool {
        let closed = self.oracle.votes.as_ref().and_then(VoteOracle::closed);
        self.alpenglow.as_ref().is_some_and(|cluster| cluster.is_stated && closed > Some(cluster.finalized))
    }

    /// Reports a violation if `node` votes although another validator was voting with our keys long before it started.
    pub(super) fn check_alone(&mut self, node: usize) {
        let is_late = self.profile.starts_after() > 0;
        if is_late && self.alpenglow.as_ref().is_some_and(|cluster| cluster.others.len() > TWIN) {
            let what = format!("node {node} votes beside an owner that did so long before it was started");
            self.oracle.violate("I7", what);
        }
    }
}
