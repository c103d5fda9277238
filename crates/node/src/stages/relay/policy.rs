//! Decides when this machine relays all the votes and shreds that it receives to its failover partner.
//!
//! Certificates, our own blocks and the votes that those blocks reward are always relayed. Relaying the rest costs as
//! much bandwidth as the cluster's blocks and votes, so it is done only when a late block or vote could cost a leader
//! slot: shortly before our leader window, and right after this machine has given up the identity.

use {
    std::time::Duration,
    tandem_epoch::SlotLeader,
    tandem_node_state::NodeState,
    tandem_types::{MonoTime, Slot},
};

/// Tracks whether this node owns the identity, and when that last changed.
#[derive(Default)]
pub struct Ownership {
    is_owner: bool,
    changed_at: Option<MonoTime>,
}

impl Ownership {
    /// Records whether this node owns the staked identity. Returns true if that has changed.
    pub fn update(&mut self, now: MonoTime, is_owner: bool) -> bool {
        let has_changed = is_owner != self.is_owner;
        if has_changed {
            *self = Self { is_owner, changed_at: Some(now) };
        }
        has_changed
    }

    /// Returns whether this node took over the identity so recently that peers may still send to the other machine.
    pub fn is_new_owner(&self, now: MonoTime) -> bool {
        self.is_owner && self.is_recent(now)
    }

    fn is_recent(&self, now: MonoTime) -> bool {
        self.changed_at.is_some_and(|at| now < at + PEERS_MOVE_WITHIN)
    }
}

/// Returns whether `leader` is our validator. A standby has another identity, and recognizes it by the vote account.
pub fn is_own_leader(node_state: &NodeState, leader: &SlotLeader) -> bool {
    Some(leader.vote) == node_state.vote_account() || leader.identity == **node_state.identity.load()
}

/// Returns whether all votes and shreds should go to the failover partner. `tip` is the newest replayed slot, and
/// `leads` says whether our validator leads a slot.
pub fn relays_everything(ownership: &Ownership, now: MonoTime, tip: Slot, leads: impl Fn(Slot) -> bool) -> bool {
    match ownership.is_owner {
        true => (tip.saturating_add(1)..=tip.saturating_add(SLOTS_BEFORE_WINDOW)).any(leads),
        false => ownership.is_recent(now),
    }
}

/// How long peers may use the old address after a failover: agave's Turbine caches it for 5 s, and gossip adds delay.
pub(super) const PEERS_MOVE_WITHIN: Duration = Duration::from_secs(6);
/// All votes and shreds are relayed to the standby from this many slots before our leader window. If it takes over
/// earlier than that, it has enough time to repair the blocks that it missed.
const SLOTS_BEFORE_WINDOW: Slot = 12;
