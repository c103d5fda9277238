//! What a slot adds to its parent's lattice hash, added up by whoever writes an account: at the block's end a vote, or the last shreds, wait for what is left.
//!
//! ```text
//!   a small account, first write     the parent's version out, this one in     most accounts of a block: nothing is left
//!   its second write                 the first version out                     left: its last version
//!   a large account                  nothing                                   left: all, for the parent may have kept its element
//! ```
//! So an account that every transaction writes is hashed four times at most.

use {
    super::{Change, Delta, KEPT_DATA_BYTES_MIN, LtHash, account_element, is_same},
    ahash::AHashMap,
    rayon::prelude::*,
    solana_account::{AccountSharedData, ReadableAccount},
    std::{
        collections::{HashMap, hash_map::Entry},
        sync::{Mutex, MutexGuard},
    },
    tandem_types::Pubkey,
};

/// Of one slot. Threads may tell it of writes at the same time, but not of the same account.
#[derive(Default)]
pub struct RunningSum(Mutex<SoFar>);

#[derive(Default)]
struct SoFar {
    /// Nothing before the first write and after the end: frozen banks are many.
    sum: Option<Box<LtHash>>,
    /// Accounts whose last version is not in the sum, each with the version that has yet to leave it.
    left: AHashMap<Pubkey, Option<AccountSharedData>>,
}

impl RunningSum {
    /// The slot has written these. `replaced`: for each what the slot itself had written there before. `parent` reads as the parent sees it.
    pub fn wrote(
        &self,
        accounts: &[(Pubkey, AccountSharedData)],
        replaced: Vec<Option<AccountSharedData>>,
        parent: impl Fn(&Pubkey) -> Option<AccountSharedData>,
    ) {
        let mut sum = LtHash::identity();
        for ((key, after), replaced) in accounts.iter().zip(replaced) {
            match replaced {
                None => self.write_first(key, parent(key), after, &mut sum),
                Some(replaced) if self.leave(key, None) => sum.mix_out(&account_element(key, &replaced)),
                Some(_) => {}
            }
        }
        self.so_far().sum.get_or_insert_with(|| Box::new(LtHash::identity())).mix_in(&sum);
    }

    /// Nothing more is written. `last` reads what the slot wrote last; `known`: see `Delta::new`.
    pub fn end(
        &self,
        last: impl Fn(&Pubkey) -> Option<AccountSharedData> + Sync,
        known: &HashMap<Pubkey, LtHash>,
    ) -> Delta {
        let SoFar { sum, left } = std::mem::take(&mut *self.so_far());
        let left = Vec::from_iter(left).into_par_iter().with_min_len(LOOKS_A_THREAD_MIN);
        let changes: Vec<_> =
            left.filter_map(|(key, before)| Some(Change { key, before, after: last(&key)? })).collect();
        let mut delta = Delta::new(&changes, known);
        sum.iter().for_each(|sum| delta.sum.mix_in(sum));
        delta
    }

    fn write_first(
        &self,
        key: &Pubkey,
        before: Option<AccountSharedData>,
        after: &AccountSharedData,
        sum: &mut LtHash,
    ) {
        if before.iter().chain([after]).any(|account| account.data().len() >= KEPT_DATA_BYTES_MIN) {
            self.leave(key, before);
        } else if before.as_ref().is_none_or(|before| !is_same(before, after)) {
            before.iter().for_each(|before| sum.mix_out(&account_element(key, before)));
            sum.mix_in(&account_element(key, after));
        }
    }

    /// False: it was left for the end before.
    fn leave(&self, key: &Pubkey, before: Option<AccountSharedData>) -> bool {
        match self.so_far().left.entry(*key) {
            Entry::Occupied(_) => false,
            Entry::Vacant(place) => {
                place.insert(before);
                true
            }
        }
    }

    fn so_far(&self) -> MutexGuard<'_, SoFar> {
        self.0.lock().expect("invariant: no panic while the sum is held")
    }
}

/// Fewer accounts are looked up before another thread is awake.
const LOOKS_A_THREAD_MIN: usize = 256;

#[cfg(test)]
mod tests {
    use {
        super::*,
        rand::{Rng, SeedableRng, rngs::StdRng},
    };

    type State = HashMap<Pubkey, AccountSharedData>;

    fn sum_of(state: &State) -> LtHash {
        let mut sum = LtHash::identity();
        state.iter().for_each(|(key, account)| sum.mix_in(&account_element(key, account)));
        sum
    }

    /// Few keys and few contents, so that accounts are written again, come back to what they were, grow, shrink and go.
    fn any_write(rng: &mut StdRng) -> (Pubkey, AccountSharedData) {
        let bytes = [0, 10, KEPT_DATA_BYTES_MIN][rng.random_range(0..3)];
        let account = AccountSharedData::new(rng.random_range(0..3), bytes, &Pubkey::default());
        (Pubkey::new_from_array([rng.random_range(0..8); 32]), account)
    }

    #[test]
    fn it_is_the_sum_of_all_accounts_whatever_was_written_on_the_way() {
        let mut rng = StdRng::seed_from_u64(1);
        let (mut state, mut sum, mut known) = (State::new(), LtHash::identity(), HashMap::new());
        for slot in 0..300 {
            let (running, mut written) = (RunningSum::default(), State::new());
            for _batch in 0..rng.random_range(0..5) {
                let batch: Vec<_> = (0..rng.random_range(0..5)).map(|_| any_write(&mut rng)).collect();
                let replaced = batch.iter().map(|(key, account)| written.insert(*key, account.clone())).collect();
                running.wrote(&batch, replaced, |key| state.get(key).filter(|it| it.lamports() > 0).cloned());
            }
            let delta = running.end(|key| written.get(key).cloned(), &known);
            sum.mix_in(&delta.sum);
            known = delta.elements;
            state.extend(written);
            assert_eq!(sum, sum_of(&state), "slot {slot}");
        }
    }

    #[test]
    fn nothing_is_left_for_the_end_of_a_small_account_that_was_written_once() {
        let written = [(Pubkey::default(), AccountSharedData::new(1, 165, &Pubkey::default()))];
        let running = RunningSum::default();
        running.wrote(&written, vec![None], |_| None);
        let delta = running.end(|key| panic!("{key} is looked at again"), &HashMap::new());
        assert_eq!(delta.sum, sum_of(&written.into()));
    }
}
