//! `validator failover plan`: shows the steps of a handover of the identity to this node, without performing it.

use {
    super::{address_of, print_json},
    crate::{args::PlanArgs, commands::running_flags::keypair_of_pair},
    serde_json::json,
    std::path::{Path, absolute},
    tandem_admin::{client::AdminClient, store_inspector::report::PlanReport},
    tandem_env::exit::{Failure, Status},
};

/// Prints the steps of a handover to this node, and fails if the handover would be refused.
pub fn plan(ledger: &Path, args: &PlanArgs) -> Result<(), Failure> {
    let ledger = &absolute(ledger).map_err(|error| Failure::usage(format!("--ledger: {error}")))?;
    let identity = args.identity.as_deref().map(address_of).transpose()?.map(|identity| identity.to_string());
    let mut client = AdminClient::connect(ledger)?;
    let report: PlanReport = client.call("tandemFailoverPlan", json!([identity]))?;
    if args.format.json() {
        print_json(&report)?;
    } else {
        println!("a handover of {} to this node would", report.identity);
        for (number, step) in (1..).zip(&report.steps) {
            let at_most = step.at_most_ms.map_or(String::new(), |ms| format!(" (at most {ms} ms)"));
            println!("  {number}. {}{at_most}", step.what);
        }
        for refusal in &report.refused {
            println!("it would be refused: {}; {}", refusal.reason, refusal.remedy);
        }
        for warning in &report.warnings {
            println!("but {warning}");
        }
        for problem in &report.problems {
            println!("but {}; {}", problem.what, problem.remedy);
        }
        if let Some(verdict) = verdict(&report) {
            // The command is printed so that it can be pasted.
            let keypair = keypair_of_pair(&mut client).map_or(" --identity KEYPAIR".to_owned(), |_| String::new());
            println!("{verdict}: validator --ledger {} failover run --no-wait{keypair}", ledger.display());
        }
    }
    match report.refused.into_iter().next() {
        None => Ok(()),
        Some(refusal) => {
            Err(Failure::new(Status::from_code(refusal.status), format!("it would be refused: {}", refusal.reason))
                .remedy(refusal.remedy))
        }
    }
}

/// Returns the text that introduces the suggested handover command, or `None` if the handover would be refused.
fn verdict(report: &PlanReport) -> Option<&'static str> {
    report.would_succeed.then_some(if report.is_unfit() {
        "this machine would LOSE VOTES OR BLOCKS as the owner, so fix that first; to hand over regardless"
    } else if report.warnings.is_empty() && report.problems.is_empty() {
        "no problem was found"
    } else {
        "it would go through now"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_for_an_unfit_machine_advises_against_the_handover() {
        let plan = |problems| {
            let plan =
                json!({ "identity": "I", "would_succeed": true, "steps": [], "refused": [], "problems": problems });
            verdict(&serde_json::from_value(plan).unwrap()).unwrap()
        };
        let problem =
            |prevents_duty| json!([{ "kind": "k", "what": "w", "remedy": "r", "prevents_duty": prevents_duty }]);
        assert_eq!(plan(json!([])), "no problem was found");
        assert_eq!(plan(problem(false)), "it would go through now");
        assert!(plan(problem(true)).contains("LOSE VOTES"));
    }
}
