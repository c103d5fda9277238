//! Makes bundles as a searcher would.

use {
    super::tip_programs,
    serde_json::{Value, json},
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::Failure,
    tandem_types::{Hash, Keypair, Signature, Signer, Slot},
};

pub const TIP_LAMPORTS: u64 = 1_000_000;

/// A bundle's serialized transactions, and their signatures.
pub struct Bundle {
    pub transactions: Vec<Vec<u8>>,
    pub signatures: Vec<Signature>,
}

impl Bundle {
    /// Returns the slot of the finalized block that has the bundle. Fails if the chain has only a part of it.
    pub fn landed_in(&self, rpc: &RpcClient) -> Result<Option<Slot>, Failure> {
        let signatures = Vec::from_iter(self.signatures.iter().map(ToString::to_string));
        let params = json!([signatures, { "searchTransactionHistory": true }]);
        let answer: Value = rpc.call("getSignatureStatuses", params).map_err(Failure::failed)?;
        let statuses = || answer["value"].as_array().into_iter().flatten();
        let Some(finalized) = statuses().find(|it| it["confirmationStatus"] == "finalized") else { return Ok(None) };
        if statuses().all(|status| status["slot"] == finalized["slot"] && status["err"].is_null()) {
            return Ok(finalized["slot"].as_u64());
        }
        Err(Failure::failed(format!("the chain has a part of a bundle: {answer}")))
    }
}

/// Returns a bundle of three dependent transfers: `payer` funds a new account, that account pays the tip, and it then
/// sends the rest back. The transfer at index `failing`, if given, fails for lack of funds.
pub fn bundle(payer: &Keypair, blockhash: Hash, failing: Option<usize>) -> Bundle {
    const FUNDS: u64 = 10 * TIP_LAMPORTS;
    const FEE: u64 = 5_000;
    let account = Keypair::new();
    let tip_account = tip_programs::programs().tip_accounts[usize::from(account.pubkey().as_ref()[0] % 8)];
    let steps = [
        (payer, account.pubkey(), FUNDS),
        (&account, tip_account, TIP_LAMPORTS),
        (&account, payer.pubkey(), FUNDS - TIP_LAMPORTS - 2 * FEE),
    ];
    let transfer = |(position, (from, to, lamports))| {
        let lamports = if failing == Some(position) { u64::MAX } else { lamports };
        let transaction = solana_system_transaction::transfer(from, &to, lamports, blockhash);
        (bincode::serialize(&transaction).expect("invariant: a transfer serializes"), transaction.signatures[0])
    };
    let (transactions, signatures) = steps.into_iter().enumerate().map(transfer).unzip();
    Bundle { transactions, signatures }
}

/// Returns the newest confirmed blockhash, if the node answers.
pub fn blockhash(rpc: &RpcClient) -> Option<Hash> {
    let answer: Value = rpc.call("getLatestBlockhash", json!([{ "commitment": "confirmed" }])).ok()?;
    answer["value"]["blockhash"].as_str()?.parse().ok()
}
