//! Packed transactions made ready to run on a block's bank.

use {
    super::intake::{Intake, Packed, PackedBatch},
    rayon::prelude::*,
    tandem_bank::{Bank, Fate, PreparedBy, PreparedTx},
    tandem_producer::pack::{BatchId, Outcome},
    tandem_state::Executed,
};

/// One packed batch.
pub struct Prepared {
    id: BatchId,
    /// How many were packed.
    len: usize,
    pub txs: Vec<PreparedTx>,
    /// For each of `txs`: its index into the batch, and its id.
    members: Vec<(usize, u64)>,
    by: PreparedBy,
}

impl Prepared {
    /// Tells what became of each transaction of the batch. `committed`: those that were processed are in the block. Whatever ended it before is no fault of
    /// theirs.
    pub fn complete(self, fates: &[Fate], committed: bool, intake: &mut Intake) {
        let (mut outcomes, mut again) = (vec![Outcome::Dropped; self.len], Vec::new());
        for (((member, id), tx), fate) in self.members.into_iter().zip(self.txs).zip(fates) {
            outcomes[member] = match *fate {
                Fate::Processed { cost } if committed => Outcome::Committed { cost },
                Fate::Processed { .. } => Outcome::Retry,
                Fate::Later => Outcome::NextBlock,
                Fate::Never => Outcome::Dropped,
            };
            if matches!(outcomes[member], Outcome::Retry | Outcome::NextBlock) {
                again.push(Packed { id, tx, by: self.by.clone() });
            }
        }
        intake.complete(self.id, &outcomes, again);
    }
}

/// Batches do not conflict, so they are prepared side by side.
pub fn prepare(bank: &Bank, batches: Vec<PackedBatch>) -> Vec<Prepared> {
    batches.into_par_iter().map(|batch| prepare_one(bank, batch)).collect()
}

/// The same for a block of Alpenglow, and executed as well.
pub fn execute(bank: &Bank, batches: Vec<PackedBatch>) -> Vec<(Prepared, Executed)> {
    let run = |batch: PackedBatch| {
        let prepared = prepare_one(bank, batch);
        let executed = Executed::of(bank, &prepared.txs);
        (prepared, executed)
    };
    match batches.len() {
        // Another thread would only be waited for.
        0 | 1 => batches.into_iter().map(run).collect(),
        _ => batches.into_par_iter().map(run).collect(),
    }
}

/// What cannot be prepared any more (its lookup table is gone) is dropped.
fn prepare_one(bank: &Bank, PackedBatch { id, transactions }: PackedBatch) -> Prepared {
    let len = transactions.len();
    let again = |(index, Packed { id, tx, by })| Some(((index, id), bank.prepare_again(tx, &by).ok()?));
    let (members, txs) = transactions.into_iter().enumerate().filter_map(again).unzip();
    Prepared { id, len, txs, members, by: bank.prepared_by() }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::stages::testing::{leader, world},
        solana_transaction::{Instruction, Transaction},
        tandem_types::{Pubkey, Signer},
    };

    #[test]
    fn what_did_not_get_into_a_block_is_there_for_the_next() {
        let (world, _readers, _ledger) = world();
        let (bank, payer, mut intake) = (&world.root, leader(), Intake::new());
        for number in 0..3 {
            let call = Instruction::new_with_bytes(Pubkey::new_from_array([7; 32]), &[number], Vec::new());
            let sent =
                Transaction::new_signed_with_payer(&[call], Some(&payer.pubkey()), &[&payer], bank.last_blockhash());
            intake.insert(world.verified(sent), bank);
        }
        let mut block = |fates: &[Fate], committed: bool| {
            intake.begin_block(bank);
            let mut packed = Vec::new();
            for prepared in prepare(bank, intake.next_batches()) {
                packed.extend(prepared.txs.iter().map(|tx| *tx.signature()));
                prepared.complete(fates, committed, &mut intake);
            }
            intake.end_block();
            packed
        };
        let processed = Fate::Processed { cost: 1_000 };
        let first = block(&[Fate::Later, Fate::Never, processed], false);
        assert_eq!(block(&[processed; 2], true), [first[0], first[2]]);
        assert!(block(&[], true).is_empty());
    }
}
