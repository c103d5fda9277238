//! Lists the upcoming leaders, so that gossip can tell them first when a failover changes this validator's address.

use {tandem_bank::Bank, tandem_types::Pubkey};

/// Returns the leaders from the slot of `bank` on, in order. They need our new address first after a failover, because
/// they send us shreds, and their blocks carry the rewards for our next votes.
pub fn next_leaders(bank: &Bank) -> Vec<Pubkey> {
    let slots = bank.slot()..bank.slot().saturating_add(SLOTS_AHEAD);
    let mut leaders: Vec<Pubkey> = slots.filter_map(|slot| Some(bank.leader_at(slot)?.identity)).collect();
    leaders.dedup();
    leaders
}

const SLOTS_AHEAD: u64 = 64;
