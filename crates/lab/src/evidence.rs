//! The checks at the end of each lab test: no conflicting votes or blocks were sent, and the test transfers landed.

use {super::load::TransferCounts, tandem_audit::Verdict};

/// Describes each violation that the audit or the transfer counts show.
pub fn breaches(audit: &Verdict, transfers: &TransferCounts) -> Vec<String> {
    [
        (audit.conflicting_votes > 0, format!("{} conflicting votes", audit.conflicting_votes)),
        (audit.lockout_violations > 0, format!("{} lockout violations", audit.lockout_violations)),
        (audit.duplicate_blocks > 0, format!("{} duplicate blocks", audit.duplicate_blocks)),
        (audit.unreadable > 0, format!("{} unreadable records", audit.unreadable)),
        (audit.votes_checked == 0, "the audit saw no vote".to_owned()),
        (audit.shreds_checked == 0, "the audit saw no shred".to_owned()),
        (transfers.lost > 0, format!("{} transfers lost", transfers.lost)),
        (transfers.open > 0, format!("{} transfers not finalized in time", transfers.open)),
        (transfers.failed > 0, format!("{} transfers failed", transfers.failed)),
        (transfers.finalized == 0, "no transfer was finalized".to_owned()),
    ]
    .into_iter()
    .filter_map(|(is_bad, what)| is_bad.then_some(what))
    .collect()
}

/// Formats the audit's result and the transfer counts as lines of a report.
pub fn lines(audit: &Verdict, transfers: &TransferCounts) -> Vec<String> {
    let mut lines = vec![
        format!(
            "transfers: {} sent, {} confirmed, {} finalized, {} failed, {} lost, {} open; {} refused by RPC",
            transfers.sent,
            transfers.confirmed,
            transfers.finalized,
            transfers.failed,
            transfers.lost,
            transfers.open,
            transfers.refused
        ),
        format!(
            "audit: {} votes and {} shreds checked: {} conflicting votes, {} lockout violations, {} duplicate blocks",
            audit.votes_checked,
            audit.shreds_checked,
            audit.conflicting_votes,
            audit.lockout_violations,
            audit.duplicate_blocks
        ),
    ];
    lines.extend(audit.findings.iter().map(|finding| format!("    {finding}")));
    lines
}
