//! Measures how long the vote store's latest writes took.

use std::{collections::VecDeque, time::Duration};

#[derive(Default)]
pub(super) struct StoreLatency(VecDeque<Duration>);

impl StoreLatency {
    /// Creates the latency samples, starting with the duration of the write that claimed the identity.
    pub fn starting_with(claim: Duration) -> Self {
        Self([claim].into())
    }

    /// Adds the duration of a successful write.
    pub fn add(&mut self, write: Duration) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(write);
    }

    /// Returns the duration of the slowest recent vote store write. It sets how early leader slots are reserved.
    pub fn recent_max(&self) -> Duration {
        self.0.iter().max().copied().unwrap_or_default()
    }

    /// Returns the median duration of recent vote store writes, once there are enough that one stall cannot skew it.
    pub fn typical(&self) -> Option<Duration> {
        let mut sorted: Vec<Duration> = self.0.iter().copied().collect();
        sorted.sort_unstable();
        (sorted.len() >= SAMPLES / 4).then(|| sorted[sorted.len() / 2])
    }
}

/// The number of recent vote store writes whose durations are kept. At two writes per slot, they span 16 slots.
const SAMPLES: usize = 32;
