//! Reads our leader slots and their timing from a bank.

use {
    tandem_bank::Bank,
    tandem_producer::BlockParams,
    tandem_types::{NUM_CONSECUTIVE_LEADER_SLOTS, Pubkey, Slot},
};

pub(super) fn params_of(bank: &Bank) -> BlockParams {
    BlockParams {
        ticks_per_slot: bank.ticks_per_slot(),
        hashes_per_tick: bank.hashes_per_tick(),
        ns_per_slot: u64::try_from(bank.ns_per_slot()).unwrap_or(u64::MAX),
    }
}

/// Returns the next range of slots that `identity` leads, and the last slot before it that has another leader.
pub(super) fn leader_run(bank: &Bank, identity: Option<&Pubkey>, from: Slot) -> (Option<(Slot, Slot)>, Option<Slot>) {
    let mine = identity.and_then(|identity| next_leader_slots(bank, identity, from));
    let others_slot_before = mine.and_then(|(first, _)| {
        // Search back no further than the parent, and than one leader window.
        (bank.slot().max(first.saturating_sub(NUM_CONSECUTIVE_LEADER_SLOTS + 1))..first)
            .rev()
            .find(|slot| bank.leader_at(*slot).is_some_and(|leader| Some(&leader.identity) != identity))
    });
    (mine, others_slot_before)
}

/// Returns the first inclusive range of slots from `from` on that `identity` leads, within the schedules `bank` knows.
pub(super) fn next_leader_slots(bank: &Bank, identity: &Pubkey, from: Slot) -> Option<(Slot, Slot)> {
    let schedule = bank.epoch_schedule();
    let first_epoch = schedule.get_epoch(from);
    for epoch in [first_epoch, first_epoch + 1] {
        let Some(leaders) = bank.leader_schedule(epoch) else { continue };
        let start = schedule.get_first_slot_in_epoch(epoch);
        let mut slots = leaders.slots_of(identity, from.saturating_sub(start)).map(|index| start + index);
        let Some(first) = slots.next() else { continue };
        let mut last = first;
        for slot in slots {
            if slot != last + 1 {
                break;
            }
            last = slot;
        }
        return Some((first, last));
    }
    None
}
