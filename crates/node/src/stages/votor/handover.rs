//! Tracks handovers of the identity between the pair's machines for the Votor stage. It selects which votes are relayed
//! between them, and measures how long the other validators take to find the new voting machine.

use {
    crate::{
        shared::Shared,
        stages::relay::{Ownership, is_own_leader, relays_everything},
    },
    std::time::Duration,
    tandem_node_state::NodeState,
    tandem_telemetry::Counter,
    tandem_types::{MonoTime, Pubkey, Slot},
};

#[derive(Default)]
pub struct HandoverWatch {
    ownership: Ownership,
    /// When this node took over the identity. It is cleared when another validator first sends it a vote directly.
    waiting_since: Option<MonoTime>,
    next_check: MonoTime,
}

impl HandoverWatch {
    /// Decides whether to relay all votes to the pair's other machine: at once when the identity changes hands, and
    /// within a fraction of a slot when our leader window nears.
    pub fn update(&mut self, now: MonoTime, shared: &Shared) {
        let node_state = &shared.node_state;
        let is_owner = node_state.gossip_identity.is_owner();
        if self.ownership.update(now, is_owner) {
            self.waiting_since = is_owner.then_some(now);
        } else if now < self.next_check {
            return;
        }
        self.next_check = now + CHECK_EVERY;
        let bank = node_state.chain.load().processed.clone();
        let leads = |slot: Slot| bank.leader_at(slot).is_some_and(|leader| is_own_leader(node_state, &leader));
        shared.relay.set_relay_all(relays_everything(&self.ownership, now, bank.slot(), leads));
    }

    /// Records that another validator has sent a vote to this machine over its own connection.
    pub fn direct_vote(&mut self, now: MonoTime, node_state: &NodeState, voter: &Pubkey) {
        if let Some(since) = self.waiting_since.take() {
            let ms = now.as_millis().saturating_sub(since.as_millis());
            tracing::info!(ms, %voter, "the first vote since the identity switch has arrived directly");
            node_state.counters.add(Counter::SwitchFirstVotes, 1);
            node_state.counters.add(Counter::SwitchFirstVoteWaitMs, ms);
        }
    }
}

const CHECK_EVERY: Duration = Duration::from_millis(50);
