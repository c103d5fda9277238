//! Measures the clock offset to another machine, without mistaking a slow reply for a wrong clock.

use {std::ops::Range, tandem_types::UnixMillis};

/// Returns the least amount in ms by which our clock is ahead of (negative: behind) another machine's `reported` time.
/// `request` spans our times of asking and of getting the reply, so a reported time within it gives 0.
pub fn clock_offset_ms(request: Range<UnixMillis>, reported: UnixMillis) -> i64 {
    let offset = |here: UnixMillis| {
        let distance = i64::try_from(here.0.abs_diff(reported.0)).unwrap_or(i64::MAX);
        if here.0 < reported.0 { -distance } else { distance }
    };
    offset(request.start).max(0) + offset(request.end).min(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_is_not_a_wrong_clock() {
        let offset = |reported| clock_offset_ms(UnixMillis(10_000)..UnixMillis(19_000), UnixMillis(reported));
        assert_eq!([10_000, 15_000, 19_000].map(offset), [0; 3]);
        assert_eq!([9_000, 21_000, u64::MAX].map(offset), [1_000, -2_000, -i64::MAX]);
    }
}
