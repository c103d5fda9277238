//! Proof of history against the clock: which hashes and ticks are due, where a block's transactions are mixed in.
//!
//! Time and ticks are tied by one anchor: at `at` the chain stood at `start_height`, and every `tick_ns` later one more tick
//! is due. Before a block begins, a hashing chain runs along (the ticks of skipped slots must be real hashes and are kept
//! for the block that will need them); a sleeping chain does nothing, because its ticks cost one hash each when they are due.

use {
    crate::params::BlockParams,
    std::collections::VecDeque,
    tandem_entry::{Poh, PohEntry},
    tandem_types::{Hash, Tick},
};

/// A tick to put into the block, in order; `height` is the cluster's tick count after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PacedTick {
    pub height: u64,
    pub entry: PohEntry,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// More is due now than the slice allowed: poll again, after looking for transactions to record.
    Behind,
    /// Nothing to do before this moment; `None`: nothing at all until a reset or a block.
    Wait(Option<Tick>),
    /// The block had its last tick.
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    #[error("no block is in production")]
    NoBlock,
    #[error("the slot has ended")]
    SlotEnded,
}

pub struct Pacer {
    poh: Poh,
    params: BlockParams,
    at: Tick,
    start_hash: Hash,
    start_height: u64,
    height: u64,
    /// Ticks made before the block they belong to began.
    kept: VecDeque<PacedTick>,
    /// Height of the last tick of the block in production.
    block: Option<u64>,
}

impl Pacer {
    /// On a parent (`Effect::Anchor`); another one takes another pacer.
    pub fn new(at: Tick, blockhash: Hash, tick_height: u64, params: BlockParams) -> Self {
        Self {
            poh: Poh::new(blockhash, usable(params.hashes_per_tick)),
            params,
            at,
            start_hash: blockhash,
            start_height: tick_height,
            height: tick_height,
            kept: VecDeque::new(),
            block: None,
        }
    }

    /// Begins the block that ends at `max_tick_height`; `out` gets the ticks of skipped slots that are there already. Those
    /// that are not follow from `poll`, before anything can be recorded behind them.
    pub fn begin_block(&mut self, now: Tick, params: BlockParams, max_tick_height: u64, out: &mut Vec<PacedTick>) {
        if params.tick_ns() != self.params.tick_ns() {
            // The new slot length holds from here on, it does not rewrite how many ticks have passed so far.
            let passed = params.time_of_ticks(self.due_height(now).saturating_sub(self.start_height));
            self.at = Tick(now.0.saturating_sub(u64::try_from(passed.as_nanos()).unwrap_or(u64::MAX)));
        }
        if usable(params.hashes_per_tick) != self.poh.hashes_per_tick() {
            // Ticks kept so far have the parent's hash count, and this block must have its own (poh_recorder.rs: set_bank).
            self.poh.reset(self.start_hash, usable(params.hashes_per_tick));
            self.height = self.start_height;
            self.kept.clear();
        }
        self.params = params;
        self.block = Some(max_tick_height);
        while let Some(tick) = self.kept.pop_front_if(|tick| tick.height <= max_tick_height) {
            out.push(tick);
        }
        self.kept.clear();
        if self.poh.hashes_per_tick().is_none() {
            self.tick_while_due(now, out);
        }
    }

    /// The block in production is whole; until the next reset nothing more is made.
    pub fn end_block(&mut self) {
        self.block = None;
        self.kept.clear();
    }

    /// The block in production is given up. A later one on the same parent needs the ticks that went into this one, as ticks of
    /// skipped slots: the chain starts again at the parent, and what the time passed since owes it is made anew.
    pub fn give_up_block(&mut self) {
        self.end_block();
        self.poh.reset(self.start_hash, self.poh.hashes_per_tick());
        self.height = self.start_height;
    }

    /// Makes what is due at `now`, at most `hashes_max` hashes of it.
    pub fn poll(&mut self, now: Tick, hashes_max: u64, out: &mut Vec<PacedTick>) -> Pace {
        if self.ended() {
            return Pace::Ended;
        }
        match self.poh.hashes_per_tick() {
            None if self.block.is_none() => Pace::Wait(None),
            None => {
                self.tick_while_due(now, out);
                if self.ended() { Pace::Ended } else { Pace::Wait(Some(self.time_of(self.height.saturating_add(1)))) }
            }
            Some(per_tick) => self.hash_while_due(now, per_tick, hashes_max, out),
        }
    }

    /// Mixes the hash of some transactions in. `out` may get the tick that had to come first; it precedes the entry.
    pub fn record(&mut self, mixin: Hash, out: &mut Vec<PacedTick>) -> Result<PohEntry, RecordError> {
        if self.block.is_none() {
            return Err(RecordError::NoBlock);
        }
        while !self.ended() {
            if let Some(entry) = self.poh.record(mixin) {
                return Ok(entry);
            }
            self.tick(out);
        }
        Err(RecordError::SlotEnded)
    }

    /// How many more times `record` succeeds in the block in production, if nothing else is hashed.
    pub fn room(&self) -> u64 {
        let Some(ticks) = self.block.and_then(|max| max.checked_sub(self.height + 1)) else { return 0 };
        let Some((per_tick, remaining)) = self.poh.hashes_per_tick().zip(self.poh.remaining_until_tick()) else {
            return u64::MAX;
        };
        ticks.saturating_mul(per_tick - 1).saturating_add(remaining - 1)
    }

    /// How much of that is left for sure after such a `poll`. What is committed to a bank has to get into its block.
    pub fn room_after(&self, now: Tick, hashes_max: u64) -> u64 {
        match self.poh.hashes_per_tick() {
            Some(_) => self.room().saturating_sub(hashes_max),
            None if Some(self.due_height(now)) >= self.block => 0,
            None => self.room(),
        }
    }

    /// Height of the last tick made.
    pub fn height(&self) -> u64 {
        self.height
    }

    pub fn ended(&self) -> bool {
        self.block.is_some_and(|max| self.height >= max)
    }

    fn tick_while_due(&mut self, now: Tick, out: &mut Vec<PacedTick>) {
        let due = self.due_height(now);
        while self.height < due && !self.ended() {
            self.tick(out);
        }
    }

    fn hash_while_due(&mut self, now: Tick, per_tick: u64, hashes_max: u64, out: &mut Vec<PacedTick>) -> Pace {
        let due = self.due_hashes(now, per_tick);
        let mut left = hashes_max;
        loop {
            if self.ended() {
                return Pace::Ended;
            }
            if self.block.is_none() && self.kept.len() >= TICKS_KEPT_MAX {
                // We led nothing for so long that the cluster must have moved on; a reset will say to where.
                return Pace::Wait(None);
            }
            let remaining = self.poh.remaining_until_tick().unwrap_or(per_tick);
            let done = (self.height - self.start_height).saturating_mul(per_tick).saturating_add(per_tick - remaining);
            if done >= due {
                let slice = (per_tick / SLICES_PER_TICK).max(1).min(remaining);
                return Pace::Wait(Some(self.time_of_hash(done.saturating_add(slice), per_tick)));
            }
            if left == 0 {
                return Pace::Behind;
            }
            let count = (due - done).min(left);
            if remaining > 1 {
                let made = count.min(remaining - 1);
                self.poh.hash(made);
                left -= made;
            } else {
                self.tick(out);
                left -= 1;
            }
        }
    }

    /// Makes the tick; the caller has seen that only the tick's hash is left (or that the chain sleeps).
    fn tick(&mut self, out: &mut Vec<PacedTick>) {
        let Some(entry) = self.poh.tick() else { return };
        self.height += 1;
        let tick = PacedTick { height: self.height, entry };
        match self.block {
            Some(max) => {
                assert!(self.height <= max, "a block ends exactly at its last tick");
                out.push(tick);
            }
            None => self.kept.push_back(tick),
        }
    }

    fn due_height(&self, now: Tick) -> u64 {
        let passed = u64::try_from(now.since(self.at).as_nanos()).unwrap_or(u64::MAX);
        self.start_height.saturating_add(passed / self.params.tick_ns())
    }

    fn due_hashes(&self, now: Tick, per_tick: u64) -> u64 {
        let passed = now.since(self.at).as_nanos();
        let hashes = passed.saturating_mul(u128::from(per_tick)) / u128::from(self.params.tick_ns());
        u64::try_from(hashes).unwrap_or(u64::MAX)
    }

    fn time_of(&self, height: u64) -> Tick {
        self.at + self.params.time_of_ticks(height.saturating_sub(self.start_height))
    }

    fn time_of_hash(&self, hashes: u64, per_tick: u64) -> Tick {
        let nanos = (u128::from(hashes) * u128::from(self.params.tick_ns())).div_ceil(u128::from(per_tick));
        Tick(self.at.0.saturating_add(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }
}

/// Zero means "not checked" on the verifying side, and a tick of one hash has no room for transactions: both are made asleep.
fn usable(hashes_per_tick: Option<u64>) -> Option<u64> {
    hashes_per_tick.filter(|count| *count > 1)
}

/// About 1,000 slots of 64 ticks, 3 MB.
const TICKS_KEPT_MAX: usize = 64 * 1024;
/// How finely a waiting chain is woken: the work left when a tick falls due is at most this part of it.
const SLICES_PER_TICK: u64 = 8;

#[cfg(test)]
mod tests;
