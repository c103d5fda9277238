//! Generates votes, and the instructions with which a validator changes its vote account.

use {
    crate::{
        rng::ChainRng,
        world::{SOL, World, lamports},
    },
    solana_account::ReadableAccount,
    solana_bls_signatures::keypair::Keypair as BlsKeypair,
    solana_instruction::Instruction,
    solana_system_interface::instruction as system,
    solana_vote_interface::{
        instruction::{self as vote, CommissionKind, CreateVoteAccountConfig},
        state::{Lockout, MAX_LOCKOUT_HISTORY, TowerSync, VoteAuthorize, VoteInit, VoteInitV2, VoteStateV4},
    },
    std::collections::VecDeque,
    tandem_bank::Bank,
    tandem_types::{Hash, Pubkey, Slot},
};

/// Votes for the parent block, if the tower in the vote account `key` allows it.
pub(crate) fn cast(key: &Pubkey, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let state = read(bank, key)?;
    let slot = bank.parent_slot();
    let hash = bank.slot_hash(slot)?;
    let voter = state.authorized_voters.get_authorized_voter(bank.epoch())?;
    let now = bank.clock().unix_timestamp + rng.below(4) as i64 - 1;
    // A timestamp before the previous one makes the vote fail.
    let earliest = if rng.percent(98) { state.last_timestamp.timestamp } else { 0 };
    let timestamp = rng.percent(70).then(|| now.max(earliest));
    let tower = TowerSync { timestamp, ..next_tower(&state, slot, hash)? };
    Some(vec![vote::tower_sync(key, &voter, tower)])
}

/// Returns the tower after one more vote (vote_state/handler.rs: process_next_vote_slot).
fn next_tower(state: &VoteStateV4, slot: Slot, hash: Hash) -> Option<TowerSync> {
    let mut lockouts: VecDeque<Lockout> = state.votes.iter().map(|vote| vote.lockout).collect();
    let mut root = state.root_slot;
    if lockouts.back().is_some_and(|last| last.slot() >= slot) {
        return None;
    }
    while lockouts.back().is_some_and(|last| !last.is_locked_out_at_slot(slot)) {
        lockouts.pop_back();
    }
    if lockouts.len() == MAX_LOCKOUT_HISTORY {
        root = lockouts.pop_front().map(|oldest| oldest.slot());
    }
    lockouts.push_back(Lockout::new(slot));
    let depth = lockouts.len();
    for (index, lockout) in lockouts.iter_mut().enumerate() {
        if depth > index + lockout.confirmation_count() as usize {
            lockout.increase_confirmation_count(1);
        }
    }
    Some(TowerSync::new(lockouts, root, hash, Hash::default()))
}

pub(crate) fn change(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let key = rng.pick(&world.votes)?;
    let state = read(bank, &key)?;
    let owner = state.authorized_withdrawer;
    let (other, kind) =
        (world.payer(rng), rng.pick(&[CommissionKind::InflationRewards, CommissionKind::BlockRevenue])?);
    Some(vec![match rng.below(10) {
        0 => vote::update_commission(&key, &owner, rng.below(101) as u8),
        1 | 2 => vote::update_commission_bps(&key, &owner, kind, rng.below(10_001) as u16),
        3 | 4 => {
            let collector = if rng.percent(40) { key } else { world.new_key() };
            vote::update_commission_collector(&key, &owner, &collector, kind)
        }
        5 | 6 => vote::deposit_delegator_rewards(&key, &other, rng.amount(10 * SOL)),
        7 => {
            let identity = world.new_key();
            world.identities.push(identity);
            vote::update_validator_identity(&key, &owner, &identity)
        }
        8 => vote::authorize(&key, &owner, &other, VoteAuthorize::Voter),
        _ => vote::withdraw(&key, &owner, rng.amount(lamports(bank, &key)), &other),
    }])
}

pub(crate) fn create(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let (from, new, identity) = (world.payer(rng), world.new_key(), world.new_key());
    let lamports = bank.minimum_balance(VoteStateV4::size_of()) + rng.amount(200 * SOL);
    let config = CreateVoteAccountConfig { space: VoteStateV4::size_of() as u64, with_seed: None };
    world.votes.push(new);
    world.identities.push(identity);
    let fund = system::transfer(&from, &identity, 10 * SOL);
    if rng.percent(50) {
        let init =
            VoteInit { node_pubkey: identity, authorized_voter: identity, authorized_withdrawer: from, commission: 7 };
        return Some([vec![fund], vote::create_account_with_config(&from, &new, &init, lamports, config)].concat());
    }
    let bls = BlsKeypair::derive(&rng.bytes(32)).ok()?;
    let mut proof = bls.proof_of_possession(Some(&proof_message(&new))).to_bytes_compressed();
    if rng.percent(10) {
        proof[5] ^= 1;
    }
    let init = VoteInitV2 {
        node_pubkey: identity,
        authorized_voter: identity,
        authorized_voter_bls_pubkey: bls.public.to_bytes_compressed(),
        authorized_voter_bls_proof_of_possession: proof,
        authorized_withdrawer: from,
        inflation_rewards_commission_bps: rng.below(10_001) as u16,
        block_revenue_commission_bps: rng.below(10_001) as u16,
    };
    let create = vote::create_account_with_config_v2(&from, &new, &init, &new, &from, lamports, config);
    Some([vec![fund], create].concat())
}

/// Closes a vote account, or recreates a closed one. Closing fails if the account earned credits in the last epoch.
pub(crate) fn close(world: &mut World, rng: &mut ChainRng, bank: &Bank) -> Option<Vec<Instruction>> {
    let key = rng.pick(&world.votes)?;
    match read(bank, &key) {
        Some(state) => {
            Some(vec![vote::withdraw(&key, &state.authorized_withdrawer, lamports(bank, &key), &world.payer(rng))])
        }
        None => {
            let (from, identity) = (world.payer(rng), rng.pick(&world.identities)?);
            let init = VoteInit {
                node_pubkey: identity,
                authorized_voter: identity,
                authorized_withdrawer: from,
                commission: 90,
            };
            let config = CreateVoteAccountConfig { space: VoteStateV4::size_of() as u64, with_seed: None };
            Some(vote::create_account_with_config(&from, &key, &init, 20 * SOL, config))
        }
    }
}

fn read(bank: &Bank, key: &Pubkey) -> Option<VoteStateV4> {
    VoteStateV4::deserialize(bank.account(key)?.data(), key).ok()
}

/// Returns the message of a BLS proof of possession (solana-vote-program vote_state/mod.rs: generate_pop_message).
fn proof_message(vote: &Pubkey) -> Vec<u8> {
    [b"ALPENGLOW".as_slice(), vote.as_ref()].concat()
}
