//! Lists the rare events in randomly generated blocks, to show which runtime rules a conformance run has covered.

use {
    agave_feature_set::FEATURE_NAMES,
    solana_account::ReadableAccount,
    solana_epoch_schedule::EpochSchedule,
    solana_sdk_ids::{bpf_loader_upgradeable, sysvar},
    tandem_conformance::{Block, Step},
    tandem_types::{Pubkey, VersionedTransaction},
};

/// Returns a line of text for each rare event in the block.
pub fn events(block: &Block, schedule: &EpochSchedule) -> Vec<String> {
    let (epoch, index) = schedule.get_epoch_and_slot_index(block.slot);
    let mut events = Vec::new();
    if epoch > schedule.get_epoch(block.parent) {
        events.extend(boundary(block));
    }
    events.extend(block.refused_footers.iter().map(|_| "footer: refused".to_owned()));
    if let Some(footer) = &block.footer {
        events.extend(footer.finalized.as_ref().map(|_| "footer: a finalization".to_owned()));
        events.extend(footer.notarized.as_ref().map(|_| "footer: rewards for Notarize".to_owned()));
        events.extend(footer.skipped.as_ref().map(|_| "footer: rewards for Skip".to_owned()));
    }
    for step in &block.steps {
        let Step::Entry(entry, outcomes) = step else { continue };
        let succeeded = entry.transactions.iter().zip(outcomes).filter(|(_, outcome)| outcome.status.is_ok());
        for deployment in succeeded.flat_map(|(tx, _)| deployments(block, tx)) {
            if index + 1 == schedule.get_slots_in_epoch(epoch) {
                events.push(format!("program {deployment} in an epoch's last slot"));
            }
            events.push(format!("program {deployment}"));
        }
    }
    events
}

fn boundary(block: &Block) -> Vec<String> {
    let mut events =
        vec![format!("boundary: rewards in {} blocks", block.bank.reward_partitions().unwrap_or_default())];
    let begun = block.bank.feature_set().active().iter().filter(|(_, slot)| **slot == block.slot);
    events.extend(begun.map(|(id, _)| format!("boundary: {} begins", FEATURE_NAMES.get(id).unwrap_or(&"a gate"))));
    let waiting = block.bank.account(&sysvar::epoch_rewards::id()).map(|account| account.lamports());
    if waiting.is_some_and(|waiting| waiting > block.bank.minimum_balance(EPOCH_REWARDS_BYTES)) {
        events.push("boundary: what delegators are owed of block rewards waits to be burned".into());
    }
    events
}

/// Labels the transaction's loader v3 calls as first deployments, or as upgrades to a smaller or larger program.
fn deployments(block: &Block, tx: &VersionedTransaction) -> Vec<&'static str> {
    let keys = tx.message.static_account_keys();
    let key = |index: &u8| keys.get(usize::from(*index)).copied().unwrap_or_default();
    let length = |key: &Pubkey| block.bank.parent()?.account(key).map(|account| account.data().len());
    let calls =
        tx.message.instructions().iter().filter(|call| key(&call.program_id_index) == bpf_loader_upgradeable::id());
    let deployment = |call: &solana_message::compiled_instruction::CompiledInstruction| match call.data.first()? {
        2 => Some("deployed"),
        3 => {
            let (data, buffer) = (length(&key(call.accounts.first()?))?, length(&key(call.accounts.get(2)?))?);
            // A buffer's header is eight bytes shorter than that of a ProgramData account.
            Some(if buffer + 8 < data { "upgraded to a smaller one" } else { "upgraded to one as large or larger" })
        }
        _ => None,
    };
    calls.filter_map(deployment).collect()
}

const EPOCH_REWARDS_BYTES: usize = 81;
