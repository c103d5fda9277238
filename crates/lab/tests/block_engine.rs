//! Runs real validators with a block engine and the stand-ins for the tip programs. `ci/test` has a step for them.
#![allow(clippy::unwrap_used)]

#[path = "block_engine/beside_agave.rs"]
mod beside_agave;
#[path = "block_engine/pair.rs"]
mod pair;

use {
    serde_json::{Value, json},
    std::path::{Path, PathBuf},
    tandem_admin::rpc_client::RpcClient,
    tandem_lab::block_engine::searcher::Bundle,
    tandem_types::Slot,
};

fn validator() -> PathBuf {
    let beside = || Path::new(env!("CARGO_BIN_EXE_tandem-lab")).with_file_name("validator");
    std::env::var_os("TANDEM_VALIDATOR").map_or_else(beside, PathBuf::from)
}

/// Returns the slot of the finalized block that has the bundle. Fails if the chain has only a part of it.
fn landed_in(rpc: &RpcClient, bundle: &Bundle) -> Option<Slot> {
    let signatures = Vec::from_iter(bundle.signatures.iter().map(ToString::to_string));
    let answer: Value =
        rpc.call("getSignatureStatuses", json!([signatures, { "searchTransactionHistory": true }])).unwrap();
    let statuses = answer["value"].as_array().unwrap();
    let slot = statuses.iter().find(|status| status["confirmationStatus"] == "finalized")?["slot"].as_u64();
    assert!(statuses.iter().all(|status| status["slot"].as_u64() == slot && status["err"].is_null()), "{statuses:?}");
    slot
}
