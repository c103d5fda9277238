//! `validator set-log-filter`: changes the log filter of a running validator.

use {
    serde_json::json,
    std::path::Path,
    tandem_admin::client::AdminClient,
    tandem_env::exit::Failure,
    tandem_telemetry::logging::{LogFilter, SELECTS_NOTHING},
};

/// Changes the running validator's log filter, and warns if the new one selects nothing.
pub fn set_log_filter(ledger: &Path, filter: &str) -> Result<(), Failure> {
    AdminClient::connect(ledger)?.call::<()>("setLogFilter", json!([filter]))?;
    if LogFilter::parse(filter).selects_nothing {
        eprintln!("warning: the filter {filter:?} {SELECTS_NOTHING}");
    }
    Ok(())
}
