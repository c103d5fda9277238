//! Advances PoH in step with the clock, and records a block's transactions in PoH.
//!
//! PoH is at tick `start_height` at the time `at`, and one more tick is due every `tick_ns`. It hashes even before our
//! block begins, because that block must contain the ticks of any skipped slots. In low-power mode it idles until the
//! block begins, because a tick then costs only one hash and catching up is quick.

use {
    crate::params::BlockParams,
    std::collections::VecDeque,
    tandem_entry::{Poh, PohEntry},
    tandem_types::{Hash, MonoTime},
};

/// A PoH tick for the block. `height` is the tick height after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PacedTick {
    pub height: u64,
    pub entry: PohEntry,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// More hashes are due than this poll allowed. Record any pending transactions and poll again.
    Behind,
    /// No PoH hash is due before this time. `None` means that PoH idles until it is reset or a block begins.
    Wait(Option<MonoTime>),
    /// The block has reached its last tick.
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    #[error("no block is in production")]
    NoBlock,
    #[error("the slot has ended")]
    SlotEnded,
}

#[doc(alias("PohRecorder", "PohService"))]
pub struct Pacer {
    poh: Poh,
    params: BlockParams,
    at: MonoTime,
    start_hash: Hash,
    start_height: u64,
    height: u64,
    /// The ticks of skipped slots, cached until a block begins.
    kept: VecDeque<PacedTick>,
    /// The maximum tick height of the block in production, if any.
    block: Option<u64>,
}

impl Pacer {
    /// Starts PoH at a parent's blockhash (`Effect::Anchor`). Each reset creates a new pacer.
    pub fn new(at: MonoTime, blockhash: Hash, tick_height: u64, params: BlockParams) -> Self {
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

    /// Begins the block that ends at `max_tick_height`. The ticks of the slots that it skips go to `out` if they are
    /// already computed, and later calls of `poll` produce the rest.
    pub fn begin_block(&mut self, now: MonoTime, params: BlockParams, max_tick_height: u64, out: &mut Vec<PacedTick>) {
        if params.tick_ns() != self.params.tick_ns() {
            // The new slot length applies from now on, and does not change how many ticks are already due.
            let passed = params.time_of_ticks(self.due_height(now).saturating_sub(self.start_height));
            self.at = MonoTime(now.0.saturating_sub(u64::try_from(passed.as_nanos()).unwrap_or(u64::MAX)));
        }
        if usable(params.hashes_per_tick) != self.poh.hashes_per_tick() {
            // The cached ticks have the parent's hash count, but the block needs its own (poh_recorder.rs: set_bank).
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

    /// Closes the finished block. No more ticks are emitted until another block begins.
    pub fn end_block(&mut self) {
        self.block = None;
        self.kept.clear();
    }

    /// Abandons the block and restarts PoH at its parent. A later block on that parent needs the same ticks again for
    /// its skipped slots, so they are recomputed.
    pub fn give_up_block(&mut self) {
        self.end_block();
        self.poh.reset(self.start_hash, self.poh.hashes_per_tick());
        self.height = self.start_height;
    }

    /// Computes up to `hashes_max` of the hashes that are due at `now`, and appends the block's new ticks to `out`.
    pub fn poll(&mut self, now: MonoTime, hashes_max: u64, out: &mut Vec<PacedTick>) -> Pace {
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

    /// Records a hash of transactions in PoH. A tick that must precede the returned entry goes to `out`.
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

    /// Returns how many more entries fit before the block's last tick, if every remaining PoH hash records one.
    pub fn room(&self) -> u64 {
        let Some(ticks) = self.block.and_then(|max| max.checked_sub(self.height + 1)) else { return 0 };
        let Some((per_tick, remaining)) = self.poh.hashes_per_tick().zip(self.poh.remaining_until_tick()) else {
            return u64::MAX;
        };
        ticks.saturating_mul(per_tick - 1).saturating_add(remaining - 1)
    }

    /// Returns the fewest entries that the block could still record after a `poll` with these arguments.
    pub fn room_after(&self, now: MonoTime, hashes_max: u64) -> u64 {
        match self.poh.hashes_per_tick() {
            Some(_) => self.room().saturating_sub(hashes_max),
            None if Some(self.due_height(now)) >= self.block => 0,
            None => self.room(),
        }
    }

    /// Returns the current tick height.
    pub fn height(&self) -> u64 {
        self.height
    }

    /// Returns whether the block in production has reached its last tick.
    pub fn ended(&self) -> bool {
        self.block.is_some_and(|max| self.height >= max)
    }

    fn tick_while_due(&mut self, now: MonoTime, out: &mut Vec<PacedTick>) {
        let due = self.due_height(now);
        while self.height < due && !self.ended() {
            self.tick(out);
        }
    }

    fn hash_while_due(&mut self, now: MonoTime, per_tick: u64, hashes_max: u64, out: &mut Vec<PacedTick>) -> Pace {
        let due = self.due_hashes(now, per_tick);
        let mut left = hashes_max;
        loop {
            if self.ended() {
                return Pace::Ended;
            }
            if self.block.is_none() && self.kept.len() >= TICKS_KEPT_MAX {
                // After so many ticks without a block the cluster must have moved on, so wait for a reset.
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

    /// Produces the next tick. Outside low-power mode, all but the last of the tick's hashes must be computed already.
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

    fn due_height(&self, now: MonoTime) -> u64 {
        let passed = u64::try_from(now.since(self.at).as_nanos()).unwrap_or(u64::MAX);
        self.start_height.saturating_add(passed / self.params.tick_ns())
    }

    fn due_hashes(&self, now: MonoTime, per_tick: u64) -> u64 {
        let passed = now.since(self.at).as_nanos();
        let hashes = passed.saturating_mul(u128::from(per_tick)) / u128::from(self.params.tick_ns());
        u64::try_from(hashes).unwrap_or(u64::MAX)
    }

    fn time_of(&self, height: u64) -> MonoTime {
        self.at + self.params.time_of_ticks(height.saturating_sub(self.start_height))
    }

    fn time_of_hash(&self, hashes: u64, per_tick: u64) -> MonoTime {
        let nanos = (u128::from(hashes) * u128::from(self.params.tick_ns())).div_ceil(u128::from(per_tick));
        MonoTime(self.at.0.saturating_add(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }
}

/// Returns `hashes_per_tick`, or `None` (low-power mode) for 0 and 1, which leave no hash to record transactions.
fn usable(hashes_per_tick: Option<u64>) -> Option<u64> {
    hashes_per_tick.filter(|count| *count > 1)
}

/// The most cached ticks: about 1,000 slots of 64 ticks, or 3 MB.
const TICKS_KEPT_MAX: usize = 64 * 1024;
/// The number of times per tick that the pacer wakes to hash, which bounds the work left when a tick is due.
const SLICES_PER_TICK: u64 = 8;

#[cfg(test)]
mod tests;
