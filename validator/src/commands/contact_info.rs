//! The command `validator contact-info`.

use {
    crate::args::OutputFormat,
    serde_json::{Value, json},
    std::path::Path,
    tandem_admin::client::AdminClient,
    tandem_env::exit::Failure,
};

/// Prints the identity and the addresses that the running validator announces in gossip.
pub fn contact_info(ledger: &Path, format: OutputFormat) -> Result<(), Failure> {
    let contact: Value = AdminClient::connect(ledger)?.call("contactInfo", json!([]))?;
    if format.json() {
        println!("{contact}");
        return Ok(());
    }
    for (name, key) in LINES {
        let value = &contact[key];
        println!("{name}: {}", value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    }
    // The port exists only under Alpenglow.
    if let Some(address) = contact["alpenglow"].as_str() {
        println!("Alpenglow Votes: {address}");
    }
    Ok(())
}

const LINES: [(&str, &str); 11] = [
    ("Identity", "id"),
    ("Gossip", "gossip"),
    ("TVU", "tvu"),
    ("TPU", "tpu"),
    ("TPU Forwards", "tpu_forwards"),
    ("TPU Votes", "tpu_vote"),
    ("RPC", "rpc"),
    ("RPC Pubsub", "rpc_pubsub"),
    ("Serve Repair", "serve_repair"),
    ("Last Updated Timestamp", "last_updated_timestamp"),
    ("Shred Version", "shred_version"),
];
