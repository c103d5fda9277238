//! The report and pass criteria of the test that repeatedly kills and restarts a validator, as text and JSON.

use {
    super::{evidence, load::TransferCounts, spread::Spread},
    serde::Serialize,
    std::{collections::BTreeMap, fmt::Write},
    tandem_audit::Verdict,
    tandem_env::exit::Failure,
    tandem_types::Slot,
};

/// The measurements of one restart of the validator after it was killed.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Restart {
    /// The root slot on disk from which the node restarted. `tip` is its newest slot once it had caught up.
    pub root: Slot,
    pub tip: Slot,
    /// The time from the start of the process until it had caught up.
    pub caught_up_ms: f64,
    pub active_ms: f64,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Usage {
    pub rss_mb: u64,
    pub disk_mb: u64,
}

/// A sample of each node's memory and disk use.
#[derive(Clone, Debug, Serialize)]
pub struct UsageSample {
    /// The number of kills before this sample.
    pub after: u32,
    pub slot: Slot,
    pub seconds: f64,
    pub nodes: BTreeMap<String, Usage>,
}

impl UsageSample {
    /// Formats the sample as one line, in megabytes.
    pub fn text(&self) -> String {
        let usage = |(name, usage): (&String, &Usage)| format!("{name} {}/{}", usage.rss_mb, usage.disk_mb);
        let nodes: Vec<String> = self.nodes.iter().map(usage).collect();
        format!("after {} kills, slot {}: MB of memory/disk: {}", self.after, self.slot, nodes.join(", "))
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct KillsReport {
    pub asked_for: u32,
    pub restarts: Vec<Restart>,
    pub caught_up_ms: Spread,
    pub active_ms: Spread,
    /// The percentiles of the ms from a restart until the node may vote, for the restarts in each 1,000 slots.
    pub active_ms_from: BTreeMap<Slot, Spread>,
    pub looks: Vec<UsageSample>,
    pub transfers: TransferCounts,
    pub audit: Verdict,
    pub seconds: f64,
    pub failures: Vec<String>,
    /// The result of the run: "pass" or "fail".
    pub verdict: String,
}

/// The slot by which disk and memory use should level off, as nodes then hold the 1,024 rooted slots they retain.
const AT_REST_FROM: Slot = 1_500;
/// The allowed growth of a node's memory and disk use, from `AT_REST_FROM` to the end of the run.
const GROWTH_PERCENT_MAX: u64 = 25;
const GROWTH_MB_MAX: u64 = 64;
/// The size of the slot ranges by which restart times are grouped.
const SPAN: Slot = 1_000;

impl KillsReport {
    /// Returns the report of a run that failed before its first transaction.
    pub fn of_failure(failure: &Failure, seconds: f64) -> Self {
        let failures = vec![failure.to_string()];
        Self { failures, seconds, verdict: "fail".to_owned(), ..Self::default() }
    }

    /// Computes the summary from the measurements, and adds each violated criterion to `failures`.
    pub fn judge(&mut self) {
        self.caught_up_ms = Spread::of(self.restarts.iter().map(|restart| restart.caught_up_ms));
        self.active_ms = Spread::of(self.restarts.iter().map(|restart| restart.active_ms));
        for from in self.restarts.iter().map(|restart| restart.tip / SPAN * SPAN) {
            let there = self.restarts.iter().filter(|restart| restart.tip / SPAN * SPAN == from);
            self.active_ms_from.insert(from, Spread::of(there.map(|restart| restart.active_ms)));
        }
        self.failures.extend(evidence::breaches(&self.audit, &self.transfers));
        self.failures.extend(self.grown());
        self.verdict = if self.failures.is_empty() { "pass" } else { "fail" }.to_owned();
    }

    /// Returns a failure message for each node whose memory or disk use grew too much after slot `AT_REST_FROM`.
    fn grown(&self) -> Vec<String> {
        let rested = self.looks.iter().find(|sample| sample.slot >= AT_REST_FROM);
        let (Some(rested), Some(end)) = (rested, self.looks.last()) else { return Vec::new() };
        let mut grown = Vec::new();
        for (name, before) in &rested.nodes {
            let Some(after) = end.nodes.get(name) else { continue };
            for (what, before, after) in
                [("memory", before.rss_mb, after.rss_mb), ("disk", before.disk_mb, after.disk_mb)]
            {
                if after > before + before * GROWTH_PERCENT_MAX / 100 + GROWTH_MB_MAX {
                    grown.push(format!(
                        "{name}'s {what} grew from {before} MB at slot {} to {after} MB at slot {}",
                        rested.slot, end.slot
                    ));
                }
            }
        }
        grown
    }

    /// Formats the report for the terminal.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let mut line = |line: String| {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{line}");
        };
        line(format!("start to caught up  {}", self.caught_up_ms.text()));
        line(format!("start to ACTIVE     {}", self.active_ms.text()));
        for (from, spread) in &self.active_ms_from {
            line(format!("    from slot {from:<6} {}", spread.text()));
        }
        self.looks.iter().for_each(|sample| line(sample.text()));
        evidence::lines(&self.audit, &self.transfers).into_iter().for_each(&mut line);
        self.failures.iter().for_each(|failure| line(format!("FAILED: {failure}")));
        line(format!("verdict: {}, {} kills, {:.0} s", self.verdict, self.asked_for, self.seconds));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(change: impl FnOnce(&mut KillsReport)) -> KillsReport {
        let sample = |after: u32, slot: Slot, disk_mb: u64| UsageSample {
            after,
            slot,
            seconds: 1.0,
            nodes: BTreeMap::from([("voter-a".to_owned(), Usage { rss_mb: 100, disk_mb })]),
        };
        let restart = |tip: Slot| Restart { root: tip - 32, tip, caught_up_ms: 900.0, active_ms: tip as f64 };
        let mut report = KillsReport {
            asked_for: 3,
            restarts: vec![restart(100), restart(900), restart(2_000)],
            looks: vec![sample(1, 100, 10), sample(2, 1_600, 300), sample(3, 2_000, 310)],
            transfers: TransferCounts { sent: 5, confirmed: 5, finalized: 5, ..TransferCounts::default() },
            audit: Verdict { votes_checked: 9, shreds_checked: 9, ..Verdict::default() },
            ..KillsReport::default()
        };
        change(&mut report);
        report.judge();
        report
    }

    #[test]
    fn growth_before_the_ledger_has_its_length_is_none() {
        let report = judged(|_| {});
        assert_eq!((report.verdict.as_str(), report.active_ms_from[&0].count), ("pass", 2), "{:?}", report.failures);
        assert_eq!(report.active_ms_from[&2_000].p50, 2_000.0);
    }

    #[test]
    fn what_must_not_be_fails_the_verdict() {
        let full = judged(|report| report.looks[2].nodes.get_mut("voter-a").unwrap().disk_mb = 500);
        assert!(full.failures[0].contains("disk grew from 300 MB"), "{:?}", full.failures);
        let fat = judged(|report| report.looks[2].nodes.get_mut("voter-a").unwrap().rss_mb = 190);
        assert!(fat.failures[0].contains("memory grew from 100 MB"), "{:?}", fat.failures);
        let lost = judged(|report| report.transfers.lost = 1);
        assert_eq!((lost.verdict.as_str(), lost.text().contains("FAILED: 1 transfers lost")), ("fail", true));
    }
}
