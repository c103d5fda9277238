//! The commands that change block production on a running validator, and `validator blocks`.

use {
    crate::args::{BlockEngineArgs, BlockProductionArgs, BlocksArgs},
    serde_json::{Value, json},
    std::path::Path,
    tandem_admin::{
        client::AdminClient,
        earnings::{self, BlockEarnings, EarningsTotal, sol},
        leading::BAM_IS_NOT_SPOKEN,
    },
    tandem_env::exit::Failure,
};

/// Runs `validator set-block-engine-config`.
pub fn set_block_engine(ledger: &Path, args: &BlockEngineArgs) -> Result<(), Failure> {
    let params = json!([args.block_engine_url, args.disable_block_engine_autoconfig, args.trust_block_engine_packets]);
    change_setting(ledger, "setBlockEngineConfig", params)
}

/// Runs `validator manage-block-production`.
pub fn manage_block_production(ledger: &Path, args: &BlockProductionArgs) -> Result<(), Failure> {
    let Some(millis) = args.block_production_pacing_fill_time_millis else {
        return Err(Failure::refused("manage-block-production: there is one way to produce blocks")
            .remedy("only --block-production-pacing-fill-time-millis can be changed"));
    };
    change_setting(ledger, "manageBlockProduction", json!([null, null, null, { "fill-time-millis": millis }]))
}

/// Runs `validator set-bam-config`.
pub fn set_bam(ledger: &Path, url: Option<&str>) -> Result<(), Failure> {
    if url.is_some_and(|url| !url.is_empty()) {
        eprintln!("warning: {BAM_IS_NOT_SPOKEN}");
    }
    change_setting(ledger, "setBamUrl", json!([url]))
}

/// Runs `validator staked-nodes-overrides`. The validator reads the file, and has another working folder.
pub fn set_stake_overrides(ledger: &Path, file: &Path) -> Result<(), Failure> {
    let file = std::path::absolute(file).map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?;
    change_setting(ledger, "setStakedNodesOverrides", json!([file.to_string_lossy()]))
}

/// Replaces one kind of shred receivers, through the admin method of that kind.
pub fn set_shred_receivers(ledger: &Path, method: &str, lists: &[String]) -> Result<(), Failure> {
    change_setting(ledger, method, json!([lists.join(",")]))
}

fn change_setting(ledger: &Path, method: &str, params: Value) -> Result<(), Failure> {
    AdminClient::connect(ledger)?.call::<()>(method, params)
}

/// Runs `validator blocks`, which needs no running validator.
pub fn blocks(ledger: &Path, args: &BlocksArgs) -> Result<(), Failure> {
    if !ledger.is_dir() {
        return Err(Failure::failed(format!("there is no ledger folder {}", ledger.display()))
            .remedy("name the validator's folder with --ledger"));
    }
    let unreadable = |error| Failure::failed(format!("reading the earnings in {}: {error}", ledger.display()));
    let epochs = earnings::epochs(ledger).map_err(unreadable)?;
    let epoch = args.epoch.or(epochs.last().copied());
    let read = epoch.filter(|epoch| epochs.contains(epoch)).map(|epoch| earnings::read(ledger, epoch));
    let (blocks, bad_lines) = read.transpose().map_err(unreadable)?.unwrap_or_default();
    if bad_lines > 0 {
        eprintln!("warning: {bad_lines} lines of that epoch's file cannot be read, and are left out");
    }
    let mut total = EarningsTotal::default();
    blocks.iter().for_each(|block| total.add(block));
    match (args.format.json(), epoch) {
        (true, _) => println!("{}", json!({ "epoch": epoch, "total": total, "blocks": blocks })),
        (false, None) => println!("This machine has not made a block yet."),
        (false, Some(epoch)) if blocks.is_empty() => println!("This machine has made no block in epoch {epoch}."),
        (false, Some(epoch)) => {
            println!("{}", columns(HEADINGS.map(str::to_owned)));
            blocks.iter().for_each(|block| println!("{}", row(block)));
            println!("\nEpoch {epoch}, finalized on this machine: {}", total.summary());
        }
    }
    Ok(())
}

fn row(block: &BlockEarnings) -> String {
    let bundles = block.bundles;
    columns([
        block.slot.to_string(),
        if block.is_finalized { "finalized" } else { "skipped" }.to_owned(),
        block.transactions.to_string(),
        format!("{:.0} %", 100.0 * block.compute_units as f64 / block.compute_units_limit.max(1) as f64),
        sol(block.signature_fees),
        sol(block.priority_fees),
        sol(block.tips),
        sol(block.builder_share),
        format!("{}/{}/{}", bundles.landed, bundles.failed, bundles.expired),
    ])
}

fn columns(cells: [String; 9]) -> String {
    let padded = cells.iter().zip(HEADINGS).map(|(cell, heading)| format!("{cell:>0$}", heading.len().max(9)));
    padded.collect::<Vec<_>>().join("  ")
}

const HEADINGS: [&str; 9] = [
    "slot",
    "status",
    "txs",
    "units",
    "signature SOL",
    "priority SOL",
    "tips SOL",
    "builder SOL",
    "bundles landed/failed/expired",
];
