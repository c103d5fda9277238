//! Estimates how far our wall clock is from the cluster's, because gossip peers silently ignore a node that is over 15
//! s off. The estimate uses the timestamps of peers' pushed contact infos, which even such a node still receives.

use {
    crate::config::{ACTIVE_MS, TIMEOUT_MS},
    std::{collections::BTreeMap, time::Duration},
    tandem_types::{MonoTime, Pubkey, UnixMillis},
};

#[derive(Default)]
pub struct Clocks {
    /// The time of each node's last sample, and how many milliseconds its clock was ahead of ours.
    offsets: BTreeMap<Pubkey, (MonoTime, i64)>,
}

impl Clocks {
    /// Records how far `node`'s clock is from `ours`. `theirs` comes from its contact info, which may be 7.5 s old.
    pub fn record(&mut self, now: MonoTime, ours: UnixMillis, node: Pubkey, theirs: UnixMillis) {
        if self.offsets.len() >= NODES_MAX && !self.offsets.contains_key(&node) {
            self.offsets.retain(|_, (at, _)| is_recent(now, *at));
            if self.offsets.len() >= NODES_MAX {
                return;
            }
        }
        let ahead = i64::try_from(i128::from(theirs.0) - i128::from(ours.0)).unwrap_or(i64::MAX);
        self.offsets.insert(node, (now, ahead));
    }

    /// Returns how many milliseconds the peers' clocks are ahead of ours, if that exceeds gossip's tolerance. The
    /// result is a median, so it takes half of the peers to mislead us.
    pub fn skew_ms(&self, now: MonoTime) -> Option<i64> {
        let mut ahead: Vec<i64> =
            self.offsets.values().filter(|(at, _)| is_recent(now, *at)).map(|(_, ahead)| *ahead).collect();
        ahead.sort_unstable();
        // With two middle samples, use the smaller offset.
        let middle = [ahead.get(ahead.len().saturating_sub(1) / 2)?, ahead.get(ahead.len() / 2)?];
        middle
            .into_iter()
            .min_by_key(|ahead| ahead.unsigned_abs())
            .copied()
            .filter(|ahead| ahead.unsigned_abs() > TIMEOUT_MS)
    }
}

fn is_recent(now: MonoTime, at: MonoTime) -> bool {
    now.since(at) <= Duration::from_millis(ACTIVE_MS)
}

/// The most nodes whose clocks are sampled, which is enough for a median.
const NODES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_others_have_to_agree_that_we_are_off() {
        let [now, later] = [MonoTime::from_millis(1_000), MonoTime::from_millis(62_000)];
        let skew_ms = |ahead: &[i64]| {
            let mut clocks = Clocks::default();
            for ahead in ahead {
                let theirs = UnixMillis(1_000_000_u64.saturating_add_signed(*ahead));
                clocks.record(now, UnixMillis(1_000_000), Pubkey::new_unique(), theirs);
            }
            assert_eq!(clocks.skew_ms(later), None, "too long ago");
            clocks.skew_ms(now)
        };
        assert_eq!(skew_ms(&[]), None);
        assert_eq!(skew_ms(&[-7_000, -3_000, 0]), None, "as old as records may be");
        assert_eq!(skew_ms(&[-60_000, -61_000, -62_000]), Some(-61_000));
        assert_eq!(skew_ms(&[60_000, 0]), None);
        assert_eq!(skew_ms(&[60_000, 61_000, 0]), Some(60_000));
        assert_eq!(skew_ms(&[i64::MAX]), Some(i64::MAX));
    }

    #[test]
    fn who_has_many_names_takes_no_more_room_than_there_is() {
        let mut clocks = Clocks::default();
        for count in 0..1_000 {
            clocks.record(MonoTime::from_millis(count), UnixMillis(0), Pubkey::new_unique(), UnixMillis(0));
        }
        assert_eq!(clocks.offsets.len(), NODES_MAX);
        clocks.record(MonoTime::from_millis(100_000), UnixMillis(0), Pubkey::new_unique(), UnixMillis(0));
        assert_eq!(clocks.offsets.len(), 1);
    }
}
