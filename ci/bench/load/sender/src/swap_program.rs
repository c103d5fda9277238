//! Assembles the SBPF program that stands in for a swap or an order, so that no compiler is needed.
//!
//! The program's instruction data has three u64 values: a loop count, a seed and an exit status. The program increments
//! 8 bytes of each writable account, at an offset that the seed chooses, and then reads its input in a loop.

/// Returns the program as an ELF file of SBPF v0, with unused code up to about `bytes`.
pub fn elf(bytes: usize) -> Vec<u8> {
    // An instruction is its opcode, its destination and source registers, an offset and an immediate value.
    let code: &[(u8, u8, u8, i16, i32)] = &[
        (LOAD, 6, 1, 0, 0), // r6 counts the accounts, and r1 walks through them.
        (ADD, 1, 0, 0, 8),
        (LOAD, 7, 1, 80, 0),     // r7 is the length of the data.
        (LOAD_BYTE, 3, 1, 2, 0), // This says whether the account is writable.
        (ADD, 1, 0, 0, 88),
        (JUMP_IF_EQUAL, 3, 0, 8, 0),
        (LOAD, 4, 2, 8, 0),
        (MOVE_REGISTER, 5, 7, 0, 0),
        (ADD, 5, 0, 0, -7),
        (REMAINDER_REGISTER, 4, 5, 0, 0),
        (ADD_REGISTER, 4, 1, 0, 0),
        (LOAD, 5, 4, 0, 0),
        (ADD, 5, 0, 0, 1),
        (STORE, 4, 5, 0, 0),
        (ADD_REGISTER, 1, 7, 0, 0), // The data is followed by room to grow, padding and the rent epoch.
        (ADD, 1, 0, 0, 10_240 + 7 + 8),
        (AND, 1, 0, 0, -8),
        (ADD, 6, 0, 0, -1),
        (JUMP_UNLESS_EQUAL, 6, 0, -17, 0),
        (LOAD, 6, 2, 0, 0),
        (LOAD, 3, 2, 8, 0), // One instruction in six accesses memory.
        (ADD_REGISTER, 4, 3, 0, 0),
        (AND, 4, 0, 0, 0xffff),
        (ADD, 4, 0, 0, 3),
        (ADD, 6, 0, 0, -1),
        (JUMP_UNLESS_EQUAL, 6, 0, -6, 0),
        (LOAD, 0, 2, 16, 0),
        (EXIT, 0, 0, 0, 0),
    ];
    let unused = [(ADD, 1, 0, 0, 1), (LOAD, 2, 1, 0, 0), (EXIT, 0, 0, 0, 0)];
    let all = code.iter().chain(unused.iter().cycle().take(bytes / 24 * 3));
    let encode = |(opcode, to, from, offset, value): &(u8, u8, u8, i16, i32)| {
        [&[*opcode, from << 4 | to][..], &offset.to_le_bytes(), &value.to_le_bytes()].concat()
    };
    let text: Vec<u8> = all.flat_map(encode).collect();

    // The file has its header, the code, the names of the sections and their table. Each address is also an offset.
    let words = |words: &[u64]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
    let halves = |halves: &[u16]| halves.iter().flat_map(|half| half.to_le_bytes()).collect::<Vec<u8>>();
    let (names, names_at) = (b"\0.text\0.shstrtab\0\0\0\0\0\0\0\0", 64 + text.len() as u64);
    [
        b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec(),
        halves(&[3, 247, 1, 0]),
        words(&[64, 64, names_at + names.len() as u64]),
        halves(&[0, 0, 64, 56, 0, 64, 3, 2]),
        text,
        names.to_vec(),
        words(&[0; 8]),
        words(&[1 << 32 | 1, 0, 64, 64, names_at - 64, 0, 8, 0]),
        words(&[3 << 32 | 7, 0, names_at, names_at, names.len() as u64, 0, 8, 0]),
    ]
    .concat()
}

const LOAD: u8 = 0x79;
const LOAD_BYTE: u8 = 0x71;
const STORE: u8 = 0x7b;
const ADD: u8 = 0x07;
const ADD_REGISTER: u8 = 0x0f;
const AND: u8 = 0x57;
const MOVE_REGISTER: u8 = 0xbf;
const REMAINDER_REGISTER: u8 = 0x9f;
const JUMP_IF_EQUAL: u8 = 0x15;
const JUMP_UNLESS_EQUAL: u8 = 0x55;
const EXIT: u8 = 0x95;
