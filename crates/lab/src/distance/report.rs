//! The results of the benchmark, as a text table and as JSON.

use {
    serde::Serialize,
    serde_json::Value,
    std::{
        fs,
        path::{Path, PathBuf},
        time::Duration,
    },
    tandem_audit::Verdict,
    tandem_env::exit::Failure,
};

#[derive(Serialize)]
pub struct Report {
    validator: PathBuf,
    pub rows: Vec<Row>,
}

#[derive(Serialize)]
pub struct Row {
    name: &'static str,
    aim: String,
    seconds: f64,
    #[serde(flatten)]
    measurement: Measurement,
}

#[derive(Serialize)]
pub struct Measurement {
    outcome: Outcome,
    summary: String,
    #[serde(rename = "figures")]
    values: Value,
    /// The audit of all votes and shreds that the failover pair has sent since its cluster started.
    audit: Option<Verdict>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Met,
    Missed,
    Skipped,
    Failed,
}

impl Measurement {
    /// Returns an experiment's result, with a `summary` line to print and all measured `values` for the JSON report.
    pub fn new(meets_aim: bool, summary: String, values: Value) -> Self {
        Self { outcome: if meets_aim { Outcome::Met } else { Outcome::Missed }, summary, values, audit: None }
    }

    /// Returns the result of an experiment that cannot run on this machine.
    pub fn skipped(reason: &str) -> Self {
        Self::without_values(Outcome::Skipped, reason.to_owned())
    }

    /// Adds the audit of the sent votes and shreds. The experiment fails if it found a violation, or saw no vote.
    pub fn with_audit(mut self, audit: Verdict) -> Self {
        let findings = audit.conflicting_votes + audit.lockout_violations + audit.duplicate_blocks + audit.unreadable;
        if findings > 0 || audit.votes_checked == 0 {
            self.outcome = Outcome::Failed;
            self.summary += &format!("; the audit of {} votes has {findings} findings", audit.votes_checked);
            audit.findings.iter().for_each(|finding| println!("  {finding}"));
        }
        Self { audit: Some(audit), ..self }
    }

    fn without_values(outcome: Outcome, summary: String) -> Self {
        Self { outcome, summary, values: Value::Null, audit: None }
    }
}

impl Row {
    /// Returns the report's row for an experiment's measurement, or for the failure that ended it.
    pub fn new(name: &'static str, aim: String, measured: Result<Measurement, Failure>, took: Duration) -> Self {
        let failed = |failure: Failure| Measurement::without_values(Outcome::Failed, failure.to_string());
        Self { name, aim, seconds: took.as_secs_f64(), measurement: measured.unwrap_or_else(failed) }
    }

    /// Formats this experiment's result as one line of the report.
    pub fn text(&self) -> String {
        let outcome = match self.measurement.outcome {
            Outcome::Met => "met",
            Outcome::Missed => "MISSED",
            Outcome::Skipped => "SKIPPED",
            Outcome::Failed => "FAILED",
        };
        line(self.name, &self.aim, outcome, &self.measurement.summary)
    }
}

impl Report {
    /// Returns an empty benchmark report for this validator binary.
    pub fn new(validator: PathBuf) -> Self {
        Self { validator, rows: Vec::new() }
    }

    /// Formats the results of all experiments as a text table.
    pub fn text(&self) -> String {
        let rows: String = self.rows.iter().map(|row| row.text() + "\n").collect();
        format!("validator: {}\n{}\n{rows}", self.validator.display(), line("row", "aim", "outcome", "measured"))
    }

    /// Writes the report as JSON, if a path is given.
    pub fn write(&self, path: Option<&Path>) -> Result<(), Failure> {
        let Some(path) = path else { return Ok(()) };
        let json = serde_json::to_string_pretty(self).map_err(Failure::failed)?;
        fs::write(path, json + "\n").map_err(|error| Failure::failed(format!("--json {}: {error}", path.display())))
    }

    /// Returns an error that names the experiments that failed. Missing a performance target is not a failure.
    pub fn verdict(&self) -> Result<(), Failure> {
        let failed = self.rows.iter().filter(|row| row.measurement.outcome == Outcome::Failed);
        let names: Vec<&str> = failed.map(|row| row.name).collect();
        if names.is_empty() { Ok(()) } else { Err(Failure::failed(format!("these rows failed: {}", names.join(", ")))) }
    }
}

fn line(name: &str, aim: &str, outcome: &str, measured: &str) -> String {
    format!("{name:<15} {aim:<36} {outcome:<8} {measured}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_or_an_empty_audit_fails_the_run_and_a_missed_aim_does_not() {
        let clean = Verdict { votes_checked: 9, ..Verdict::default() };
        let conflict = Verdict { conflicting_votes: 1, ..clean.clone() };
        for (meets_aim, audit, passes) in
            [(false, clean, true), (true, conflict, false), (true, Verdict::default(), false)]
        {
            let measured = Measurement::new(meets_aim, String::new(), Value::Null).with_audit(audit);
            let mut report = Report::new("validator".into());
            report.rows.push(Row::new("row", String::new(), Ok(measured), Duration::ZERO));
            assert_eq!(report.verdict().is_ok(), passes, "{}", report.text());
        }
    }
}
