//! What a worker does with a packed batch: makes it ready for the block's bank, executes it and commits it.

use {
    super::intake::{Ended, Packed, PackedBatch},
    crate::workers::{Crew, cores},
    std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    tandem_bank::{Bank, Fate},
    tandem_producer::pack::Outcome,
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
    pub ended: Ended,
    /// `None`: the block was closed before.
    pub executed: Option<Executed>,
}

impl Job {
    /// On any thread. What cannot be prepared any more (its lookup table is gone) is dropped.
    pub fn run(self) -> Done {
        let (Target { bank, is_closed }, PackedBatch { id, transactions }) = (&*self.target, self.batch);
        if is_closed.load(Relaxed) {
            let ended = Ended { id, outcomes: vec![Outcome::Retry; transactions.len()], again: transactions };
            return Done { ended, executed: None };
        }
        let mut ended = Ended { id, outcomes: vec![Outcome::Dropped; transactions.len()], again: Vec::new() };
        let prepare = |(at, Packed { id, tx, by, asked })| Some(((at, id), bank.prepare_again(tx, &by).ok()?, asked));
        let (members, txs, asked): (Vec<_>, Vec<_>, Vec<_>) =
            transactions.into_iter().enumerate().filter_map(prepare).collect();
        let (executed, fates) = Executed::of(bank, txs, &asked);
        for (((at, id), asked), (fate, left)) in members.into_iter().zip(asked).zip(fates) {
            ended.outcomes[at] = match fate {
                Fate::Processed { cost } => Outcome::Committed { cost },
                Fate::Never => Outcome::Dropped,
                Fate::Later => {
                    ended.again.extend(left.map(|tx| Packed { id, tx, by: bank.prepared_by(), asked }));
                    Outcome::NextBlock
                }
            };
        }
        Done { ended, executed: Some(executed) }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::{super::intake::Intake, *},
        crate::stages::testing::{leader, world},
        solana_transaction::{Instruction, Transaction},
        tandem_types::{Hash, Pubkey, Signer},
    };

    #[test]
    fn what_did_not_get_into_a_block_is_there_for_the_next() {
        let (world, _readers, _ledger) = world();
        let (root, payer, mut intake) = (&world.root, leader(), Intake::new(1));
        let call = |number, blockhash| {
            let call = Instruction::new_with_bytes(Pubkey::new_from_array([7; 32]), &[number], Vec::new());
            world.verified(Transaction::new_signed_with_payer(&[call], Some(&payer.pubkey()), &[&payer], blockhash))
        };
        intake.insert(call(0, root.last_blockhash()), root);
        intake.insert(call(1, Hash::new_from_array([1; 32])), root);
        let mut block = |slot, before: &dyn Fn(&Target)| {
            let target = Target::new(Bank::child(root, slot));
            intake.begin_block(&target.bank, 0);
            let batch = intake.next_batch()?;
            before(&target);
            let Done { ended, .. } = Job { target: target.clone(), batch }.run();
            let outcomes = ended.outcomes.clone();
            intake.complete(ended);
            intake.end_block();
            Some((outcomes, target.bank.transaction_count()))
        };
        assert_eq!(block(1, &Target::close), Some((vec![Outcome::Retry; 2], 0)));

        // Reservations that the packer knows nothing of, and that are never given back.
        let fill = |Target { bank, .. }: &Target| {
            let prepare =
                |number| bank.prepare(call(number, root.last_blockhash()).transaction, tandem_bank::Verify::Done);
            let others: Vec<_> = (2..=255).map(|number| prepare(number).expect("sound")).collect();
            std::mem::forget(bank.execute(&others, tandem_bank::Mode::Leader(&[])));
        };
        assert_eq!(block(2, &fill), Some((vec![Outcome::NextBlock, Outcome::Dropped], 0)));
        assert!(
            matches!(block(3, &|_| {}), Some((outcomes, 1)) if matches!(outcomes[..], [Outcome::Committed { .. }]))
        );
        assert_eq!(block(4, &|_| {}), None);
    }
}
