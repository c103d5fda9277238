//! `validator set-identity`: makes a running validator take over the staked identity, or step down.

use {
    super::{keypair_from, store_location::address},
    crate::args::SetIdentityArgs,
    serde_json::json,
    std::{path::Path, thread, time::Duration},
    tandem_admin::client::AdminClient,
    tandem_env::exit::Failure,
    tandem_status::{HandoverReport, NodeStatus},
};

/// Sends the keypair to the validator, waits for the switch, and prints its timings.
pub fn set_identity(ledger: &Path, args: &SetIdentityArgs) -> Result<(), Failure> {
    let account = args.account.vote_account.as_deref().map(|text| address("--vote-account", text)).transpose()?;
    let keypair = keypair_from(args.identity.as_ref())?;
    let mut client = AdminClient::connect_within(ledger, REPLY_TIMEOUT)?;
    if !args.format.json() {
        println!("New validator identity: {}", keypair.pubkey());
        let ledger = ledger.to_owned();
        thread::spawn(move || report_progress(&ledger));
    }
    let mut params = vec![json!(args.require_tower), json!(!args.do_not_require_vote_history)];
    if let Some(account) = account {
        let authority = args.account.merkle_root_upload_authority.map(|authority| authority.to_string());
        params.extend([json!(account.to_string()), json!(args.account.commission_bps), json!(authority)]);
    }
    let method = if account.is_some() { "tandemSetIdentityAndVoteAccount" } else { "tandemSetIdentity" };
    let params = Vec::from_iter(params.iter().map(ToString::to_string)).join(",");
    let report: HandoverReport = client.call_with_key_file(method, &keypair, &[&params])?;
    if let Some(warning) = &report.warning {
        eprintln!("warning: {warning}");
    }
    if args.format.json() {
        println!("{}", serde_json::to_string(&report).map_err(Failure::failed)?);
        return Ok(());
    }
    let term = report.term.map_or("-".to_string(), |term| term.to_string());
    let last_vote = report.last_vote_slot.map_or("none".to_string(), |slot| slot.to_string());
    println!(
        "{} in {:.1} ms: term {term}, last vote slot {last_vote}, {} slots to vote on since",
        report.role, report.ms, report.slots_missed
    );
    for (phase, ms) in &report.phases_ms {
        println!("  {phase:<12} {ms:>9.1} ms");
    }
    if let Some(file) = &report.vote_file {
        println!("Agave can go on from {file}");
    }
    Ok(())
}

/// How long `set-identity` waits for the validator's reply. It must outlast the slowest takeover: one without a stored
/// tower, which waits at least 512 slots before it votes from the on-chain tower.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1800);
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// Prints the node's failover role and slot every ten seconds, so that a slow `set-identity` shows progress.
fn report_progress(ledger: &Path) {
    loop {
        thread::sleep(REPORT_EVERY);
        let status = AdminClient::connect_within(ledger, REPORT_EVERY)
            .and_then(|mut client| client.call::<NodeStatus>("tandemStatus", json!([])));
        if let Ok(NodeStatus { role, tip, .. }) = status {
            eprintln!("{role} at slot {tip}; the validator's log says what it waits for");
        }
    }
}
