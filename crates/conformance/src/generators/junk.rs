//! Generates garbage instructions, compute budget instructions and calls of the Ed25519 precompile.

use {
    crate::{rng::ChainRng, world::World},
    solana_instruction::{AccountMeta, Instruction},
    solana_sdk_ids::{
        address_lookup_table, bpf_loader, bpf_loader_upgradeable, compute_budget, config, ed25519_program, feature,
        loader_v4, native_loader, secp256k1_program, secp256r1_program, stake, system_program, sysvar, vote,
        zk_elgamal_proof_program,
    },
    tandem_bank::Bank,
    tandem_types::{Pubkey, Signer},
};

pub(crate) fn random_instruction(world: &mut World, rng: &mut ChainRng, _: &Bank) -> Option<Vec<Instruction>> {
    let program_id = rng.pick(PROGRAMS)?;
    let pools = [&world.payers, &world.poor, &world.votes, &world.stakes, &world.nonces, &world.programs];
    let accounts = (0..rng.below(6)).map(|_| {
        let key = rng.pick(&pools).and_then(|pool| rng.pick(pool)).unwrap_or(sysvar::clock::id());
        let is_signer = world.keypair(&key).is_some() && rng.percent(40);
        match rng.percent(60) {
            true => AccountMeta::new(key, is_signer),
            false => AccountMeta::new_readonly(key, is_signer),
        }
    });
    let accounts = accounts.collect();
    // Most programs read the instruction's discriminant from the first four bytes.
    let length = rng.below(60) as usize;
    let mut data = [(rng.below(20) as u32).to_le_bytes().to_vec(), rng.bytes(length)].concat();
    data.truncate(length);
    Some(vec![Instruction { program_id, accounts, data }])
}

/// Makes an Ed25519 precompile call, valid three times in four (agave-precompiles: Ed25519SignatureOffsets).
pub(crate) fn ed25519(world: &mut World, rng: &mut ChainRng, _: &Bank) -> Option<Vec<Instruction>> {
    let message = rng.bytes(20);
    let signer = world.payer(rng);
    let mut signature = world.keypair(&signer)?.sign_message(&message).as_ref().to_vec();
    if rng.percent(25) {
        signature[3] ^= 1;
    }
    const START: u16 = 16;
    let offsets = [START + 32, u16::MAX, START, u16::MAX, START + 96, message.len() as u16, u16::MAX];
    let data = [
        vec![1, 0],
        offsets.iter().flat_map(|offset| offset.to_le_bytes()).collect(),
        signer.to_bytes().to_vec(),
        signature,
        message,
    ]
    .concat();
    Some(vec![Instruction { program_id: ed25519_program::id(), accounts: Vec::new(), data }])
}

/// Returns random compute budget instructions, some beyond the limits (compute-budget-interface lib.rs).
pub(crate) fn budget(rng: &mut ChainRng) -> Vec<Instruction> {
    let mut instructions = Vec::new();
    let mut add = |tag: u8, value: &[u8]| {
        let data = [&[tag], value].concat();
        instructions.push(Instruction { program_id: compute_budget::id(), accounts: Vec::new(), data });
    };
    if rng.percent(10) {
        add(HEAP_FRAME, &(1024 * rng.below(260) as u32).to_le_bytes());
    }
    if rng.percent(60) {
        let limit = if rng.percent(85) { 300_000 + rng.below(1_200_000) } else { rng.amount(300_000) };
        add(UNIT_LIMIT, &(limit as u32).to_le_bytes());
    }
    if rng.percent(50) {
        add(UNIT_PRICE, &rng.amount(10_000_000).to_le_bytes());
    }
    if rng.percent(20) {
        let limit = if rng.percent(70) { (4 << 20) + rng.below(70 << 20) } else { rng.amount(1 << 20) };
        add(LOADED_BYTES_LIMIT, &(limit as u32).to_le_bytes());
    }
    instructions
}

const HEAP_FRAME: u8 = 1;
const UNIT_LIMIT: u8 = 2;
const UNIT_PRICE: u8 = 3;
const LOADED_BYTES_LIMIT: u8 = 4;

const PROGRAMS: &[Pubkey] = &[
    system_program::ID,
    stake::ID,
    vote::ID,
    config::ID,
    feature::ID,
    compute_budget::ID,
    address_lookup_table::ID,
    bpf_loader::ID,
    bpf_loader_upgradeable::ID,
    loader_v4::ID,
    native_loader::ID,
    ed25519_program::ID,
    secp256k1_program::ID,
    secp256r1_program::ID,
    zk_elgamal_proof_program::ID,
    Pubkey::new_from_array([77; 32]),
];
