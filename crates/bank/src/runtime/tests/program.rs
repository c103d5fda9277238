//! Builds small SBPF v0 programs without a toolchain.
//!
//! The programs have no loops, so a test knows how many instructions ran and can tell what a syscall cost.

use {
    super::{Outcome, UNITS_MAX, account, send_with_units},
    crate::{Bank, tests::SOL},
    sha2::{Digest, Sha256},
    solana_account::WritableAccount,
    solana_instruction::Instruction,
    solana_instruction_error::InstructionError,
    solana_program_runtime::solana_sbpf::ebpf::{self, MM_BYTECODE_START, MM_HEAP_START, MM_INPUT_START},
    solana_sdk_ids::bpf_loader,
    tandem_types::Pubkey,
};

/// An SBPF test program under construction. It returns success after its last instruction.
#[derive(Clone)]
pub(super) struct Program {
    rodata: Vec<u8>,
    text: Vec<u8>,
    /// The offset in `text` and the name of each syscall.
    calls: Vec<(usize, &'static str)>,
    /// The number of SBPF instructions that the program built so far executes. Each costs one compute unit.
    pub(super) steps: u64,
}

impl Program {
    pub(super) fn new() -> Self {
        let mut program = Self { rodata: vec![0; 8], text: Vec::new(), calls: Vec::new(), steps: 0 };
        // The runtime passes the address of the instruction data in r2. Calls preserve r6.
        program.emit(ebpf::MOV64_REG, 6, 2, 0, 0);
        program
    }

    /// Returns a test program that calls `syscall`, so that its deployment fails unless that syscall is registered.
    pub(super) fn naming(syscall: &'static str) -> Self {
        let mut program = Self::new();
        program.syscall(syscall, &[]);
        program
    }

    /// Adds read-only data and returns its VM address, which is a multiple of 8.
    pub(super) fn constant(&mut self, bytes: &[u8]) -> u64 {
        MM_BYTECODE_START + FILE_HEADER_LEN + append_aligned(&mut self.rodata, bytes)
    }

    pub(super) fn write(&mut self, addr: u64, value: u64) {
        self.load_register(1, addr);
        self.load_register(2, value);
        self.emit(ebpf::ST_DW_REG, 1, 2, 0, 0);
    }

    /// Writes bytes, whose number is a multiple of 8, to VM memory.
    pub(super) fn write_bytes(&mut self, addr: u64, bytes: &[u8]) {
        for (addr, word) in (addr..).step_by(8).zip(bytes.chunks(8)) {
            self.write(addr, u64::from_le_bytes(word.try_into().unwrap()));
        }
    }

    /// Copies `len` bytes, a multiple of 8, within VM memory.
    pub(super) fn copy(&mut self, to: u64, from: u64, len: u64) {
        self.load_register(1, to);
        self.load_register(2, from);
        for offset in (0..i16::try_from(len).unwrap()).step_by(8) {
            self.emit(ebpf::LD_DW_REG, 3, 2, offset, 0);
            self.emit(ebpf::ST_DW_REG, 1, 3, offset, 0);
        }
    }

    /// Calls a syscall. Missing arguments are 0.
    pub(super) fn syscall(&mut self, name: &'static str, args: &[u64]) {
        for register in 1..=5 {
            self.load_register(register, args.get(usize::from(register) - 1).copied().unwrap_or(0));
        }
        self.calls.push((self.text.len(), name));
        self.emit(ebpf::CALL_IMM, 0, 0, 0, -1);
    }

    /// Emits code that calls syscall `first` if instruction data byte 0 is 0, else `second`, in equally many steps.
    pub(super) fn either_syscall(&mut self, [first, second]: [(&'static str, &[u64]); 2]) {
        /// The SBPF instruction slots in one syscall branch: five arguments of two slots each, the call and a jump.
        const PATH_SLOTS: i16 = 12;
        self.emit(ebpf::LD_B_REG, 1, 6, 0, 0);
        self.emit(ebpf::JNE64_IMM, 1, 0, PATH_SLOTS, 0);
        self.syscall(first.0, first.1);
        self.emit(ebpf::JA, 0, 0, PATH_SLOTS, 0);
        let steps = self.steps;
        self.syscall(second.0, second.1);
        self.emit(ebpf::JA, 0, 0, 0, 0);
        self.steps = steps;
    }

    pub(super) fn save_return_value(&mut self, addr: u64) {
        self.load_register(1, addr);
        self.emit(ebpf::ST_DW_REG, 1, 0, 0, 0);
    }

    /// Sets the first bytes of the heap as the return data.
    pub(super) fn return_heap(&mut self, len: u64) {
        assert!(len < 250, "longer return data costs more than RETURN_DATA_UNITS");
        self.syscall("sol_set_return_data", &[MM_HEAP_START, len]);
    }

    /// Returns the compute units of the program's SBPF instructions plus one `return_heap`, but of no other syscall.
    pub(super) fn own_units(&self) -> u64 {
        self.steps + EPILOGUE_STEPS + RETURN_DATA_UNITS
    }

    /// Stores the program under `loader` at an address that depends only on its code, and returns the address.
    pub(super) fn install_under(&self, bank: &Bank, loader: Pubkey) -> Pubkey {
        let elf = self.elf();
        let address = Pubkey::new_from_array(Sha256::new().chain_update(loader).chain_update(&elf).finalize().into());
        if bank.account(&address).is_none() {
            let mut program = account(SOL, loader, elf);
            program.set_executable(true);
            bank.store_and_count(&address, program);
        }
        address
    }

    /// Stores the program under loader v2. Unlike a deployment, this does not require its syscalls to exist.
    pub(super) fn install(&self, bank: &Bank) -> Pubkey {
        self.install_under(bank, bpf_loader::id())
    }

    /// Links the program into a shared object whose syscalls are resolved by dynamic relocations.
    pub(super) fn elf(&self) -> Vec<u8> {
        let mut finished = self.clone();
        finished.emit(ebpf::MOV64_IMM, 0, 0, 0, 0);
        finished.emit(ebpf::EXIT, 0, 0, 0, 0);
        let mut file = ElfFile::new();
        file.add_section(".rodata", SHT_PROGBITS, &finished.rodata);
        let text_addr = file.add_section(".text", SHT_PROGBITS, &finished.text);
        if !self.calls.is_empty() {
            let (mut names, mut symbols, mut relocations) = (vec![0], words(&[0; 3]), Vec::new());
            for (symbol, (offset, name)) in (1..).zip(&self.calls) {
                symbols.extend(words(&[names.len() as u64, 0, 0]));
                names.extend(name.bytes().chain([0]));
                relocations.extend(words(&[text_addr + *offset as u64, symbol << 32 | R_BPF_64_32]));
            }
            file.add_section(".dynstr", SHT_STRTAB, &names);
            let symbols_addr = file.add_section(".dynsym", SHT_DYNSYM, &symbols);
            let relocations_addr = file.add_section(".rel.dyn", SHT_REL, &relocations);
            let len = relocations.len() as u64;
            let table = [DT_SYMTAB, symbols_addr, DT_REL, relocations_addr, DT_RELSZ, len, DT_RELENT, 16, 0, 0];
            file.add_section(".dynamic", SHT_DYNAMIC, &words(&table));
        }
        file.finish(text_addr)
    }

    fn load_register(&mut self, register: u8, value: u64) {
        self.emit(ebpf::LD_DW_IMM, register, 0, 0, value as i32);
        self.text.extend(words(&[value >> 32 << 32]));
    }

    fn emit(&mut self, opcode: u8, destination: u8, source: u8, offset: i16, immediate: i32) {
        self.text.extend([opcode, source << 4 | destination]);
        self.text.extend(offset.to_le_bytes());
        self.text.extend(immediate.to_le_bytes());
        self.steps += 1;
    }
}

/// An ELF file without program headers, in which each section's address is its offset.
struct ElfFile {
    bytes: Vec<u8>,
    section_names: Vec<u8>,
    section_headers: Vec<u8>,
}

impl ElfFile {
    fn new() -> Self {
        let bytes = vec![0; FILE_HEADER_LEN as usize];
        Self { bytes, section_names: b"\0.shstrtab\0".to_vec(), section_headers: words(&[0; 8]) }
    }

    fn add_section(&mut self, name: &str, kind: u64, content: &[u8]) -> u64 {
        let name_offset = self.section_names.len() as u64;
        self.section_names.extend(name.bytes().chain([0]));
        self.add_named_section(name_offset, kind, content)
    }

    fn add_named_section(&mut self, name_offset: u64, kind: u64, content: &[u8]) -> u64 {
        let addr = append_aligned(&mut self.bytes, content);
        self.section_headers.extend(words(&[kind << 32 | name_offset, 0, addr, addr, content.len() as u64, 0, 8, 0]));
        addr
    }

    fn finish(mut self, entry: u64) -> Vec<u8> {
        self.add_named_section(1, SHT_STRTAB, &self.section_names.clone());
        let table_offset = append_aligned(&mut self.bytes, &self.section_headers);
        let section_count = (self.section_headers.len() / 64) as u16;
        let halves = |values: &[u16]| values.iter().flat_map(|value| value.to_le_bytes()).collect::<Vec<u8>>();
        let header = [
            b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec(),
            halves(&[ET_DYN, EM_BPF, 1, 0]),
            words(&[entry, FILE_HEADER_LEN, table_offset]),
            // The flags (SBPF v0), then the sizes and counts of the headers, and the index of the section names.
            halves(&[0, 0, 64, 56, 0, 64, section_count, section_count - 1]),
        ];
        self.bytes[..FILE_HEADER_LEN as usize].copy_from_slice(&header.concat());
        self.bytes
    }
}

#[derive(Clone, Copy)]
pub(super) enum Arg<'a> {
    Value(u64),
    /// A syscall argument that points to these bytes in read-only VM memory.
    Bytes(&'a [u8]),
    /// A syscall argument that points to a writable 64-byte result buffer, prefilled with `UNTOUCHED`.
    Output,
}

#[derive(Debug, PartialEq)]
pub(super) struct SyscallOutcome {
    /// The return value and the 64 bytes at `Arg::Output`, or the error that ended the program.
    pub(super) result: Result<(u64, Vec<u8>), InstructionError>,
    pub(super) units: u64,
    /// The transaction's last log line, which names the error if there is one.
    pub(super) last_log: String,
}

pub(super) const UNTOUCHED: [u8; 64] = [0xa5; 64];

pub(super) fn call_syscall(bank: &Bank, name: &'static str, args: &[Arg]) -> SyscallOutcome {
    call_syscall_from(bank, Program::new(), name, args, None)
}

/// Appends one syscall to `program` and runs it. `units_left` sets the compute units that remain at the syscall.
pub(super) fn call_syscall_from(
    bank: &Bank,
    mut program: Program,
    name: &'static str,
    args: &[Arg],
    units_left: Option<u64>,
) -> SyscallOutcome {
    let to_register = |arg: &Arg| match *arg {
        Arg::Value(value) => value,
        Arg::Bytes(bytes) => program.constant(bytes),
        Arg::Output => MM_HEAP_START,
    };
    let registers: Vec<u64> = args.iter().map(to_register).collect();
    program.write_bytes(MM_HEAP_START, &UNTOUCHED);
    program.syscall(name, &registers);
    let steps_to_call = program.steps;
    program.save_return_value(MM_HEAP_START + 64);
    program.return_heap(72);
    let call = Instruction::new_with_bytes(program.install(bank), &[], Vec::new());
    let Outcome { status, units, mut logs, return_data } =
        send_with_units(bank, &[call], units_left.map_or(UNITS_MAX, |units| steps_to_call + units));
    let split = |()| (u64::from_le_bytes(return_data[64..].try_into().unwrap()), return_data[..64].to_vec());
    let units = units - if status.is_ok() { program.own_units() } else { steps_to_call };
    SyscallOutcome { result: status.map(split), units, last_log: logs.pop().unwrap() }
}

/// The VM addresses of the fields of one account in a program's serialized input.
#[derive(Clone, Copy)]
pub(super) struct Record {
    pub(super) key: u64,
    pub(super) owner: u64,
    pub(super) lamports: u64,
    pub(super) data_len: u64,
    pub(super) data: u64,
}

/// Computes each account's VM addresses in a program's serialized input from the accounts' keys and data lengths.
pub(super) fn records(accounts: &[(Pubkey, usize)]) -> Vec<Record> {
    const REALLOC_SPACE: usize = 10_240;
    let (mut records, mut start) = (Vec::<Record>::new(), MM_INPUT_START + 8);
    for (index, (address, len)) in accounts.iter().enumerate() {
        if let Some(first) = accounts[..index].iter().position(|(earlier, _)| earlier == address) {
            records.push(records[first]);
            start += 8;
            continue;
        }
        let data = start + 88;
        records.push(Record { key: start + 8, owner: start + 40, lamports: start + 72, data_len: start + 80, data });
        // The rent epoch follows the data.
        start = data + (len + REALLOC_SPACE).next_multiple_of(8) as u64 + 8;
    }
    records
}

pub(super) fn words(values: &[u64]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

/// Appends `content`, pads `bytes` to a multiple of 8, and returns the content's offset.
fn append_aligned(bytes: &mut Vec<u8>, content: &[u8]) -> u64 {
    let offset = bytes.len() as u64;
    bytes.extend(content);
    bytes.resize(bytes.len().next_multiple_of(8), 0);
    offset
}

const EPILOGUE_STEPS: u64 = 2;
const RETURN_DATA_UNITS: u64 = 100;

const FILE_HEADER_LEN: u64 = 64;
const ET_DYN: u16 = 3;
const EM_BPF: u16 = 247;
const SHT_PROGBITS: u64 = 1;
const SHT_STRTAB: u64 = 3;
const SHT_DYNAMIC: u64 = 6;
const SHT_REL: u64 = 9;
const SHT_DYNSYM: u64 = 11;
const DT_SYMTAB: u64 = 6;
const DT_REL: u64 = 17;
const DT_RELSZ: u64 = 18;
const DT_RELENT: u64 = 19;
const R_BPF_64_32: u64 = 10;
