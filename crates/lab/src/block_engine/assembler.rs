//! Assembles a small SBPF v0 program into a shared object, so that the mock tip programs need no Solana toolchain.

/// The number of an SBPF register. Calls preserve 6 to 9, and 10 is the frame pointer.
pub(super) type Register = u8;

#[derive(Default)]
pub(super) struct Assembler {
    text: Vec<u8>,
    syscalls: Vec<(usize, &'static str)>,
}

/// The SBPF operations in use. Each value is the opcode of the form with an immediate operand.
#[derive(Clone, Copy)]
pub(super) enum Op {
    Add = 0x07,
    Subtract = 0x17,
    Multiply = 0x27,
    Divide = 0x37,
    And = 0x57,
    Move = 0xb7,
    Equal = 0x15,
    NotEqual = 0x55,
}

impl Assembler {
    pub(super) fn with_value(&mut self, op: Op, to: Register, value: i32) {
        self.emit(op as u8, to, 0, 0, value);
    }

    pub(super) fn with_register(&mut self, op: Op, to: Register, from: Register) {
        self.emit(op as u8 | 8, to, from, 0, 0);
    }

    /// Emits code that sets register `to` to register `base` plus `offset`.
    pub(super) fn address(&mut self, to: Register, base: Register, offset: i16) {
        self.with_register(Op::Move, to, base);
        self.with_value(Op::Add, to, offset.into());
    }

    pub(super) fn load(&mut self, to: Register, base: Register, offset: i16) {
        self.emit(0x79, to, base, offset, 0);
    }

    pub(super) fn load_byte(&mut self, to: Register, base: Register, offset: i16) {
        self.emit(0x71, to, base, offset, 0);
    }

    pub(super) fn store(&mut self, base: Register, offset: i16, from: Register) {
        self.emit(0x7b, base, from, offset, 0);
    }

    pub(super) fn constant(&mut self, to: Register, value: u64) {
        self.emit(0x18, to, 0, 0, value as i32);
        self.emit(0, 0, 0, 0, (value >> 32) as i32);
    }

    /// Emits `body`, after a jump that skips it if the comparison `op` of the two registers holds.
    pub(super) fn unless(&mut self, op: Op, first: Register, second: Register, body: impl FnOnce(&mut Self)) {
        let jump = self.text.len();
        self.emit(op as u8 | 8, first, second, 0, 0);
        body(self);
        let skipped = ((self.text.len() - jump) / 8 - 1) as i16;
        self.text[jump + 2..jump + 4].copy_from_slice(&skipped.to_le_bytes());
    }

    pub(super) fn syscall(&mut self, name: &'static str) {
        self.syscalls.push((self.text.len(), name));
        self.emit(0x85, 0, 0, 0, -1);
    }

    /// Emits code that exits the program with `status`. Any value but 0 is a custom program error.
    pub(super) fn exit(&mut self, status: i32) {
        self.with_value(Op::Move, 0, status);
        self.emit(0x95, 0, 0, 0, 0);
    }

    /// Returns the ELF file. It has no program headers, and each section's address is its offset.
    pub(super) fn link(self) -> Vec<u8> {
        const HEADER_BYTES: u64 = 64;
        let (mut file, mut section_names) = (vec![0; HEADER_BYTES as usize], b"\0.shstrtab\0".to_vec());
        let mut headers = words(&[0; 8]);
        let mut section = |name_at: usize, kind: u64, content: &[u8]| {
            let at = file.len() as u64;
            file.extend(content);
            file.resize(file.len().next_multiple_of(8), 0);
            headers.extend(words(&[kind << 32 | name_at as u64, 0, at, at, content.len() as u64, 0, 8, 0]));
            at
        };
        let mut name = |name: &str| {
            section_names.extend(name.bytes().chain([0]));
            section_names.len() - name.len() - 1
        };
        let entry = section(name(".text"), SHT_PROGBITS, &self.text);
        if !self.syscalls.is_empty() {
            let (mut names, mut symbols, mut relocations) = (vec![0], words(&[0; 3]), Vec::new());
            for (symbol, (offset, syscall)) in (1..).zip(&self.syscalls) {
                symbols.extend(words(&[names.len() as u64, 0, 0]));
                names.extend(syscall.bytes().chain([0]));
                relocations.extend(words(&[entry + *offset as u64, symbol << 32 | R_BPF_64_32]));
            }
            section(name(".dynstr"), SHT_STRTAB, &names);
            let (symbols, bytes) = (section(name(".dynsym"), SHT_DYNSYM, &symbols), relocations.len() as u64);
            let relocations = section(name(".rel.dyn"), SHT_REL, &relocations);
            let table = [DT_SYMTAB, symbols, DT_REL, relocations, DT_RELSZ, bytes, DT_RELENT, 16, 0, 0];
            section(name(".dynamic"), SHT_DYNAMIC, &words(&table));
        }
        section(1, SHT_STRTAB, &section_names);
        let sections = headers.len() as u64 / 64;
        // The words after the magic say: a shared object for BPF, its entry, its tables, and their sizes and counts.
        let sizes = [64 << 32 | 56 << 48, 64 << 16 | sections << 32 | (sections - 1) << 48];
        let header = words(&[0, 3 | 247 << 16 | 1 << 32, entry, HEADER_BYTES, file.len() as u64, sizes[0], sizes[1]]);
        file[..HEADER_BYTES as usize].copy_from_slice(&[b"\x7fELF\x02\x01\x01\0", &header[..]].concat());
        [file, headers].concat()
    }

    fn emit(&mut self, opcode: u8, destination: Register, source: Register, offset: i16, immediate: i32) {
        self.text.extend([opcode, source << 4 | destination]);
        self.text.extend(offset.to_le_bytes().into_iter().chain(immediate.to_le_bytes()));
    }
}

fn words(values: &[u64]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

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
