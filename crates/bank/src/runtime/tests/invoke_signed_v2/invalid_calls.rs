//! Tests the errors that only `sol_invoke_signed_v2` has, and the compute units that it charges before each.

use {
    super::{CPI_UNITS, INVOKE_V2, banks, entry},
    crate::{
        Bank,
        runtime::tests::{
            Outcome,
            program::{Program, records, words},
            send, wallet,
        },
    },
    solana_instruction::{AccountMeta, Instruction},
    solana_instruction_error::InstructionError::{self, InvalidArgument, MissingAccount, ProgramFailedToComplete},
    solana_program_runtime::solana_sbpf::ebpf::MM_INPUT_START,
    solana_sdk_ids::{bpf_loader, bpf_loader_deprecated, system_program},
    tandem_types::Pubkey,
};

/// The number of accounts in the test CPI. Eight cost one compute unit as account metas, and two as account infos.
const COUNT: u64 = 8;
const AFTER_METAS: u64 = CPI_UNITS + 1;
const AFTER_INFOS: u64 = AFTER_METAS + 2;

#[test]
fn a_caller_of_loader_v1_is_refused() {
    for bank in banks() {
        let (program, addr) = with_entries(&[]);
        let outcome = call(&bank, program, addr, bpf_loader_deprecated::id());
        check(&outcome, ProgramFailedToComplete, "Unaligned pointer", 0);
    }
}

#[test]
fn a_bad_instruction_address_costs_nothing() {
    for bank in banks() {
        let (program, addr) = with_entries(&[]);
        let call = |addr| call(&bank, program.clone(), addr, bpf_loader::id());
        check(&call(0), ProgramFailedToComplete, "Access violation", 0);
        check(&call(addr - 4), ProgramFailedToComplete, "Unaligned pointer", 0);
    }
}

#[test]
fn entries_are_checked_in_order_with_the_flags_first() {
    for bank in banks() {
        for (entries, error) in [
            (&[entry(0, 2, 0)][..], InvalidArgument),
            (&[entry(0, 0, 2)], InvalidArgument),
            (&[entry(2, 0, 0)], MissingAccount),
            (&[entry(256, 0, 0)], MissingAccount),
            (&[entry(2, 0, 2)], InvalidArgument),
            (&[entry(2, 0, 0), entry(0, 2, 0)], MissingAccount),
        ] {
            let (program, addr) = with_entries(entries);
            check(&call(&bank, program, addr, bpf_loader::id()), error, "failed", AFTER_METAS);
        }
    }
}

#[test]
fn entries_must_be_aligned_and_end_below_the_input() {
    for bank in banks() {
        let call = |entries_addr: fn(&mut Program) -> u64, count| {
            let mut program = Program::new();
            let entries_addr = entries_addr(&mut program);
            let addr = instruction(&mut program, entries_addr, count);
            call(&bank, program, addr, bpf_loader::id())
        };
        let odd = call(|program| program.constant(&[0; 40]) + 1, COUNT);
        check(&odd, ProgramFailedToComplete, "Unaligned pointer", CPI_UNITS);
        // The owner of the first account is the system program, whose address reads as eight valid entries.
        let in_input = call(|_| records(&[(wallet(1), 0)])[0].owner, COUNT);
        check(&in_input, ProgramFailedToComplete, "Invalid pointer", AFTER_METAS);
        check(&call(|_| MM_INPUT_START, 0), ProgramFailedToComplete, "Invalid pointer", CPI_UNITS);
        // This call reaches the system program, which refuses the empty instruction data.
        check(&call(|_| MM_INPUT_START - 1, 0), InstructionError::InvalidInstructionData, "failed", CPI_UNITS + 150);
    }
}

#[test]
fn an_account_whose_key_was_overwritten_is_missing() {
    for bank in banks() {
        let (mut program, addr) = with_entries(&[]);
        program.write(records(&[(wallet(1), 0)])[0].key, 0);
        check(&call(&bank, program, addr, bpf_loader::id()), MissingAccount, "unknown account", AFTER_INFOS);
    }
}

/// Returns a test program and the VM address of a CPI instruction in it, whose account metas begin with `first`.
fn with_entries(first: &[[u8; 4]]) -> (Program, u64) {
    let mut entries = first.to_vec();
    entries.resize(COUNT as usize, entry(0, 0, 0));
    let mut program = Program::new();
    let entries_addr = program.constant(&entries.concat());
    let addr = instruction(&mut program, entries_addr, COUNT);
    (program, addr)
}

/// Embeds in `program` a CPI instruction for the system program, without data, and returns its VM address.
fn instruction(program: &mut Program, entries_addr: u64, count: u64) -> u64 {
    let program_id = program.constant(system_program::id().as_ref());
    program.constant(&words(&[program_id, entries_addr, count, 0, 0]))
}

/// Appends the CPI syscall and runs the program with two accounts. Only the syscall's compute units are reported.
fn call(bank: &Bank, mut program: Program, instruction_addr: u64, loader: Pubkey) -> Outcome {
    program.syscall(INVOKE_V2, &[instruction_addr]);
    let metas = vec![AccountMeta::new(wallet(1), false), AccountMeta::new_readonly(system_program::id(), false)];
    let outcome = send(bank, &[Instruction::new_with_bytes(program.install_under(bank, loader), &[], metas)]);
    Outcome { units: outcome.units - program.steps, ..outcome }
}

#[track_caller]
fn check(outcome: &Outcome, error: InstructionError, logged: &str, units: u64) {
    assert_eq!((&outcome.status, outcome.units), (&Err(error), units), "{outcome:?}");
    assert!(outcome.has_logged(logged), "{outcome:?}");
}
