//! Tests the replay of a block whose entries arrive in parts, as its shreds would.

use {
    super::{
        cold_reads::{SLEEP, SLEEPY, SlowDisk},
        *,
    },
    crate::tests::{assert_capitalization, genesis_with, new_key, world_with},
    solana_account::AccountSharedData,
    solana_instruction::{AccountMeta, Instruction},
    solana_transaction::Transaction,
    tandem_accounts::Accounts,
};

fn entry(transactions: &[VersionedTransaction]) -> Vec<Entry> {
    vec![Entry { num_hashes: 1, hash: Hash::default(), transactions: transactions.to_vec() }]
}

fn payer(number: usize) -> Keypair {
    Keypair::new_from_array(*blake3::hash(&number.to_le_bytes()).as_bytes())
}

/// Returns a bank with funded payers on a mock disk that delays every read of the `SLEEPY` account.
fn sleepy_bank(payers: usize) -> Arc<Bank> {
    let funded = (0..payers).map(|number| (payer(number).pubkey(), AccountSharedData::new(SOL, 0, &Pubkey::default())));
    let (genesis, accounts) = (genesis_with(funded.collect()), Accounts::over(Arc::new(SlowDisk::default())));
    let start = Bank::from_genesis_with(&genesis, Hash::default(), Default::default(), accounts).unwrap();
    finish(&start);
    Bank::child(&start, 1)
}

fn sleeping(bank: &Bank, number: usize, pools: &[u8]) -> VersionedTransaction {
    let payer = payer(number);
    let mut call = solana_system_interface::instruction::transfer(&payer.pubkey(), &payer.pubkey(), 1);
    call.accounts.extend(pools.iter().map(|pool| AccountMeta::new(new_key(90 + pool), false)));
    call.accounts.push(AccountMeta::new_readonly(SLEEPY, false));
    let calls: [Instruction; 1] = [call];
    Transaction::new_signed_with_payer(&calls, Some(&payer.pubkey()), &[&payer], bank.last_blockhash()).into()
}

fn pool(threads: usize) -> rayon::ThreadPool {
    rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap()
}

#[test]
fn a_block_in_parts_has_the_hash_of_the_whole_while_idle_workers_hash_its_large_accounts() {
    let large = |n: u8| (new_key(60 + n), AccountSharedData::new(SOL, 50_000 << n, &new_key(9)));
    let World { start, payers, .. } = world_with((0..3).map(large).collect());
    let pays = |n: usize| transfer(&start, &payers[n * n % 8], new_key(60 + (n % 5) as u8), SOL / 100 + n as u64);
    let (bank, txs) = (Bank::child(&start, 1), Vec::from_iter((0..120).map(pays)));
    replay_on(1, &bank, &txs).unwrap();
    let expected = finish(&bank);
    for threads in [2, 3, 48] {
        start.forks().purge(1);
        let bank = Bank::child(&start, 1);
        let (signatures, hashing) = pool(threads).install(|| {
            let (mut execution, mut replayed) = (BlockExecution::new(&bank), Vec::new());
            for (number, part) in (0..).zip(txs.chunks(7)) {
                replayed.extend(execution.feed(entry(part), VerifyMode::Signatures).unwrap());
                std::thread::sleep(Duration::from_millis(number % 3 * 10));
            }
            replayed.extend(execution.wait().unwrap());
            (Vec::from_iter(replayed.iter().map(|(_, info)| info.signature)), execution.timings().hash)
        });
        assert!(signatures.iter().eq(txs.iter().map(|tx| &tx.signatures[0])) && hashing > Duration::ZERO);
        assert_eq!(finish(&bank), expected, "{threads} threads");
        assert_capitalization(&bank);
    }
}

#[test]
fn a_later_entry_does_not_wait_for_an_earlier_chain_and_a_dropped_block_stops() {
    let bank = sleepy_bank(501);
    let chain = Vec::from_iter((0..500).map(|number| sleeping(&bank, number, &[0])));
    let other = sleeping(&bank, 500, &[1]);
    let mut execution = pool(4).install(|| BlockExecution::new(&bank));
    execution.feed(entry(&chain), VerifyMode::Done).unwrap();
    execution.feed(entry(std::slice::from_ref(&other)), VerifyMode::Done).unwrap();
    while bank.forks.accounts.written_in(&payer(500).pubkey(), 1).is_none() {
        std::thread::yield_now();
    }
    drop(execution);
    let count = bank.transaction_count();
    std::thread::sleep(20 * SLEEP);
    assert!(count < 500 && bank.transaction_count() == count, "{count} transactions ran");
}

#[test]
#[ignore = "it is a benchmark, which ci/bench/blocks runs"]
fn benchmark_sleeping_swaps_against_their_critical_path() {
    let bank = sleepy_bank(1_240);
    // A swap writes one to three of 100 pools, whose popularity follows Zipf's law.
    let draw = |seed: [usize; 2]| {
        let hash = blake3::hash(&seed.map(usize::to_le_bytes).concat());
        100_f64.powf(f64::from(hash.as_bytes()[0]) / 256.0) as u8
    };
    let swap = |number: usize| sleeping(&bank, number, &Vec::from_iter((0..=number % 3).map(|at| draw([number, at]))));
    let txs = Vec::from_iter((0..1_240).map(swap));
    let (elapsed, timings) = pool(16).install(|| {
        let (began, mut execution) = (Instant::now(), BlockExecution::new(&bank));
        txs.chunks(64).for_each(|part| drop(execution.feed(entry(part), VerifyMode::Signatures).unwrap()));
        execution.wait().unwrap();
        (began.elapsed(), execution.timings())
    });
    let ratio = |time: Duration| time.as_secs_f64() / timings.critical_path.as_secs_f64();
    let (took, work) = (ratio(elapsed), ratio(timings.execute));
    println!("16 workers took {elapsed:.0?}, {took:.3} times the critical path; all work is {work:.1} times that path");
}
