//! What a worker does with a packed batch: makes it ready for the block's bank, executes it and commits it.

use {
    super::intake::{Intake, Packed, PackedBatch},
    crate::workers::{Crew, cores},
    std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    tandem_bank::{Bank, Fate, PreparedBy, PreparedTx},
    tandem_producer::pack::{BatchId, Outcome},
    tandem_state::Executed,
};

/// One for each core, with a second batch waiting for each: the stage has shreds to cut meanwhile.
pub fn crew() -> Crew {
    let threads = cores().min(WORKERS_MAX);
    Crew { name: "execute", threads, room: 2 * threads }
}

/// Beyond this the stage cannot feed them.
const WORKERS_MAX: usize = 64;

/// The block in production, as the workers see it.
pub struct Target {
    bank: Arc<Bank>,
    is_closed: AtomicBool,
}

impl Target {
    /// Open.
    pub fn new(bank: Arc<Bank>) -> Arc<Self> {
        Arc::new(Self { bank, is_closed: AtomicBool::new(false) })
    }

    /// No more batches are begun.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }
}

/// It conflicts with no other that is out.
pub struct Job {
    pub target: Arc<Target>,
    pub batch: PackedBatch,
}

pub struct Done {
    pub prepared: Prepared,
    /// `None`: the block was closed before.
    pub executed: Option<Executed>,
}

impl Job {
    /// On any thread.
    pub fn run(self) -> Done {
        let Target { bank, is_closed } = &*self.target;
        let prepared = prepare(bank, self.batch);
        let executed = (!is_closed.load(Relaxed)).then(|| Executed::of(bank, &prepared.txs));
        Done { prepared, executed }
    }
}

/// One packed batch.
pub struct Prepared {
    id: BatchId,
    /// How many were packed.
    len: usize,
    txs: Vec<PreparedTx>,
    /// For each of `txs`: its index into the batch, and its id.
    members: Vec<(usize, u64)>,
    by: PreparedBy,
}

impl Prepared {
    /// Tells what became of each transaction of the batch. `None`: it has not run.
    pub fn complete(self, fates: Option<&[Fate]>, intake: &mut Intake) {
        let (mut outcomes, mut again) = (vec![Outcome::Dropped; self.len], Vec::new());
        for (at, ((member, id), tx)) in self.members.into_iter().zip(self.txs).enumerate() {
            outcomes[member] = match fates.map(|fates| fates[at]) {
                Some(Fate::Processed { cost }) => Outcome::Committed { cost },
                Some(Fate::Later) => Outcome::NextBlock,
                Some(Fate::Never) => Outcome::Dropped,
                None => Outcome::Retry,
            };
            if matches!(outcomes[member], Outcome::Retry | Outcome::NextBlock) {
                again.push(Packed { id, tx, by: self.by.clone() });
            }
        }
        intake.complete(self.id, &outcomes, again);
    }
}

/// What cannot be prepared any more (its lookup table is gone) is dropped.
fn prepare(bank: &Bank, PackedBatch { id, transactions }: PackedBatch) -> Prepared {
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
        let (bank, payer, mut intake) = (&world.root, leader(), Intake::new(1));
        for number in 0..3 {
            let call = Instruction::new_with_bytes(Pubkey::new_from_array([7; 32]), &[number], Vec::new());
            let sent =
                Transaction::new_signed_with_payer(&[call], Some(&payer.pubkey()), &[&payer], bank.last_blockhash());
            intake.insert(world.verified(sent), bank);
        }
        let mut block = |fates: Option<&[Fate]>| {
            intake.begin_block(bank);
            let target = Target::new(bank.clone());
            target.close();
            let Done { prepared, executed } = Job { target, batch: intake.next_batch()? }.run();
            assert!(executed.is_none(), "nothing is begun in a block that is closed");
            let packed: Vec<_> = prepared.txs.iter().map(|tx| *tx.signature()).collect();
            prepared.complete(fates, &mut intake);
            intake.end_block();
            Some(packed)
        };
        let processed = Fate::Processed { cost: 1_000 };
        let all = block(None).expect("three");
        assert_eq!(block(Some(&[Fate::Later, Fate::Never, processed])), Some(all.clone()));
        assert_eq!(block(Some(&[processed])), Some(vec![all[0]]));
        assert_eq!(block(None), None);
    }
}
