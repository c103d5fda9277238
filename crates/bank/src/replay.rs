//! Executing a run of a block's entries with all cores.

mod order;
mod signatures;
#[cfg(test)]
mod tests;
mod workers;

pub use workers::ReplayedTx;

use {
    crate::{Bank, DeadBlock, PreparedTx, Verify},
    ahash::AHashSet,
    rayon::prelude::*,
    solana_runtime_transaction::transaction_meta::TransactionMeta,
    solana_svm_transaction::svm_message::SVMMessage,
    tandem_entry::{Entry, Signed, TOGETHER, are_signed, check_transaction},
    tandem_types::{Hash, Pubkey, TransactionError, VersionedTransaction},
};

impl Bank {
    /// Executes the next entries of another's block and counts its ticks; the outcome is that of running them in order. Signatures are checked, if
    /// they shall be, beside the execution: after an error the bank may have what nobody has signed, and is good for nothing.
    pub fn execute_entries(&self, entries: Vec<Entry>, verify: Verify) -> Result<Vec<ReplayedTx>, DeadBlock> {
        self.execute_entries_with(entries, verify, |batch| are_signed(batch.iter()))
    }

    /// Takes the batch signature verifier as an argument, so that a test can pass a faulty one.
    fn execute_entries_with(
        &self,
        entries: Vec<Entry>,
        verify: Verify,
        verify_batch: impl Fn(&[Signed]) -> Vec<bool> + Sync,
    ) -> Result<Vec<ReplayedTx>, DeadBlock> {
        let ticks: Vec<Hash> = entries.iter().filter(|entry| entry.is_tick()).map(|entry| entry.hash).collect();
        let counts: Vec<usize> = entries.iter().map(|entry| entry.transactions.len()).collect();
        let sent: Vec<_> = entries.into_iter().flat_map(|entry| entry.transactions).collect();
        // What a block does to a lookup table holds from the next one on, so none has to wait.
        let opened: Vec<_> = sent.into_par_iter().with_min_len(TOGETHER).map(|tx| self.open(tx)).collect();
        let (txs, signed): (Vec<_>, Vec<_>) = opened.into_iter().collect::<Result<_, _>>()?;
        check_doubles(&txs, &counts)?;
        let execute = || {
            let accounts = &self.forks.accounts;
            let keys = if accounts.rooted().has_slow_reads() { distinct_keys(&txs) } else { Vec::new() };
            accounts.prefetch_during(&keys, || workers::execute(self, txs))
        };
        let check_signatures = || signatures::verify(self.slot, &signed, &verify_batch);
        let replayed = match verify {
            Verify::Done => execute(),
            Verify::Signatures if signed.len() < TOGETHER => check_signatures().and_then(|()| execute()),
            Verify::Signatures => {
                let (replayed, checked) = rayon::join(execute, check_signatures);
                checked.and(replayed)
            }
        }?;
        // Transactions see no tick but the last, which registers the blockhash, and none comes after that one.
        ticks.iter().for_each(|hash| self.register_tick(hash));
        Ok(replayed)
    }

    /// Its form first: a message is written out again for its signatures, and a leader can send anything.
    fn open(&self, tx: VersionedTransaction) -> Result<(PreparedTx, Signed), DeadBlock> {
        let dead = DeadBlock::caused_by(&tx);
        let signed = check_transaction(&tx).and_then(|()| Signed::of(&tx)).map_err(&dead)?;
        Ok((self.resolve(tx, signed.message_hash()).map_err(dead)?, signed))
    }
}

/// Returns the accounts that the transactions name, in the order of their first use.
fn distinct_keys(txs: &[PreparedTx]) -> Vec<Pubkey> {
    let mut seen = AHashSet::new();
    txs.iter().flat_map(|tx| tx.account_keys().iter().copied()).filter(|key| seen.insert(*key)).collect()
}

/// No entry has a message twice. `counts`: how many transactions each has.
fn check_doubles(txs: &[PreparedTx], counts: &[usize]) -> Result<(), DeadBlock> {
    let mut txs = txs.iter();
    for count in counts {
        let mut seen = AHashSet::with_capacity(*count);
        if let Some(tx) = txs.by_ref().take(*count).find(|tx| !seen.insert(tx.message_hash())) {
            return Err(DeadBlock::Transaction {
                signature: *tx.signature(),
                error: TransactionError::AlreadyProcessed,
            });
        }
    }
    Ok(())
}
