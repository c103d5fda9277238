//! Writes the files for a bug report about a block on which we diverged from the cluster.

use {
    crate::args::version,
    base64::{Engine, prelude::BASE64_STANDARD},
    serde::Serialize,
    serde_json::{Value, json},
    solana_account::ReadableAccount,
    std::{
        fs::{self, File},
        io::{self, BufWriter, Write},
        path::{Path, PathBuf},
    },
    tandem_node::shadow::{BankDetails, BlockComponent, Difference, Evidence, Stats},
};

/// The description of a block on which we diverged from the cluster, for the report and `difference.json`.
#[derive(Serialize)]
pub struct DifferenceSummary {
    pub slot: u64,
    version: &'static str,
    portable_crypto: bool,
    genesis_hash: String,
    start_slot: u64,
    last_matching_slot: Option<u64>,
    block_id: Option<String>,
    pub our_bank_hash: Option<String>,
    pub cluster_bank_hash: Option<String>,
    pub dead_reason: Option<String>,
    pub evidence: String,
    parent_slot: Option<u64>,
    parent_bank_hash: Option<String>,
    /// The values from which we computed the diverging block's bank hash, as JSON.
    bank: Option<Value>,
    pub unsupported_gates: Vec<String>,
    /// The most recently activated feature gates as of the diverging block, which may have caused the divergence.
    pub latest_gates: Vec<String>,
    /// The folder with the bug report's files, or `None` if they could not be written.
    pub files: Option<PathBuf>,
}

/// Writes a diverging block's bug report to `folder/difference-SLOT`. A write error is shown, but is not fatal.
pub fn write(folder: &Path, difference: &Difference, stats: &Stats, portable_crypto: bool) -> DifferenceSummary {
    let (cluster, local) = (&difference.cluster, difference.local.as_ref());
    let files = folder.join(format!("difference-{}", cluster.slot));
    let mut summary = DifferenceSummary {
        slot: cluster.slot,
        version: version(),
        portable_crypto,
        genesis_hash: stats.genesis_hash.to_string(),
        start_slot: stats.start.slot,
        last_matching_slot: stats.last_match,
        block_id: cluster.block_id.or(local.and_then(|local| local.block_id)).map(|id| id.to_string()),
        our_bank_hash: local.and_then(|local| local.bank_hash).map(|hash| hash.to_string()),
        cluster_bank_hash: cluster.bank_hash.map(|hash| hash.to_string()),
        dead_reason: local.and_then(|local| local.dead_reason.clone()),
        evidence: describe(cluster.evidence),
        parent_slot: local.map(|local| local.parent.slot),
        parent_bank_hash: local.map(|local| local.parent.hash.to_string()),
        bank: difference.details.as_ref().map(bank_json),
        unsupported_gates: difference.unsupported_gates.clone(),
        latest_gates: difference.latest_gates.clone(),
        files: Some(files.clone()),
    };
    if let Err(error) = write_files(&files, &summary, difference) {
        eprintln!("warning: writing {}: {error}", files.display());
        summary.files = None;
    }
    summary
}

fn write_files(folder: &Path, summary: &DifferenceSummary, difference: &Difference) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    write_json(&folder.join("difference.json"), summary)?;
    write_json(&folder.join("block.json"), &difference.components.iter().map(component_json).collect::<Vec<_>>())?;
    let mut accounts: Vec<_> = difference.details.iter().flat_map(|details| &details.accounts).collect();
    accounts.sort_by_key(|(key, _)| *key);
    let accounts = accounts.into_iter().map(|(key, account)| {
        json!({
            "pubkey": key.to_string(),
            "owner": account.owner().to_string(),
            "lamports": account.lamports(),
            "executable": account.executable(),
            "data": BASE64_STANDARD.encode(account.data()),
        })
    });
    write_json(&folder.join("accounts.json"), &accounts.collect::<Vec<_>>())
}

fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    serde_json::to_writer_pretty(&mut file, value)?;
    writeln!(file)?;
    file.flush()
}

fn describe(evidence: Evidence) -> String {
    match evidence {
        Evidence::Certificate { slot } => format!("the finalization certificate of slot {slot}"),
        Evidence::Votes { stake, total_stake } => format!("votes of {stake} out of {total_stake} staked lamports"),
        Evidence::GaveUp => "the cluster agreed on the block, and fetching it again did not change our result".into(),
    }
}

fn bank_json(details: &BankDetails) -> Value {
    json!({
        "epoch": details.epoch,
        "leader": details.leader.to_string(),
        "signature_count": details.signature_count,
        "last_blockhash": details.last_blockhash.to_string(),
        "capitalization": details.capitalization,
        "accounts_lt_hash_checksum": details.lt_hash_checksum.map(|hash| hash.to_string()),
        "changed_accounts": details.accounts.len(),
    })
}

fn component_json(component: &BlockComponent) -> Value {
    json!({
        "first_shred": component.shreds.start,
        "shreds": component.shreds.len(),
        "transactions": component.signatures.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "data": BASE64_STANDARD.encode(&component.bytes),
    })
}
