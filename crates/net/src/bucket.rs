//! A token bucket for rate limits. The caller passes in the time.

use std::time::Instant;

/// A token bucket. It counts fractions of tokens, so that it also works at rates below one token per second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    tokens: f64,
    at: Instant,
}

impl Bucket {
    pub(crate) fn full(burst: f64, now: Instant) -> Self {
        Self { tokens: burst, at: now }
    }

    pub(crate) fn tokens(&self, per_second: f64, burst: f64, now: Instant) -> f64 {
        (self.tokens + now.duration_since(self.at).as_secs_f64() * per_second).min(burst)
    }

    pub(crate) fn take(&mut self, per_second: f64, burst: f64, now: Instant) -> bool {
        let tokens = self.tokens(per_second, burst, now);
        let taken = tokens >= 1.0;
        *self = Self { tokens: if taken { tokens - 1.0 } else { tokens }, at: now };
        taken
    }
}
