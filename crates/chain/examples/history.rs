//! Benchmarks the on-disk transaction history, using blocks with as many transactions as a public cluster's. Usage:
//! `cargo run --release -p tandem-chain --example history -- [blocks] [transactions a block]`.

use {
    solana_message::{
        Message, MessageHeader, VersionedMessage, compiled_instruction::CompiledInstruction,
        inner_instruction::InnerInstruction,
    },
    std::{
        fs,
        path::Path,
        time::{Duration, Instant},
    },
    tandem_bank::{CommitInfo, TransactionBalances},
    tandem_chain::{BlockRecord, DiskWriter, TransactionRecord},
    tandem_types::{Hash, Pubkey, Signature, Slot, VersionedTransaction},
};

fn main() {
    let number = |at: usize, default: u64| std::env::args().nth(at).and_then(|arg| arg.parse().ok()).unwrap_or(default);
    let (blocks, transactions) = (number(1, 500), number(2, 1_500));
    let dir = tempfile::tempdir().expect("a temporary folder");
    let mut writer = DiskWriter::open(dir.path(), 0).expect("opens");
    let (mut spent, mut longest, mut some) = (Duration::ZERO, Duration::ZERO, Vec::new());
    let mut bytes = Bytes(1);
    for slot in 1..=blocks {
        let block = block(slot, transactions, &mut bytes);
        some.push((block.transactions[0].info.signature, *block.transactions[0].accounts().next().expect("a payer")));
        let start = Instant::now();
        writer.write(&block).expect("writes");
        writer.finalize(&block).expect("writes");
        spent += start.elapsed();
        longest = longest.max(start.elapsed());
    }
    let (count, of_blocks, of_index) =
        (blocks * transactions, size(&dir.path().join("blocks")), size(&dir.path().join("index")));
    println!("{count} transactions in {blocks} blocks: {:?} a block, {longest:?} the longest", spent / blocks as u32);
    println!("{} bytes a transaction, and {} in the index", of_blocks / count, of_index / count);

    let disk = writer.disk();
    let each = |what: &str, query: &dyn Fn(&Signature, &Pubkey) -> bool| {
        let start = Instant::now();
        assert!(some.iter().all(|(signature, address)| query(signature, address)), "{what}");
        println!("{what}: {:?}", start.elapsed() / some.len() as u32);
    };
    each("a transaction by its signature", &|signature, _| disk.transaction(signature).is_some());
    each("one that is not there", &|_, address| {
        let mut other = [0; 64];
        other[..32].copy_from_slice(address.as_ref());
        disk.transaction(&Signature::from(other)).is_none()
    });
    each("the transaction of an address", &|_, address| disk.of_address(address, (0, 0)..(Slot::MAX, 0), 9).len() == 1);
    let start = Instant::now();
    let found = disk.of_address(&Pubkey::from([7; 32]), (0, 0)..(Slot::MAX, 0), 1_000).len();
    println!("the newest {found} of a program: {:?}", start.elapsed());
    drop(writer);
    let start = Instant::now();
    drop(DiskWriter::open(dir.path(), blocks).expect("opens"));
    println!("opened in {:?}", start.elapsed());
}

/// Makes a block in which two of three transactions are votes.
fn block(slot: Slot, transactions: u64, bytes: &mut Bytes) -> BlockRecord {
    let transactions = (0..transactions).map(|number| match number % 3 {
        0 => transaction(bytes, 12, 4, 24),
        _ => transaction(bytes, 2, 1, 2),
    });
    BlockRecord {
        slot,
        parent: slot - 1,
        blockhash: Hash::default(),
        previous_blockhash: Hash::default(),
        block_height: slot,
        block_time: 1_700_000_000,
        transaction_count: 0,
        transactions: transactions.collect(),
        rewards: Vec::new(),
        reward_partitions: None,
    }
}

fn transaction(bytes: &mut Bytes, keys: u8, instructions: usize, lines: usize) -> TransactionRecord {
    let mut accounts: Vec<Pubkey> = (0..keys).map(|_| Pubkey::from(bytes.take())).collect();
    accounts.push(Pubkey::from([7; 32]));
    let signature = Signature::from(bytes.take());
    let mut instruction = || CompiledInstruction {
        program_id_index: keys,
        accounts: (0..keys).collect(),
        data: bytes.take::<100>().to_vec(),
    };
    let inner_instructions =
        (1..instructions).map(|_| vec![InnerInstruction { instruction: instruction(), stack_height: 2 }]).collect();
    let message = Message {
        header: MessageHeader {
            num_required_signatures: 1,
            num_readonly_signed_accounts: 0,
            num_readonly_unsigned_accounts: 1,
        },
        account_keys: accounts.clone(),
        recent_blockhash: Hash::default(),
        instructions: (0..instructions).map(|_| instruction()).collect(),
    };
    let logs = (0..lines).map(|line| format!("Program {} invoke [{line}]", accounts[line % accounts.len()])).collect();
    let lamports = || (0..=keys).map(|key| u64::from(key) * 7_654_321).collect();
    let info = CommitInfo {
        writes: None,
        signature,
        status: Ok(()),
        fee: 5000,
        compute_units: 2100,
        loaded_accounts_bytes: 300_000,
        is_simple_vote: lines < 3,
        cost_units: Some(3428),
        unit_price: None,
        logs: Some(logs),
        inner_instructions: Some(inner_instructions),
        return_data: None,
        balances: Some(TransactionBalances { pre: lamports(), post: lamports(), ..TransactionBalances::default() }),
    };
    let transaction = VersionedTransaction { signatures: vec![signature], message: VersionedMessage::Legacy(message) };
    TransactionRecord::stored(transaction, &[], info)
}

fn size(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(
            |entry| {
                if entry.path().is_dir() { size(&entry.path()) } else { entry.metadata().map_or(0, |file| file.len()) }
            },
        )
        .sum()
}

/// A xorshift generator of incompressible bytes.
struct Bytes(u64);

impl Bytes {
    fn take<const COUNT: usize>(&mut self) -> [u8; COUNT] {
        std::array::from_fn(|_| {
            self.0 ^= self.0 << 13;
            self.0 ^= self.0 >> 7;
            self.0 ^= self.0 << 17;
            self.0.to_le_bytes()[3]
        })
    }
}
