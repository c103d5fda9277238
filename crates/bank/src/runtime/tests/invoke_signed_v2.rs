//! Tests that the CPI syscall `sol_invoke_signed_v2` (SIMD-0670) gives the same results as `sol_invoke_signed_c`.

mod changed_input;
mod invalid_calls;

use {
    super::{
        GateState::{Active, Off},
        Outcome, account, open_bank,
        program::{Program, Record, records, words},
        send, unique_address, wallet,
    },
    crate::{Bank, tests::SOL},
    agave_feature_set::{account_data_direct_mapping, virtual_address_space_adjustments},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_instruction::{AccountMeta, Instruction},
    solana_instruction_error::InstructionError::{self, *},
    solana_program_runtime::solana_sbpf::ebpf::MM_HEAP_START,
    solana_sdk_ids::system_program,
    solana_system_interface::instruction as system,
    std::sync::Arc,
    tandem_epoch::gate_ids::INVOKE_SIGNED_V2,
    tandem_types::Pubkey,
};

const INVOKE_V2: &str = "sol_invoke_signed_v2";
const CPI_UNITS: u64 = 946;
const SEED: &[u8] = b"store";

#[derive(Clone, Copy)]
enum Owner {
    System,
    Caller,
    Callee,
}

/// A test CPI that acts on one "target" account, a PDA of the calling program. That program's instruction accounts are
/// a funded signer, the target, a duplicate of the target, and the called program.
#[derive(Clone)]
struct Case {
    owner: Owner,
    /// The data length of the CPI's target account before the call. Every byte has the value 7.
    data_len: usize,
    /// A function that emits the calling program's changes to the target account before the CPI.
    before: fn(&mut Program, Record),
    /// The length to which the calling program resizes the target account before the CPI.
    new_len: Option<u64>,
    /// A function that emits the called program's change to its first account. `None` calls the system program.
    callee: Option<fn(&mut Program, Record)>,
    data: Vec<u8>,
    /// The CPI's accounts, as (index in the caller's instruction, is writable, is signer).
    entries: Vec<(u16, bool, bool)>,
    passes_seeds: bool,
}

const SIGNER: u16 = 0;
const TARGET: u16 = 1;
const TARGET_AGAIN: u16 = 2;
const CALLEE: u16 = 3;

impl Case {
    fn of_system(instruction: Instruction, entries: &[(u16, bool, bool)]) -> Self {
        let (data, entries) = (instruction.data, entries.to_vec());
        Self { owner: Owner::System, data_len: 0, callee: None, data, entries, ..Self::of_program(|_, _| {}) }
    }

    fn of_program(callee: fn(&mut Program, Record)) -> Self {
        Self {
            owner: Owner::Callee,
            data_len: 1_001,
            before: |_, _| {},
            new_len: None,
            callee: Some(callee),
            data: Vec::new(),
            entries: vec![(TARGET, true, false)],
            passes_seeds: true,
        }
    }

    /// Builds the calling program, which uses `sol_invoke_signed_c` if its instruction data is 0 and otherwise v2. Its
    /// return data has the target account's owner, lamports and data length after the CPI.
    fn caller(&self, callee_id: Pubkey, callee_len: usize) -> Program {
        const INFOS: u64 = MM_HEAP_START + 1_024;
        let target = (Pubkey::new_from_array([1; 32]), self.data_len);
        let lens = [0, self.data_len, self.data_len, callee_len];
        let records = records(&[(wallet(1), 0), target, target, (callee_id, callee_len)]);
        let target = records[usize::from(TARGET)];
        let mut program = Program::new();
        if let Some(len) = self.new_len {
            program.write(target.data_len, len);
        }
        (self.before)(&mut program, target);

        let (mut metas, mut entries) = (Vec::new(), Vec::new());
        for (info_addr, &(index, is_writable, is_signer)) in (INFOS..).step_by(56).zip(&self.entries) {
            let Record { key, owner, lamports, data, .. } = records[usize::from(index)];
            let changed_len = self.new_len.filter(|_| key == target.key);
            let len = changed_len.unwrap_or(lens[usize::from(index)] as u64);
            program.write_bytes(info_addr, &words(&[key, lamports, len, data, owner]));
            metas.extend(words(&[key, u64::from(is_signer) << 8 | u64::from(is_writable)]));
            entries.extend(entry(index, is_writable.into(), is_signer.into()));
        }
        let [callee, data] = [callee_id.as_ref(), &self.data[..]].map(|bytes| program.constant(bytes));
        let count = self.entries.len() as u64;
        let [c_instruction, v2_instruction] = [metas, entries].map(|accounts| {
            let accounts = program.constant(&accounts);
            program.constant(&words(&[callee, accounts, count, data, self.data.len() as u64]))
        });
        // The bump depends on the caller's address, and so on its code. The caller reads it from its instruction data.
        let bump = records[usize::from(CALLEE)].data + (callee_len as u64 + 10_240).next_multiple_of(8) + 8 + 8 + 1;
        let seed = program.constant(SEED);
        let seeds = program.constant(&words(&[seed, SEED.len() as u64, bump, 1]));
        let (signers, signer_count) = (program.constant(&words(&[seeds, 2])), u64::from(self.passes_seeds));
        program.either_syscall([
            ("sol_invoke_signed_c", &[c_instruction, INFOS, count, signers, signer_count]),
            (INVOKE_V2, &[v2_instruction, signers, signer_count]),
        ]);
        program.copy(MM_HEAP_START, target.owner, 48);
        program.return_heap(48);
        program
    }

    /// Stores the test's programs and accounts. Returns the calling program's instruction and its own compute units.
    fn prepare(&self, bank: &Bank, uses_v2: bool) -> (Instruction, u64) {
        let callee_id = self.callee.map_or(system_program::id(), |body| {
            let mut callee = Program::new();
            body(&mut callee, records(&[(wallet(1), 0)])[0]);
            callee.install(bank)
        });
        let caller = self.caller(callee_id, bank.account(&callee_id).unwrap().data().len());
        let caller_id = caller.install(bank);
        let (target, bump) = Pubkey::find_program_address(&[SEED], &caller_id);
        let owner = match self.owner {
            Owner::System => system_program::id(),
            Owner::Caller => caller_id,
            Owner::Callee => callee_id,
        };
        bank.store_and_count(&target, account(SOL, owner, vec![7; self.data_len]));
        bank.store_and_count(&wallet(1), account(SOL, system_program::id(), Vec::new()));
        let metas = vec![
            AccountMeta::new(wallet(1), true),
            AccountMeta::new(target, false),
            AccountMeta::new(target, false),
            AccountMeta::new_readonly(callee_id, false),
        ];
        (Instruction::new_with_bytes(caller_id, &[uses_v2.into(), bump], metas), caller.own_units())
    }

    /// Runs the CPI through `sol_invoke_signed_c` and `_v2` in each account mapping mode, and checks that status,
    /// compute units, logs and accounts agree. Returns the target account afterwards and the CPI's compute units.
    #[track_caller]
    fn run(&self) -> Result<(AccountSharedData, u64), InstructionError> {
        let [first, second, third] = banks().map(|bank| {
            let [c, v2] = [false, true].map(|uses_v2| {
                let (instruction, own_units) = self.prepare(&bank, uses_v2);
                let outcome = send(&bank, std::slice::from_ref(&instruction));
                let [signer, target] = [0, 1].map(|index| bank.account(&instruction.accounts[index].pubkey).unwrap());
                (outcome, signer, target, own_units)
            });
            assert_eq!(v2, c);
            let (Outcome { status, units, return_data, .. }, _, target, own_units) = v2;
            status?;
            let seen = [target.owner().as_ref(), &words(&[target.lamports(), target.data().len() as u64])].concat();
            assert_eq!(return_data, seen, "the caller sees the callee's changes");
            Ok((target, units - own_units))
        });
        assert!(first == second && first == third, "the memory modes differ: {first:?}, {second:?}, {third:?}");
        first
    }
}

#[test]
fn a_transfer_costs_a_cpi_and_the_system_program() {
    let (target, units) = transfer_to_target().run().unwrap();
    assert_eq!((target.lamports(), units), (SOL + 5, CPI_UNITS + 150));
}

#[test]
fn signer_seeds_sign_for_a_pda() {
    let transfer = system::transfer(&wallet(1), &wallet(1), 5);
    let case = Case::of_system(transfer, &[(TARGET, true, true), (SIGNER, true, false)]);
    assert_eq!(case.run().unwrap().0.lamports(), SOL - 5);
    assert_eq!(Case { passes_seeds: false, ..case }.run(), Err(PrivilegeEscalation));
}

#[test]
fn the_callee_grows_an_account() {
    let allocate = |len| Case::of_system(system::allocate(&wallet(1), len), &[(TARGET, true, true)]).run();
    assert_eq!(allocate(10_240).unwrap().0.data(), [0; 10_240]);
    assert_eq!(allocate(10_241), Err(InvalidRealloc));

    let append = Case::of_program(|callee, target| {
        callee.write(target.data_len, 1_009);
        callee.write(target.data + 1_001, u64::MAX);
    });
    assert_eq!(append.run().unwrap().0.data(), [&[7; 1_001][..], &[0xff; 8]].concat());
}

#[test]
fn the_callee_shrinks_an_account() {
    let case = Case::of_program(|callee, target| callee.write(target.data_len, 10));
    assert_eq!(case.run().unwrap().0.data(), [7; 10]);
}

#[test]
fn the_callee_assigns_a_new_owner() {
    let owner = unique_address();
    let case = Case::of_system(system::assign(&wallet(1), &owner), &[(TARGET, true, true)]);
    assert_eq!(*case.run().unwrap().0.owner(), owner);
}

#[test]
fn the_caller_resizes_an_account_before_the_call() {
    let resize = |len| Case { owner: Owner::Caller, new_len: Some(len), ..Case::of_program(|_, _| {}) }.run();
    for len in [0, 249, 250, 1_001 + 10_240] {
        let (target, units) = resize(len).unwrap();
        assert_eq!((target.data().len() as u64, units), (len, CPI_UNITS + len / 250 + IDLE_CALLEE_UNITS));
    }
    assert_eq!(resize(1_001 + 10_241), Err(InvalidRealloc));
    assert_eq!(resize(u64::MAX), Err(InvalidRealloc));
}

#[test]
fn the_caller_gives_an_account_away_before_the_call() {
    let allocate = Case::of_system(system::allocate(&wallet(1), 3), &[(TARGET, true, true)]);
    let before: fn(&mut Program, Record) = |caller, target| caller.write_bytes(target.owner, &[0; 32]);
    let (target, _) = Case { owner: Owner::Caller, data_len: 40, new_len: Some(0), before, ..allocate }.run().unwrap();
    assert_eq!((*target.owner(), target.data()), (system_program::id(), &[0; 3][..]));
}

#[test]
fn an_account_named_twice_is_charged_once_and_gets_both_flags() {
    let write = Case::of_program(|callee, target| callee.write(target.data, 0));
    for second in [TARGET, TARGET_AGAIN] {
        let entries = vec![(TARGET_AGAIN, false, false), (second, true, false)];
        let (target, units) = Case { entries, ..write.clone() }.run().unwrap();
        assert_eq!(target.data()[..9], [0, 0, 0, 0, 0, 0, 0, 0, 7]);
        assert_eq!(units, CPI_UNITS + 1_001 / 250 + IDLE_CALLEE_UNITS + 3);
    }
    assert_eq!(Case { entries: vec![(TARGET, false, false)], ..write }.run(), Err(ReadonlyDataModified));
}

/// Both CPI syscalls charge the same compute units for accounts and data, with each part rounded down separately.
#[test]
fn entries_and_data_cost_what_they_cost_in_the_c_syscall() {
    for (count, data_len) in [(0, 0), (3, 249), (4, 250), (7, 499), (8, 10_240), (255, 0)] {
        let entries = vec![(TARGET, true, false); count as usize];
        let case = Case { entries, data: vec![1; data_len as usize], ..Case::of_program(|_, _| {}) };
        let target_units = if count == 0 { 0 } else { 1_001 / 250 };
        let expected = CPI_UNITS + data_len / 250 + 34 * count / 250 + 80 * count / 250 + target_units;
        assert_eq!(case.run().unwrap().1, expected + IDLE_CALLEE_UNITS, "{count} entries, {data_len} bytes");
    }
}

#[test]
fn an_executable_account_costs_its_data_length() {
    let case = Case { entries: vec![(CALLEE, false, false)], ..Case::of_program(|_, _| {}) };
    let elf_units = Program::new().elf().len() as u64 / 250;
    assert!(elf_units > 0);
    assert_eq!(case.run().unwrap().1, CPI_UNITS + elf_units + IDLE_CALLEE_UNITS);
}

#[test]
fn the_limits_are_those_of_the_c_syscall() {
    let idle = Case::of_program(|_, _| {});
    assert_eq!(Case { entries: vec![(TARGET, true, false); 256], ..idle.clone() }.run(), Err(ProgramFailedToComplete));
    assert_eq!(Case { data: vec![0; 10_241], ..idle.clone() }.run(), Err(ProgramFailedToComplete));
    assert_eq!(Case { entries: vec![(CALLEE, true, false)], ..idle }.run(), Err(PrivilegeEscalation));
}

/// Returns an instruction whose program transfers lamports through `sol_invoke_signed_v2`.
pub(super) fn simple_transfer(bank: &Bank) -> Instruction {
    transfer_to_target().prepare(bank, true).0
}

fn transfer_to_target() -> Case {
    Case::of_system(system::transfer(&wallet(1), &wallet(1), 5), &[(SIGNER, true, true), (TARGET, true, false)])
}

fn entry(index: u16, is_writable: u8, is_signer: u8) -> [u8; 4] {
    let [low, high] = index.to_le_bytes();
    [low, high, is_writable, is_signer]
}

/// Returns a bank for each way in which the runtime maps a program's input. The last has direct mapping.
fn banks() -> [Arc<Bank>; 3] {
    [(Off, Off), (Active, Off), (Active, Active)].map(|(adjustments, direct_mapping)| {
        open_bank(&[
            (INVOKE_SIGNED_V2, Active),
            (virtual_address_space_adjustments::ID, adjustments),
            (account_data_direct_mapping::ID, direct_mapping),
        ])
    })
}

/// The compute units of a program that does nothing, which has three SBPF instructions.
const IDLE_CALLEE_UNITS: u64 = 3;
