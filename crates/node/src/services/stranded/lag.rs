//! Decides from a node's progress whether waiting will let it catch up. It does no I/O, and the time is an argument.

use {
    std::{collections::VecDeque, time::Duration},
    tandem_types::Slot,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lag {
    /// The node has replayed no block, although the cluster is far ahead.
    Stuck,
    /// The node lags by more than `--maximum-local-snapshot-age`, and replay is closing the gap too slowly.
    Slow,
}

pub struct LagWatch {
    /// The value of `--maximum-local-snapshot-age`.
    local_age_max: u64,
    /// Samples of the time, the node's slot and its distance to the cluster's tip, over the last `WINDOW`.
    samples: VecDeque<(Duration, Slot, u64)>,
}

impl LagWatch {
    /// Creates a lag detector without samples. `local_age_max` is `--maximum-local-snapshot-age`.
    pub fn new(local_age_max: u64) -> Self {
        Self { local_age_max, samples: VecDeque::new() }
    }

    /// Records our newest slot `tip` and the slot `cluster_tip` that a third of the stake has reached. Returns why this
    /// node will not catch up by waiting, or `None` if it still may.
    pub fn observe(&mut self, now: Duration, tip: Slot, cluster_tip: Slot) -> Option<Lag> {
        let behind = cluster_tip.saturating_sub(tip);
        if behind < BEHIND_MIN {
            self.samples.clear();
            return None;
        }
        self.samples.push_back((now, tip, behind));
        while self.samples.get(1).is_some_and(|(at, ..)| now - *at >= WINDOW) {
            self.samples.pop_front();
        }
        let (at, tip_then, behind_then) = self.samples.front().copied().filter(|(at, ..)| now - *at >= WINDOW)?;
        let gain_per_second = behind_then.saturating_sub(behind) as f64 / (now - at).as_secs_f64();
        if tip == tip_then {
            Some(Lag::Stuck)
        } else {
            let is_slow = gain_per_second * REPLAY_TIME_MAX.as_secs_f64() < behind as f64;
            (behind > self.local_age_max && is_slow).then_some(Lag::Slow)
        }
    }
}

/// The slots by which a node must lag during a whole `WINDOW` to count as unable to catch up.
const BEHIND_MIN: u64 = 64;
const WINDOW: Duration = Duration::from_secs(30);
/// The longest acceptable time to catch up by replay. Beyond it, a mainnet incremental snapshot is the faster way.
const REPLAY_TIME_MAX: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when and why `LagWatch` gives up on a node `behind` slots back. Speeds are in slots per second.
    fn first_verdict(behind: u64, speed: u64, cluster_speed: u64) -> Option<(u64, Lag)> {
        let mut watch = LagWatch::new(2_500);
        (0..600).find_map(|second| {
            let cluster_tip = behind + second * cluster_speed;
            let lag = watch.observe(Duration::from_secs(second), (second * speed).min(cluster_tip), cluster_tip);
            Some(second).zip(lag)
        })
    }

    #[test]
    fn only_a_node_that_waiting_does_not_help_is_stranded() {
        assert_eq!(first_verdict(207, 0, 5), Some((30, Lag::Stuck)));
        assert_eq!(first_verdict(0, 0, 5), Some((43, Lag::Stuck)));
        assert_eq!(first_verdict(100_000, 20, 5), Some((30, Lag::Slow)));
        assert_eq!(first_verdict(3_000, 4, 5), Some((30, Lag::Slow)));
        assert_eq!(first_verdict(3_000, 15, 5), None, "it catches up within five minutes");
        assert_eq!(first_verdict(2_000, 6, 5), None, "a start would not fetch a snapshot either");
        assert_eq!(first_verdict(8, 0, 0), None, "the cluster has halted");
    }
}
