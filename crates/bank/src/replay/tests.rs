mod cold_reads;
mod streaming;

use {
    super::*,
    crate::tests::{SOL, World, finish, transfer, world},
    tandem_types::{Keypair, Pubkey, Signer},
};

/// Returns 200 transfers among eight payers, with amounts so large that their order decides which ones fail.
fn crowded(bank: &Bank, payers: &[Keypair]) -> Vec<VersionedTransaction> {
    let pays = |n: usize| transfer(bank, &payers[n * n / 3 % 8], payers[n * 7 / 5 % 8].pubkey(), 30 * SOL + n as u64);
    (0..200).map(pays).collect()
}

fn replay_on(threads: usize, bank: &Arc<Bank>, txs: &[VersionedTransaction]) -> Result<Vec<ReplayedTx>, DeadBlock> {
    let entries = txs.chunks(7).map(|txs| Entry { num_hashes: 1, hash: Hash::default(), transactions: txs.to_vec() });
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
    pool.install(|| bank.execute_entries(entries.collect(), VerifyMode::Signatures))
}

#[test]
fn any_number_of_threads_gives_what_one_after_the_other_gives() {
    let World { start, payers, .. } = world();
    let (bank, txs) = (Bank::child(&start, 1), crowded(&start, &payers));
    let alone =
        |tx: &VersionedTransaction| bank.execute_entry(vec![tx.clone()], VerifyMode::Done).unwrap().remove(0).status;
    let expected = (txs.iter().map(alone).collect::<Vec<_>>(), finish(&bank));
    assert!(expected.0.iter().any(Result::is_ok) && expected.0.iter().any(Result::is_err));
    for threads in (1..=16).chain([48]) {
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

/// Replays the transactions with a batch verifier that wrongly rejects all of them.
fn replay_with_faulty_verifier(bank: &Arc<Bank>, txs: &[VersionedTransaction]) -> Result<Vec<ReplayedTx>, DeadBlock> {
    let entry = Entry { num_hashes: 1, hash: Hash::default(), transactions: txs.to_vec() };
    let mut execution = BlockExecution::with_verifier(bank, |batch| vec![false; batch.len()]);
    let finished = execution.feed(vec![entry], VerifyMode::Signatures)?;
    Ok(finished.into_iter().chain(execution.wait()?).collect())
}

#[test]
fn a_block_survives_when_only_the_simd_verifier_rejects_its_signatures() {
    let World { start, payers, .. } = world();
    let txs = crowded(&start, &payers);
    for txs in [&txs[..3], &txs[..]] {
        let bank = Bank::child(&start, 1);
        replay_on(2, &bank, txs).unwrap();
        let expected = finish(&bank);
        start.forks().purge(1);
        let bank = Bank::child(&start, 1);
        assert_eq!(replay_with_faulty_verifier(&bank, txs).unwrap().len(), txs.len());
        assert_eq!(finish(&bank), expected);
        start.forks().purge(1);
    }
}

#[test]
fn a_forged_signature_behind_wrongly_rejected_ones_still_kills_the_block() {
    let World { start, payers, .. } = world();
    let mut txs = crowded(&start, &payers);
    // Only the second of this transaction's two signatures is forged.
    let signers = payers[..2].iter().map(|payer| solana_instruction::AccountMeta::new(payer.pubkey(), true)).collect();
    let instruction = solana_instruction::Instruction::new_with_bytes(solana_sdk_ids::system_program::ID, &[], signers);
    let message = solana_message::Message::new_with_blockhash(&[instruction], None, &start.last_blockhash());
    let message = solana_message::VersionedMessage::Legacy(message);
    txs[100] = VersionedTransaction::try_new(message, &[&payers[0], &payers[1]]).unwrap();
    txs[100].signatures[1] = txs[99].signatures[0];
    let dead = replay_with_faulty_verifier(&Bank::child(&start, 1), &txs).unwrap_err();
    let DeadBlock::Transaction { signature, error } = dead else { panic!("{dead}") };
    assert_eq!((signature, error), (txs[100].signatures[0], TransactionError::SignatureFailure));
}
