//! Threads that take transactions as their order allows. None waits for work: it goes back to the pool, and is called again when there is some.

use {
    super::order::Order,
    crate::{Bank, CommitInfo, DeadBlock, PreparedTx},
    rayon::Scope,
    solana_svm_transaction::svm_message::SVMMessage,
    std::sync::{Mutex, MutexGuard},
};

/// A transaction of a block, and what became of it.
pub type ReplayedTx = (PreparedTx, CommitInfo);

/// Executes and commits all of them, with the outcome of running them in their order.
pub(super) fn execute(bank: &Bank, txs: Vec<PreparedTx>) -> Result<Vec<ReplayedTx>, DeadBlock> {
    let accounts = txs.iter().map(|tx| tx.account_keys().iter().enumerate().map(|(at, key)| (key, tx.is_writable(at))));
    let order = Order::of(accounts);
    let threads = rayon::current_num_threads().min(txs.len().div_ceil(TRANSACTIONS_A_THREAD_MIN)).max(1);
    let results = txs.iter().map(|_| None).collect();
    let board = Board { order, txs: txs.into_iter().map(Some).collect(), results, idle: threads - 1 };
    let workers = Workers { bank, threads, board: Mutex::new(board) };
    rayon::in_place_scope(|scope| workers.work(scope));
    let results = std::mem::take(&mut workers.board().results);
    results.into_iter().map(|result| result.expect("invariant: all up to the first fault have run")).collect()
}

struct Workers<'a> {
    bank: &'a Bank,
    threads: usize,
    board: Mutex<Board>,
}

struct Board {
    order: Order,
    /// Until they are taken.
    txs: Vec<Option<PreparedTx>>,
    results: Vec<Option<Result<ReplayedTx, DeadBlock>>>,
    /// Threads that could be called.
    idle: usize,
}

impl Workers<'_> {
    fn work<'scope>(&'scope self, scope: &Scope<'scope>) {
        let mut board = self.board();
        while board.order.ready() > 0 {
            let places = board.order.take(self.threads);
            let take = |place: &usize| board.txs[*place].take().expect("invariant: each is handed out once");
            let txs: Vec<PreparedTx> = places.iter().map(take).collect();
            let called = board.idle.min(board.order.ready());
            board.idle -= called;
            drop(board);
            (0..called).for_each(|_| scope.spawn(|scope| self.work(scope)));
            let results = self.bank.execute_in_turn(&txs);
            board = self.board();
            for ((place, tx), result) in places.into_iter().zip(txs).zip(results) {
                match result {
                    Ok(_) => board.order.done(place),
                    Err(_) => board.order.failed(place),
                }
                board.results[place] = Some(result.map(|info| (tx, info)));
            }
        }
        board.idle += 1;
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().expect("invariant: no panic while the board is held")
    }
}

/// For fewer, another thread takes longer to wake up than they take.
const TRANSACTIONS_A_THREAD_MIN: usize = 4;
