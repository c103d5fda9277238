//! The result of one check by a command such as `doctor`: what it observed, whether that is a problem, and the fix.

use {serde::Serialize, serde_json::json, std::fmt::Display, tandem_env::exit::Failure};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    Warn,
    Fail,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// The thing that was checked, such as `certificate certs/validator.pem`.
    pub subject: String,
    pub verdict: Verdict,
    /// The state that the check observed.
    pub fact: String,
    /// The reason why the observed state is a problem.
    pub reason: Option<String>,
    /// The command or change that fixes the problem.
    pub remedy: Option<String>,
}

impl Finding {
    /// Creates the finding of a passed check.
    pub fn ok(subject: impl Display, fact: impl Display) -> Self {
        Self::new(Verdict::Ok, subject, fact)
    }

    /// Creates a warning, which does not change the exit status.
    pub fn warn(subject: impl Display, fact: impl Display, reason: impl Display, remedy: impl Display) -> Self {
        Self::new(Verdict::Warn, subject, fact).because(reason, remedy)
    }

    /// Creates a finding that makes the command fail.
    pub fn fail(subject: impl Display, fact: impl Display, reason: impl Display, remedy: impl Display) -> Self {
        Self::new(Verdict::Fail, subject, fact).because(reason, remedy)
    }

    fn new(verdict: Verdict, subject: impl Display, fact: impl Display) -> Self {
        Self { subject: subject.to_string(), verdict, fact: one_line(&fact.to_string()), reason: None, remedy: None }
    }

    fn because(self, reason: impl Display, remedy: impl Display) -> Self {
        Self { reason: Some(one_line(&reason.to_string())), remedy: Some(remedy.to_string()), ..self }
    }
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

/// Prints all findings, and returns an error if any is a failure.
pub fn report(findings: &[Finding], as_json: bool) -> Result<(), Failure> {
    let count = |verdict| findings.iter().filter(|finding| finding.verdict == verdict).count();
    let (ok, warned, failed) = (count(Verdict::Ok), count(Verdict::Warn), count(Verdict::Fail));
    if as_json {
        println!("{}", json!({ "ok": ok, "warn": warned, "fail": failed, "findings": findings }));
    } else {
        for finding in findings {
            let mark = match finding.verdict {
                Verdict::Ok => "ok  ",
                Verdict::Warn => "WARN",
                Verdict::Fail => "FAIL",
            };
            println!("{mark}  {}: {}", finding.subject, finding.fact);
            if let Some(reason) = &finding.reason {
                println!("      why:    {reason}");
            }
            if let Some(remedy) = &finding.remedy {
                println!("      remedy: {remedy}");
            }
        }
        println!("{ok} ok, {warned} to watch, {failed} wrong");
    }
    match failed {
        0 => Ok(()),
        1 => Err(Failure::failed("1 check failed").remedy("apply its remedy, and run this again")),
        more => {
            Err(Failure::failed(format!("{more} checks failed")).remedy("apply their remedies, and run this again"))
        }
    }
}
