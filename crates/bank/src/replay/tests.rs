use {
    super::*,
    crate::tests::{SOL, World, finish, transfer, world},
    tandem_types::{Keypair, Signer},
};

/// Two hundred transfers among eight payers, so large that it depends on their order which of them fail.
fn crowded(bank: &Bank, payers: &[Keypair]) -> Vec<VersionedTransaction> {
    let pays = |n: usize| transfer(bank, &payers[n * n / 3 % 8], payers[n * 7 / 5 % 8].pubkey(), 30 * SOL + n as u64);
    (0..200).map(pays).collect()
}

fn replay_on(threads: usize, bank: &Bank, txs: &[VersionedTransaction]) -> Result<Vec<ReplayedTx>, DeadBlock> {
    let entries = txs.chunks(7).map(|txs| Entry { num_hashes: 1, hash: Hash::default(), transactions: txs.to_vec() });
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
    pool.install(|| bank.execute_entries(entries.collect(), Verify::Signatures))
}

#[test]
fn any_number_of_threads_gives_what_one_after_the_other_gives() {
    let World { start, payers, .. } = world();
    let (bank, txs) = (Bank::child(&start, 1), crowded(&start, &payers));
    let alone =
        |tx: &VersionedTransaction| bank.execute_entry(vec![tx.clone()], Verify::Done).unwrap().remove(0).status;
    let expected = (txs.iter().map(alone).collect::<Vec<_>>(), finish(&bank));
    assert!(expected.0.iter().any(Result::is_ok) && expected.0.iter().any(Result::is_err));
    for threads in 1..=16 {
        start.forks().purge(1);
        let bank = Bank::child(&start, 1);
        let statuses = replay_on(threads, &bank, &txs).unwrap().into_iter().map(|(_, info)| info.status).collect();
        assert_eq!((statuses, finish(&bank)), expected, "{threads} threads");
    }
}

#[test]
fn the_first_fault_among_many_transactions_is_the_one_named() {
    let World { start, payers, .. } = world();
    let good = crowded(&start, &payers);
    let forged = |at: usize| VersionedTransaction { signatures: good[at - 1].signatures.clone(), ..good[at].clone() };
    for (first, second, expected) in [
        (forged(100), forged(180), TransactionError::SignatureFailure),
        (good[3].clone(), good[4].clone(), TransactionError::AlreadyProcessed),
        (good[99].clone(), good[179].clone(), TransactionError::AlreadyProcessed),
    ] {
        let mut txs = good.clone();
        (txs[100], txs[180]) = (first, second);
        for threads in [1, 2, 8] {
            let dead = replay_on(threads, &Bank::child(&start, 1), &txs).unwrap_err();
            let DeadBlock::Transaction { signature, error } = dead else { panic!("{dead}") };
            assert_eq!((signature, &error), (txs[100].signatures[0], &expected));
            start.forks().purge(1);
        }
    }
}
