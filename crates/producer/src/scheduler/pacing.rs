//! Releases a block's compute units gradually, so that cheap transactions do not fill it before better ones arrive.

use std::time::Duration;

/// Returns how many of its `limit` compute units a block may have used `elapsed` after its start. All are available
/// after `fill_time`, which defaults to 3/4 of `block_time`. A `fill_time` of zero turns pacing off.
pub fn paced_cost(limit: u64, elapsed: Duration, block_time: Duration, fill_time: Option<Duration>) -> u64 {
    // The last part of the time is left for the workers to catch up, so that pacing never leaves a block half empty.
    let fill_time = fill_time.map_or(block_time * 3 / 4, |chosen| chosen.min(block_time * 7 / 8));
    let share = (u128::from(limit) * (elapsed + HEAD_START).as_micros()).checked_div(fill_time.as_micros());
    share.and_then(|share| u64::try_from(share).ok()).filter(|share| *share < limit).unwrap_or(u64::MAX)
}

/// The time added to a block's age when its compute units are paced, so that some are available from its start.
const HEAD_START: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_grows_evenly_and_is_whole_before_the_block_ends() {
        let ms = Duration::from_millis;
        let at = |elapsed, fill: Option<u64>| paced_cost(3_000, ms(elapsed), ms(400), fill.map(ms));
        assert_eq!([at(0, None), at(145, None), at(295, None)], [50, 1_500, u64::MAX]);
        assert_eq!([at(0, Some(0)), at(45, Some(100)), at(345, Some(9_000))], [u64::MAX, 1_500, u64::MAX]);
    }
}
