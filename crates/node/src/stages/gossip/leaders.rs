//! Lists the upcoming leaders, which must be the first to learn this validator's new address.

use {tandem_bank::Bank, tandem_types::Pubkey};

/// Returns the leaders of the slots after `bank`, in order. Their blocks carry the rewards for this node's next votes,
/// and they send their shreds to the address that they know.
pub fn next_leaders(bank: &Bank) -> Vec<Pubkey> {
    let slots = bank.slot()..bank.slot().saturating_add(SLOTS_AHEAD);
    let mut leaders: Vec<Pubkey> = slots.filter_map(|slot| Some(bank.leader_at(slot)?.identity)).collect();
    leaders.dedup();
    leaders
}

const SLOTS_AHEAD: u64 = 64;
