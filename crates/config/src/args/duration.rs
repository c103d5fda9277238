//! Parses durations such as `90s`, `30m`, `2h` and `1d`.

use std::time::Duration;

/// Parses a duration above zero. A number without a unit means seconds.
pub(super) fn positive(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().or_else(|| u64::try_from(seconds(text)?).ok()).filter(|seconds| *seconds > 0);
    seconds.map(Duration::from_secs).ok_or_else(|| "give a whole number above 0 and a unit: 90s, 30m, 6h or 2d".into())
}

/// Parses how long `failover hold on --for` suspends automatic failover. It needs a unit such as `s` or `h`.
pub(super) fn hold(text: &str) -> Result<Duration, String> {
    let seconds = seconds(text).ok_or_else(|| format!("{text} is not a duration: write it as 90s, 30m, 2h or 1d"))?;
    let seconds = u64::try_from(seconds).ok().filter(|seconds| (1..=HOLD_SECONDS_MAX).contains(seconds));
    seconds.map(Duration::from_secs).ok_or_else(|| "a hold lasts from a second to a year".to_owned())
}

fn seconds(text: &str) -> Option<u128> {
    let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    let (number, factor) = units.into_iter().find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)))?;
    Some(u128::from(number.parse::<u64>().ok()?) * factor)
}

const HOLD_SECONDS_MAX: u64 = 366 * 86_400;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_as_people_write_them() {
        for (text, seconds) in [("90s", 90), ("30m", 1_800), ("2h", 7_200), ("1d", 86_400)] {
            assert_eq!(hold(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["", "s", "5", "5w", "-1s", "0s", "99999d", "5µ", "18446744073709551615d"] {
            assert!(hold(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_take_a_unit_and_must_be_positive() {
        let seconds = |text| positive(text).ok().map(|time| time.as_secs());
        assert_eq!(["90", "90s", "30m", "6h", "2d"].map(seconds), [90, 90, 1_800, 21_600, 172_800].map(Some));
        assert_eq!(["", "0", "m", "-1s", "1.5h", "5ms", "18446744073709551615d"].map(seconds), [None; 7]);
    }
}
