//! Decides when all votes and shreds are relayed.
//!
//! Certificates, the pair's own blocks and the votes that those blocks reward are always relayed. Relaying the rest
//! costs as much bandwidth as the cluster's blocks and votes, so it is done only when a late block or vote could cost
//! a leader slot: shortly before a leader window, and right after the owner has stepped down.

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
    /// Records the present state. Returns true if it differs from the last one.
    pub fn update(&mut self, now: MonoTime, is_owner: bool) -> bool {
        let has_changed = is_owner != self.is_owner;
        if has_changed {
            *self = Self { is_owner, changed_at: Some(now) };
        }
        has_changed
    }

    /// Returns true if this node took over so recently that peers may still send to the old owner.
    pub fn is_new_owner(&self, now: MonoTime) -> bool {
        self.is_owner && self.is_recent(now)
    }

    fn is_recent(&self, now: MonoTime) -> bool {
        self.changed_at.is_some_and(|at| now < at + PEERS_MOVE_WITHIN)
    }
}

/// Returns true if the pair leads this slot. A standby runs under another identity and knows it by the vote account.
pub fn is_own_leader(node_state: &NodeState, leader: &SlotLeader) -> bool {
    Some(leader.vote) == node_state.vote_account || leader.identity == **node_state.identity.load()
}

/// Returns true if all votes and shreds are to be relayed. `tip` is the newest replayed slot, and `leads` says whether
/// the pair leads a slot.
pub fn relays_everything(ownership: &Ownership, now: MonoTime, tip: Slot, leads: impl Fn(Slot) -> bool) -> bool {
    match ownership.is_owner {
        true => (tip.saturating_add(1)..=tip.saturating_add(SLOTS_BEFORE_WINDOW)).any(leads),
        false => ownership.is_recent(now),
    }
}

/// agave's Turbine keeps an address for 5 s, and gossip needs some time to deliver the new one.
pub(super) const PEERS_MOVE_WITHIN: Duration = Duration::from_secs(6);
/// Three leader windows. After an earlier handover, repair has time to fetch what the new owner lacks.
const SLOTS_BEFORE_WINDOW: Slot = 12;
