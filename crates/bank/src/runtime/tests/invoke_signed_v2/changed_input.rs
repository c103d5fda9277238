//! Tests CPIs from a program that has modified its serialized input. `sol_invoke_signed_v2` must then behave like
//! `sol_invoke_signed_c` with account infos that point into that input.

use {
    super::{INVOKE_V2, banks, entry},
    crate::{
        Bank,
        runtime::tests::{
            Outcome, account,
            program::{Program, Record, records, words},
            send_with_units, wallet,
        },
        tests::SOL,
    },
    sha2::{Digest, Sha256},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_instruction::{AccountMeta, Instruction},
    solana_instruction_error::InstructionError::{self, *},
    solana_program_runtime::solana_sbpf::ebpf::{MM_HEAP_START, MM_INPUT_START},
    solana_sdk_ids::system_program,
    solana_system_interface::instruction as system,
    tandem_types::Pubkey,
};

/// The signer's index among the calling program's instruction accounts. The other accounts' indexes follow.
const SIGNER: usize = 0;
const RECIPIENT: usize = 1;
const OWNED: usize = 2;
const READONLY: usize = 3;
const OWNED_AGAIN: usize = 4;
const SYSTEM_PROGRAM: usize = 5;
const ACCOUNT_COUNT: usize = 6;

/// The data length of the two test accounts that the calling program owns.
const DATA_LEN: usize = 296;

#[test]
fn a_transfer_fails_after_the_caller_has_swapped_two_keys() {
    for bank in banks() {
        let keys = addresses();
        let changes = vec![(SIGNER, Change::Key(keys[RECIPIENT])), (RECIPIENT, Change::Key(keys[SIGNER]))];
        let outcome = Call::transfer(changes).compare(&bank);
        assert_eq!(outcome.status, Err(ProgramFailedToComplete));
        let [own, other] = [SIGNER, RECIPIENT].map(|index| layout(&bank)[index].key - FLAGS_LEN);
        let line = format!("Invalid account info pointer `account': {other:#x} != {own:#x}");
        assert!(outcome.has_logged(&line) && outcome.has_logged("Invalid pointer"), "{outcome:?}");
    }
}

/// If a program overwrites an executable account's key with another account's, its CPI succeeds only if the real
/// account is listed first. A lookup takes the first match, and executable accounts are never looked up.
#[test]
fn only_the_first_entry_with_a_key_counts() {
    for bank in banks() {
        let status = |entries| {
            let changes = vec![(SYSTEM_PROGRAM, Change::Key(addresses()[OWNED]))];
            let transfer = Call::transfer(changes);
            Call { entries: [&transfer.entries[..], entries].concat(), ..transfer }.compare(&bank).status
        };
        assert_eq!(status(&[OWNED, SYSTEM_PROGRAM]), Ok(()));
        assert_eq!(status(&[SYSTEM_PROGRAM, OWNED]), Err(ProgramFailedToComplete));
    }
}

#[test]
fn random_changes_to_every_field_give_the_outcome_of_the_c_syscall() {
    let mut random = Random(0);
    let mut statuses: Vec<Result<(), InstructionError>> = Vec::new();
    let mut wrong_records = 0;
    for bank in banks() {
        for _ in 0..200 {
            let outcome = random.call().compare(&bank);
            wrong_records += usize::from(outcome.has_logged("Invalid account info pointer"));
            statuses.push(outcome.status);
        }
    }
    assert!(wrong_records >= 10, "only {wrong_records} calls found another account's record");
    assert!(statuses.iter().filter(|status| status.is_ok()).count() >= 60, "too few calls succeeded");
    for error in [MissingAccount, InvalidRealloc, ModifiedProgramId, ExternalAccountLamportSpend, UnbalancedInstruction]
    {
        assert!(statuses.contains(&Err(error.clone())), "no call failed with {error:?}");
    }
}

/// A change that the calling program makes to one account in its serialized input before the CPI.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// A new value for a serialized account's first 8 bytes: duplicate marker, signer, writable and executable flags.
    Flags(u64),
    Key(Pubkey),
    Owner(Pubkey),
    Lamports(u64),
    DataLen(u64),
    Data(u64),
    RentEpoch(u64),
    /// A new value for the account count at the start of the program's serialized input.
    AccountCount(u64),
}

/// A CPI to the system program, with the changes that the caller makes before it.
#[derive(Debug)]
struct Call {
    changes: Vec<(usize, Change)>,
    /// The callee's accounts, as indexes into the caller's. Each is passed with the privileges that the caller has.
    entries: Vec<usize>,
    data: Vec<u8>,
}

impl Call {
    fn transfer(changes: Vec<(usize, Change)>) -> Self {
        Self { changes, entries: vec![SIGNER, RECIPIENT], data: system::transfer(&wallet(1), &wallet(1), 5).data }
    }

    /// Runs the CPI through `sol_invoke_signed_c` and `_v2`, checks that they agree, and returns the outcome of v2.
    #[track_caller]
    fn compare(&self, bank: &Bank) -> Outcome {
        let caller = self.caller(bank).install(bank);
        let [(c, c_accounts), (v2, v2_accounts)] = [false, true].map(|uses_v2| run(bank, caller, uses_v2));
        // For a wrong record, the C syscall names the address of its key, and the new one that of the record.
        let comparable = |outcome: &Outcome| {
            let logs = outcome.logs.iter().map(|line| line.split('`').next().unwrap().to_owned());
            (outcome.status.clone(), outcome.units, logs.collect::<Vec<_>>(), outcome.return_data.clone())
        };
        assert_eq!(comparable(&v2), comparable(&c), "{self:?}");
        assert_eq!(v2_accounts, c_accounts, "{self:?}");
        v2
    }

    /// Builds the calling program, whose return data has its accounts' owners, lamports and lengths after the CPI.
    fn caller(&self, bank: &Bank) -> Program {
        const INFOS: u64 = MM_HEAP_START + 1_024;
        let (records, lens) = (layout(bank), data_lens(bank));
        let mut program = Program::new();
        for &(index, change) in &self.changes {
            let record = records[index];
            match change {
                Change::Flags(flags) => program.write(record.key - FLAGS_LEN, flags),
                Change::Key(key) => program.write_bytes(record.key, key.as_ref()),
                Change::Owner(owner) => program.write_bytes(record.owner, owner.as_ref()),
                Change::Lamports(lamports) => program.write(record.lamports, lamports),
                Change::DataLen(len) => program.write(record.data_len, len),
                Change::Data(word) => program.write(record.data, word),
                Change::RentEpoch(epoch) => {
                    program.write(record.data + (lens[index] as u64 + 10_240).next_multiple_of(8), epoch);
                }
                Change::AccountCount(count) => program.write(MM_INPUT_START, count),
            }
        }
        let (mut metas, mut entries) = (Vec::new(), Vec::new());
        for (info_addr, &index) in (INFOS..).step_by(56).zip(&self.entries) {
            let Record { key, owner, lamports, data_len, data } = records[index];
            program.write_bytes(info_addr, &words(&[key, lamports, 0, data, owner]));
            program.copy(info_addr + 16, data_len, 8);
            // An entry names its account by index, so the C instruction needs the true key and not the input's.
            let AccountMeta { pubkey, is_signer, is_writable } = meta(index);
            metas.extend(words(&[
                program.constant(pubkey.as_ref()),
                u64::from(is_signer) << 8 | u64::from(is_writable),
            ]));
            entries.extend(entry(index as u16, is_writable.into(), is_signer.into()));
        }
        let [callee, data] = [system_program::id().as_ref(), &self.data[..]].map(|bytes| program.constant(bytes));
        let count = self.entries.len() as u64;
        let [c_instruction, v2_instruction] = [metas, entries].map(|accounts| {
            let accounts = program.constant(&accounts);
            program.constant(&words(&[callee, accounts, count, data, self.data.len() as u64]))
        });
        program
            .either_syscall([("sol_invoke_signed_c", &[c_instruction, INFOS, count]), (INVOKE_V2, &[v2_instruction])]);
        for (to, record) in (MM_HEAP_START..).step_by(48).zip(&records[..=READONLY]) {
            program.copy(to, record.owner, 48);
        }
        program.return_heap(4 * 48);
        program
    }
}

/// Resets the test accounts, runs the program `caller`, and returns the outcome and the accounts afterwards.
fn run(bank: &Bank, caller: Pubkey, uses_v2: bool) -> (Outcome, Vec<Option<AccountSharedData>>) {
    let (addresses, lens) = (addresses(), data_lens(bank));
    for index in SIGNER..=READONLY {
        let owner = if index < OWNED { system_program::id() } else { caller };
        bank.store_and_count(&addresses[index], account(SOL, owner, vec![7; lens[index]]));
    }
    let metas = (0..ACCOUNT_COUNT).map(meta).collect();
    // A failed program is charged all of its units, and hundreds of calls must fit into one block.
    let outcome = send_with_units(bank, &[Instruction::new_with_bytes(caller, &[uses_v2.into()], metas)], 5_000);
    (outcome, addresses.iter().map(|address| bank.account(address)).collect())
}

fn addresses() -> [Pubkey; ACCOUNT_COUNT] {
    let [recipient, owned, readonly] = [0xa1, 0xa2, 0xa3].map(|byte| Pubkey::new_from_array([byte; 32]));
    [wallet(1), recipient, owned, readonly, owned, system_program::id()]
}

fn meta(index: usize) -> AccountMeta {
    let is_writable = [SIGNER, RECIPIENT, OWNED, OWNED_AGAIN].contains(&index);
    AccountMeta { pubkey: addresses()[index], is_signer: index == SIGNER, is_writable }
}

fn data_lens(bank: &Bank) -> [usize; ACCOUNT_COUNT] {
    [0, 0, DATA_LEN, DATA_LEN, DATA_LEN, bank.account(&system_program::id()).unwrap().data().len()]
}

fn layout(bank: &Bank) -> Vec<Record> {
    records(&addresses().into_iter().zip(data_lens(bank)).collect::<Vec<_>>())
}

struct Random(u64);

impl Random {
    fn call(&mut self) -> Call {
        let changes = (0..self.below(4)).flat_map(|_| self.changes()).collect();
        let mut call = Call::transfer(changes);
        match self.below(4) {
            0 => call.data = system::allocate(&wallet(1), self.pick(&[3, 10_241])).data,
            1 => call.data = system::assign(&wallet(1), &addresses()[OWNED]).data,
            _ => {}
        }
        for _ in 0..self.below(6) {
            // Most calls keep the two accounts of the system instruction first.
            let position = if self.below(8) == 0 { 0 } else { call.entries.len() };
            call.entries.insert(position, self.below(ACCOUNT_COUNT));
        }
        call
    }

    fn changes(&mut self) -> Vec<(usize, Change)> {
        let (index, other, keys) = (self.below(ACCOUNT_COUNT), self.below(ACCOUNT_COUNT), addresses());
        let change = match self.below(11) {
            0 | 1 => return vec![(index, Change::Key(keys[other])), (other, Change::Key(keys[index]))],
            2 => return vec![(OWNED, Change::Lamports(SOL - 9)), (other, Change::Lamports(SOL + 9))],
            3 => Change::Key(self.pick(&[keys[other], wallet(0)])),
            4 => Change::Flags(self.pick(&[0, 0xff, 0x0101_01ff, u64::MAX])),
            5 => Change::Owner(keys[other]),
            6 => Change::Lamports(self.pick(&[0, SOL - 1, SOL + 1, u64::MAX])),
            7 => Change::DataLen(self.pick(&[0, 8, 500, 10_240, 10_241, DATA_LEN as u64 + 10_241, u64::MAX])),
            8 => Change::Data(self.pick(&[0, u64::MAX])),
            9 => Change::RentEpoch(self.pick(&[0, 5])),
            _ => Change::AccountCount(self.pick(&[0, 1, u64::MAX])),
        };
        vec![(index, change)]
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0 += 1;
        usize::from(Sha256::digest(self.0.to_le_bytes())[0]) % limit
    }
}

/// The bytes of flags that precede an account's key in a program's serialized input.
const FLAGS_LEN: u64 = 8;
