//! Which transactions of a block may run now: each waits for the earlier ones that write what it touches, or read what it writes, and for no others.

use {
    ahash::AHashMap,
    std::{cmp::Reverse, collections::BinaryHeap},
    tandem_types::Pubkey,
};

/// Transactions go by their place in the block.
pub(super) struct Order {
    /// For each: for how many it still waits.
    waits: Vec<usize>,
    /// For each: those that wait for it.
    followers: Vec<Vec<usize>>,
    /// The earliest first: the longest rows hang on these.
    ready: BinaryHeap<Reverse<usize>>,
    /// None is handed out from here on.
    end: usize,
}

/// Of one account.
#[derive(Default)]
struct Users {
    writer: Option<usize>,
    /// Since that one.
    readers: Vec<usize>,
}

impl Order {
    /// From the accounts of each transaction, and whether it writes them.
    pub fn of<'a>(txs: impl ExactSizeIterator<Item = impl Iterator<Item = (&'a Pubkey, bool)>>) -> Self {
        let end = txs.len();
        let mut order = Self { waits: vec![0; end], followers: vec![Vec::new(); end], ready: BinaryHeap::new(), end };
        let mut users: AHashMap<&Pubkey, Users> = AHashMap::with_capacity(2 * end);
        for (tx, accounts) in txs.enumerate() {
            for (key, writes) in accounts {
                let Users { writer, readers } = users.entry(key).or_default();
                writer.iter().for_each(|writer| order.put_behind(*writer, tx));
                if writes {
                    readers.drain(..).for_each(|reader| order.put_behind(reader, tx));
                    *writer = Some(tx);
                } else {
                    readers.push(tx);
                }
            }
            if order.waits[tx] == 0 {
                order.ready.push(Reverse(tx));
            }
        }
        order
    }

    fn put_behind(&mut self, earlier: usize, tx: usize) {
        // None that names an account twice gets here; if one did, it would not wait for itself.
        if earlier != tx && self.followers[earlier].last() != Some(&tx) {
            self.followers[earlier].push(tx);
            self.waits[tx] += 1;
        }
    }

    /// How many could begin now.
    pub fn ready(&self) -> usize {
        self.ready.len()
    }

    /// What one of so many threads runs next, in this order: its share of those that are ready, or a row that nobody could help with.
    pub fn take(&mut self, threads: usize) -> Vec<usize> {
        let share = self.ready.len().div_ceil(threads).min(BATCH_MAX);
        let mut batch: Vec<usize> = std::iter::from_fn(|| self.ready.pop()).take(share).map(|Reverse(tx)| tx).collect();
        let [mut last] = batch[..] else { return batch };
        while batch.len() < BATCH_MAX {
            let mut freed = self.followers[last].iter().filter(|tx| self.waits[**tx] == 1 && **tx < self.end);
            let (Some(&next), None) = (freed.next(), freed.next()) else { break };
            self.followers[last].retain(|tx| *tx != next);
            batch.push(next);
            last = next;
        }
        batch
    }

    /// It is committed.
    pub fn done(&mut self, tx: usize) {
        for follower in std::mem::take(&mut self.followers[tx]) {
            self.waits[follower] -= 1;
            if self.waits[follower] == 0 && follower < self.end {
                self.ready.push(Reverse(follower));
            }
        }
    }

    /// It cannot be processed. Those before it still run, so that the same fault is named whichever thread was faster.
    pub fn failed(&mut self, tx: usize) {
        self.end = self.end.min(tx);
        self.ready.retain(|Reverse(other)| *other < tx);
    }
}

/// The engine sets itself up for each batch, which costs as much as a transfer; but who waits for one of a batch waits for all of it.
const BATCH_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// A word for each transaction, a letter for each account: a capital one is written.
    fn order(block: &str) -> Order {
        let keys: Vec<Pubkey> = (0..128).map(|letter| Pubkey::new_from_array([letter; 32])).collect();
        let account = |letter: u8| (&keys[usize::from(letter.to_ascii_lowercase())], letter.is_ascii_uppercase());
        let words: Vec<&str> = block.split(' ').collect();
        Order::of(words.into_iter().map(|word| word.bytes().map(account)))
    }

    /// What runs side by side where there are threads enough, step by step.
    fn steps(mut order: Order) -> String {
        let mut steps = Vec::new();
        while order.ready() > 0 {
            let batches: Vec<_> = (0..order.ready()).map(|_| order.take(64)).collect();
            batches.concat().into_iter().for_each(|tx| order.done(tx));
            steps.push(batches.iter().map(|batch| format!("{batch:?}")).collect::<String>());
        }
        steps.join(" then ")
    }

    #[test]
    fn a_conflict_holds_up_nobody_else() {
        assert_eq!(steps(order("Ap Ap Bp Ap Cp")), "[0, 1, 3][2][4]");
    }

    #[test]
    fn readers_run_together_between_writers() {
        assert_eq!(steps(order("A Ba Ca A Da")), "[0] then [1][2] then [3, 4]");
    }

    #[test]
    fn an_account_named_twice_makes_nobody_wait_for_ever() {
        assert_eq!(steps(order("AA aA Aa")), "[0, 1, 2]");
    }

    #[test]
    fn only_those_before_a_fault_still_run() {
        let mut order = order("A A B A C");
        order.failed(2);
        assert_eq!(steps(order), "[0, 1]");
    }

    #[test]
    fn nobody_runs_before_or_beside_an_earlier_one_that_it_conflicts_with() {
        let mut seed = 1_u64;
        let mut draw = |below: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) as usize % below
        };
        let writes_into = |one: &str, other: &str| other.to_uppercase().contains(|letter| one.contains(letter));
        for _ in 0..300 {
            let (letters, threads) = (1 + draw(26), 1 + draw(8));
            let mut letter = |_| char::from([b'a', b'A'][draw(2)] + draw(letters) as u8);
            let words: Vec<String> = (0..60).map(|_| (0..2).map(&mut letter).collect()).collect();
            let mut order = order(&words.join(" "));
            let (mut running, mut done) = (Vec::new(), Vec::new());
            while done.len() < words.len() {
                while running.len() < threads && order.ready() > 0 {
                    let batch = order.take(threads);
                    assert!(batch.is_sorted());
                    for (earlier, tx) in batch.iter().flat_map(|tx| (0..*tx).map(|earlier| (earlier, *tx))) {
                        let conflict =
                            writes_into(&words[earlier], &words[tx]) || writes_into(&words[tx], &words[earlier]);
                        assert!(!conflict || done.contains(&earlier) || batch.contains(&earlier), "{tx} of {words:?}");
                    }
                    running.push(batch);
                }
                for tx in running.swap_remove(draw(running.len())) {
                    assert!(!done.contains(&tx), "{tx} of {words:?} ran twice");
                    order.done(tx);
                    done.push(tx);
                }
            }
        }
    }
}
