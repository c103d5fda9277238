//! Writes a frozen bank's manifest, in the order in which `manifest.rs` reads it.

use {
    crate::encode::put,
    solana_account::ReadableAccount,
    std::io::{self, Write},
    tandem_bank::Bank,
    tandem_epoch::{EpochStakes, StakeHistory, VoteAccount, VoteAccounts},
    tandem_types::{Pubkey, Slot},
};

/// Writes the bank's manifest, which is the archive's file `snapshots/SLOT/SLOT`.
pub(crate) fn write(out: &mut impl Write, bank: &Bank) -> io::Result<()> {
    write_bank(out, bank)?;
    write_accounts(out, bank.slot())?;

    put(out, &bank.fee_rate_governor().lamports_per_signature)?;
    // The incremental persistence and the epoch accounts hash are unused.
    put(out, &(None::<()>, None::<()>))?;
    let epochs = bank.all_epoch_stakes();
    put(out, &(epochs.len() as u64))?;
    for stakes in epochs {
        write_epoch_stakes(out, &stakes, bank.stakes().history())?;
    }
    // The lattice hash is serialized as `Some`.
    put(out, &1u8)?;
    out.write_all(&bank.lt_hash().expect("invariant: only a frozen bank is written").to_bytes())?;
    put(out, &bank.block_id().map(|id| id.0))
}

/// Writes the bank's fields in the layout of agave's `SerializableVersionedBank`.
fn write_bank(out: &mut impl Write, bank: &Bank) -> io::Result<()> {
    write_blockhashes(out, bank)?;
    // The list of ancestors is empty.
    put(out, &0u64)?;
    put(out, &(bank.hash(), bank.parent_hash(), bank.parent_slot(), bank.hard_forks()))?;
    put(out, &(bank.transaction_count(), bank.tick_height(), bank.signature_count(), bank.capitalization()))?;
    put(out, &(bank.max_tick_height(), bank.hashes_per_tick(), bank.ticks_per_slot(), bank.ns_per_slot()))?;
    put(out, &(bank.genesis_creation_time(), bank.slot_params().slots_per_year))?;
    // The accounts data length is left zero, because agave recomputes it during a load.
    put(out, &0u64)?;
    put(out, &(bank.slot(), UNUSED, bank.block_height(), bank.leader().identity))?;
    // The collector fees, fee calculator, collected rent and rent collector are unused.
    put(out, &(UNUSED, UNUSED, bank.fee_rate_governor(), UNUSED))?;
    out.write_all(&[0; UNUSED_RENT_COLLECTOR_BYTES])?;
    put(out, &(bank.epoch_schedule(), bank.inflation()))?;

    let stakes = bank.stakes();
    write_vote_accounts(out, stakes.vote_accounts())?;
    put(out, &(stakes.delegations_len() as u64))?;
    for (key, account) in stakes.delegations() {
        put(out, &(key, account.delegation()))?;
    }
    put(out, &(UNUSED, stakes.epoch(), stakes.history()))?;

    // Three unused collections of accounts and the epoch stakes in the format before 4.2 are empty.
    put(out, &(0u64, 0u64, 0u64, 0u64))?;
    let is_delta = true;
    put(out, &is_delta)
}

fn write_blockhashes(out: &mut impl Write, bank: &Bank) -> io::Result<()> {
    let queue = bank.blockhashes();
    put(out, &(queue.last_index(), Some(queue.last()), queue.iter().len() as u64))?;
    for (hash, index, lamports_per_signature) in queue.iter() {
        // No reader uses the time at which a hash was registered.
        let timestamp_ms = 0u64;
        put(out, &(hash, lamports_per_signature, index, timestamp_ms))?;
    }
    put(out, &BLOCKHASH_AGE_MAX)
}

/// Writes the manifest's `SerializableAccountsDb` without a list of account files, like agave 4.4.0. agave 4.2.2 can
/// load that too, because it takes the file sizes from the tar archive.
fn write_accounts(out: &mut impl Write, slot: Slot) -> io::Result<()> {
    put(out, &(0u64, UNUSED, slot))?;
    out.write_all(&[0; UNUSED_BANK_HASH_INFO_BYTES])?;
    // Both lists of historical roots are empty.
    put(out, &(0u64, 0u64))
}

fn write_epoch_stakes(out: &mut impl Write, stakes: &EpochStakes, history: &StakeHistory) -> io::Result<()> {
    let current = 0u32;
    put(out, &(stakes.epoch(), current))?;
    write_vote_accounts(out, stakes.vote_accounts())?;
    let delegations = 0u64;
    // The format includes the epoch in which the stakes were fixed and a stake history, but no reader uses them.
    put(out, &(delegations, UNUSED, stakes.epoch().saturating_sub(1), history))?;
    put(out, &(stakes.total_stake(), stakes.nodes().len() as u64))?;
    for (node, accounts) in &**stakes.nodes() {
        put(out, &(node, &accounts.vote_accounts, accounts.stake))?;
    }
    put(out, &**stakes.authorized_voters())
}

fn write_vote_accounts(out: &mut impl Write, accounts: &VoteAccounts) -> io::Result<()> {
    put(out, &(accounts.len() as u64))?;
    accounts.iter().try_for_each(|(key, stake, account)| write_vote_account(out, key, stake, account))
}

fn write_vote_account(out: &mut impl Write, key: &Pubkey, stake: u64, account: &VoteAccount) -> io::Result<()> {
    let account = account.account();
    put(out, &(key, stake, account.lamports(), account.data().len() as u64))?;
    out.write_all(account.data())?;
    put(out, &(account.owner(), account.executable(), account.rent_epoch()))
}

const UNUSED: u64 = 0;
/// The size of the rent collector's epoch, epoch schedule, slots per year and rent.
const UNUSED_RENT_COLLECTOR_BYTES: usize = 8 + 33 + 8 + 17;
/// The size of the bank hash info, which has two hashes and five counters.
const UNUSED_BANK_HASH_INFO_BYTES: usize = 32 + 32 + 5 * 8;
/// The `max_age` of the serialized blockhash queue (`solana_clock::MAX_RECENT_BLOCKHASHES`).
const BLOCKHASH_AGE_MAX: u64 = 300;
