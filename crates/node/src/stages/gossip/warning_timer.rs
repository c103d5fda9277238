//! Limits the rate of warnings about conditions that stall a node without an error.

use {std::time::Duration, tandem_types::MonoTime};

#[derive(Default)]
pub struct WarningTimer {
    /// The time of the next warning, or `None` while the condition is absent.
    due: Option<MonoTime>,
}

impl WarningTimer {
    /// Returns whether the warning should be logged now. The caller polls this regularly.
    pub fn should_warn(&mut self, now: MonoTime, all_is_well: bool) -> bool {
        if all_is_well {
            self.due = None;
            return false;
        }
        let due = *self.due.get_or_insert(now + WARN_AFTER);
        if due > now {
            return false;
        }
        self.due = Some(now + WARN_AGAIN_AFTER);
        true
    }
}

/// How long a condition such as having no peers lasts before the first warning. Startup finds peers well within it.
const WARN_AFTER: Duration = Duration::from_secs(20);
const WARN_AGAIN_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_told_after_a_while_and_then_each_minute_until_it_is_over() {
        let mut trouble = WarningTimer::default();
        let reported = |trouble: &mut WarningTimer, is_well: &dyn Fn(u64) -> bool| -> Vec<u64> {
            (0..150)
                .filter(|second| trouble.should_warn(MonoTime::from_millis(second * 1_000), is_well(*second)))
                .collect()
        };
        assert_eq!(reported(&mut trouble, &|_| false), [20, 80, 140]);
        let mut trouble = WarningTimer::default();
        assert_eq!(reported(&mut trouble, &|second| (10..50).contains(&second)), [70, 130]);
    }
}
