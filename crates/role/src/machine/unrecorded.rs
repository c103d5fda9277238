//! An identity without a record: when it may be claimed, and how long the new owner is silent.

use {super::Machine, crate::event::TowerSource, tandem_types::Slot};

impl Machine {
    /// Without a record the store does not say what this identity has said last, and the cluster says it only while it goes on: one that stands still for want
    /// of this identity sounds like one that has not begun, and waits for votes that may contradict the lost ones.
    pub(super) fn blindness(&self) -> Option<&'static str> {
        let chain = &self.chain;
        // Where nothing becomes final without it, and something does, somebody speaks for it; and what it gave up would never end.
        let goes_on = chain.root_advancing && !chain.is_indispensable || !chain.under_alpenglow;
        match (self.begins() || self.accepted, chain.is_silent) {
            (false, _) if self.unknown_block().is_some() && !goes_on => {
                Some("the store has no record of this identity, and there is a block that it has made")
            }
            (true, _) => None,
            (false, true) => Some("the store has no record of this identity, and nobody has said where the cluster is"),
            (false, false) if !goes_on => {
                Some("the store has no record of this identity, and the cluster makes no block final without it")
            }
            (false, false) => None,
        }
    }

    /// The cluster has yet to make its first block final, and nobody has spoken for this identity.
    pub(super) fn begins(&self) -> bool {
        // Whoever has voted was there when it began.
        self.chain.begins && self.newest_known_vote().is_none() && self.unknown_block().is_none()
    }

    /// Whoever has made blocks has voted as well, unless it was under this store, which would know of the votes.
    fn unknown_block(&self) -> Option<Slot> {
        self.chain.own_block.filter(|slot| Some(*slot) > self.watermark)
    }

    /// Not to vote before this slot. `begins`: nobody can have voted before.
    pub(super) fn hold_until(&self, source: TowerSource, begins: bool) -> Slot {
        match source {
            TowerSource::Chain => self.highest_tip.saturating_add(self.hold_slots()),
            TowerSource::Fresh if !begins => {
                let listens = self.config.listen_slots;
                let behind = self.chain.slots_behind.min(self.config.caught_up_slots_max).min(listens);
                self.highest_tip.saturating_add(behind).saturating_add(listens)
            }
            TowerSource::Store | TowerSource::Fresh => 0,
        }
    }

    /// How long what nobody knows may bind a voter that has the chain's word alone: a tower's votes by their lockouts, Alpenglow votes in their own slots, which
    /// are passed over anyway. Then it is a twin that is listened for.
    ///
    /// With a folder for a store gossip knows this node by the identity's own name from the start. Until others have told the two apart they send the owner's
    /// blocks here, and its votes come late or never: that silence is of our own making, and says little.
    pub(super) fn hold_slots(&self) -> u64 {
        let config = &self.config;
        let namesake = if config.store_is_exclusive { NAMESAKE_SLOTS } else { 0 };
        match self.chain.under_alpenglow {
            true => 2 * config.caught_up_slots_max + config.listen_slots + namesake,
            false => config.chain_tower_hold_slots,
        }
    }
}

/// Others tell the two apart within some fifteen slots, and within twice as many on a machine that is busy.
const NAMESAKE_SLOTS: u64 = 64;

pub(super) const LISTEN: &str = "whatever it votes now may contradict what it has voted before; it claims by itself once others make blocks final; if the \
     cluster waits for it, bring its store back, or see `failover recover`; nothing was claimed";
