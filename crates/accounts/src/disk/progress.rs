//! Progress reports for long operations on the accounts store.

use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub doing: &'static str,
    pub done: u64,
    pub of: u64,
    pub unit: &'static str,
}

impl Progress {
    /// Formats the percentage done, the rate and the estimated time left for an operator.
    pub fn describe(&self, elapsed: Duration) -> String {
        let Self { doing, done, of, unit } = *self;
        let percent = done.saturating_mul(100).checked_div(of).unwrap_or(100);
        let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
        let left = of.saturating_sub(done) as f64 / rate.max(1.0);
        let million = |count: f64| count / 1e6;
        format!(
            "{doing}: {percent} % of {:.1} million {unit}, {:.1} million a second, about {left:.0} s left",
            million(of as f64),
            million(rate)
        )
    }
}
