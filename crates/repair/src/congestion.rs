//! Decides for one peer whether a lost request means congestion or steady packet loss.
//!
//! A congested path or a busy peer queues packets before it drops them, so its response times rise.

use {std::time::Duration, tandem_types::MonoTime};

/// Says why a request got no response in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// The peer's other responses are as quick as ever, so fewer requests would lose the same share.
    Steady,
    /// The peer's other responses wait in a queue.
    Congestion,
}

/// Holds one peer's response times.
#[derive(Clone, Copy, Default)]
pub(crate) struct RoundTrips {
    smoothed: Option<Duration>,
    /// The shortest times of this period and the one before. Older ones are forgotten, because routes change.
    shortest: [Duration; 2],
    period_ends: MonoTime,
}

impl RoundTrips {
    /// Adds the time of one response.
    pub(crate) fn measure(&mut self, now: MonoTime, took: Duration) {
        let [current, previous] = self.shortest;
        if self.smoothed.is_some() && now < self.period_ends {
            self.shortest = [current.min(took), previous];
        } else {
            self.shortest = [took, if self.smoothed.is_some() { current } else { took }];
            self.period_ends = now + PERIOD;
        }
        self.smoothed = Some(self.smoothed.map_or(took, |before| (before * (SMOOTHING - 1) + took) / SMOOTHING));
    }

    /// Returns what a loss means now.
    pub(crate) fn loss(&self) -> Loss {
        let shortest = self.shortest[0].min(self.shortest[1]);
        let is_queued = self.smoothed.is_some_and(|usual| usual > shortest + shortest / 2 + JITTER);
        if is_queued { Loss::Congestion } else { Loss::Steady }
    }
}

const PERIOD: Duration = Duration::from_secs(15);
const SMOOTHING: u32 = 16;
/// A peer reads its blockstore and serves requests in batches, which takes this long without any congestion.
const JITTER: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_responses_that_take_longer_than_they_can_mean_congestion() {
        let mut trips = RoundTrips::default();
        let mut loss_after = |second: u64, times: [u64; 2]| {
            let now = MonoTime::from_millis(second * 1_000);
            (0..100).for_each(|n| trips.measure(now, Duration::from_millis(times[n % 2])));
            trips.loss()
        };
        assert_eq!(loss_after(0, [100, 200]), Loss::Steady, "a distant peer on a line with jitter");
        assert_eq!(loss_after(1, [300, 320]), Loss::Congestion);
        assert_eq!(loss_after(16, [300, 320]), Loss::Congestion);
        assert_eq!(loss_after(32, [300, 320]), Loss::Steady, "the route has become longer");
    }
}
