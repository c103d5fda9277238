//! The rule for the timestamps of a node's own CRDS values.

use {crate::config::TIMEOUT_MS, tandem_types::UnixMillis};

/// Peers accept a pushed value or a pull request whose wallclock is at most this far from their own, in either
/// direction (crds_gossip_push.rs:wallclock_window, crds_gossip_pull.rs:filter_crds_values).
pub const WALLCLOCK_WINDOW_MS: u64 = TIMEOUT_MS;

/// Returns the wallclock for a node's next CRDS value: `now`, but later than the `previous` value that it replaces. A
/// previous value that is further ahead than peers accept does not count, because no peer has it.
pub fn next_wallclock(now: UnixMillis, previous: Option<UnixMillis>) -> UnixMillis {
    let previous = previous.filter(|previous| !is_far_ahead(*previous, now));
    previous.map_or(now, |previous| now.max(UnixMillis(previous.0.saturating_add(1))))
}

/// Returns whether peers whose clocks show `now` refuse every value that is later than `time`.
pub(crate) fn is_far_ahead(time: UnixMillis, now: UnixMillis) -> bool {
    time.0.saturating_sub(now.0) >= WALLCLOCK_WINDOW_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_wallclock_is_always_one_that_peers_accept() {
        let next = |previous| next_wallclock(UnixMillis(1_000), Some(UnixMillis(previous))).0;
        assert_eq!([0, 1_000, 15_999, 16_000, u64::MAX].map(next), [1_000, 1_001, 16_000, 1_000, 1_000]);
    }
}
