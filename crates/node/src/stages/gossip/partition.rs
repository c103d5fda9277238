//! Raises a health problem when this node seems partitioned: its root stalls and too much stake is silent in gossip.

use {
    std::time::Duration,
    tandem_node_state::Problems,
    tandem_status::problem::ProblemKind,
    tandem_types::{MonoTime, Slot},
};

/// A network partition detector. It holds the current root and the time at which that root was first seen.
#[derive(Default)]
pub struct PartitionWatch(Option<(Slot, MonoTime)>);

impl PartitionWatch {
    /// Raises `StakeUnreachable` while the root is stalled and too much stake is silent in gossip, or else clears it.
    pub fn update(&mut self, now: MonoTime, root: Slot, unreachable_percent: f64, problems: &Problems) {
        let since = self.0.filter(|(known, _)| *known == root).map_or(now, |(_, since)| since);
        self.0 = Some((root, since));
        let stalled = now.since(since);
        if stalled < STALLED_AFTER || unreachable_percent <= UNREACHABLE_PERCENT_MAX {
            return problems.clear(ProblemKind::StakeUnreachable);
        }
        let what = format!(
            "{unreachable_percent:.0} % of the stake is silent in gossip, and the root has not advanced for {} s",
            stalled.as_secs()
        );
        problems.raise(ProblemKind::StakeUnreachable, what, REMEDY.to_owned());
    }
}

const UNREACHABLE_PERCENT_MAX: f64 = 100.0 / 3.0;
const STALLED_AFTER: Duration = Duration::from_secs(20);
const REMEDY: &str = "check this machine's network and whether the cluster has halted; the node reconnects by itself";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_needs_both_silent_stake_and_a_root_that_stands_still() {
        let (mut watch, problems) = (PartitionWatch::default(), Problems::default());
        let mut is_raised = |second: u64, root, percent| {
            watch.update(MonoTime::from_millis(second * 1_000), root, percent, &problems);
            problems.get(ProblemKind::StakeUnreachable).is_some()
        };
        assert!(!is_raised(100, 7, 90.0) && !is_raised(119, 7, 43.0));
        assert!(is_raised(120, 7, 43.0));
        assert!(!is_raised(121, 7, 33.0));
        assert!(is_raised(122, 7, 34.0));
        assert!(!is_raised(123, 8, 34.0));
    }
}
