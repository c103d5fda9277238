//! Sends a transaction over JSON-RPC as a wallet does, and waits until it has landed.

use {
    super::{Cluster, until},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::{Value, json},
    solana_transaction::Transaction,
    solana_vote_interface::{
        instruction::authorize,
        state::{VoteAuthorize, VoterWithBLSArgs},
    },
    std::time::Duration,
    tandem_admin::rpc_client::RpcClient,
    tandem_env::exit::Failure,
    tandem_types::{Hash, Keypair, Pubkey, Signer},
};

/// Sends the transaction that `signed` builds from a recent blockhash, and waits for it. Fails if the transaction does.
pub fn send(rpc: &RpcClient, signed: impl FnOnce(Hash) -> Transaction) -> Result<(), Failure> {
    let ask = |method: &str, params: Value| rpc.call::<Value>(method, params).map_err(Failure::failed);
    let hash = ask("getLatestBlockhash", json!([{ "commitment": "processed" }]))?;
    let hash = hash["value"]["blockhash"].as_str().and_then(|hash| hash.parse().ok());
    let transaction = signed(hash.ok_or_else(|| Failure::failed("no blockhash"))?);
    let bytes = bincode::serialize(&transaction).map_err(Failure::failed)?;
    let options = json!({ "encoding": "base64", "preflightCommitment": "processed" });
    let signature = ask("sendTransaction", json!([BASE64_STANDARD.encode(bytes), options]))?;
    let landed = until("the transaction has landed", Duration::from_secs(60), &mut [], || {
        let found = ask("getSignatureStatuses", json!([[signature]])).map_err(|failure| failure.to_string())?;
        Some(found["value"][0].clone()).filter(|status| !status.is_null()).ok_or_else(String::new)
    })?;
    match &landed["err"] {
        Value::Null => Ok(()),
        error => Err(Failure::failed(format!("the transaction failed: {error}"))),
    }
}

/// Gives the failover pair's vote account a new authorized voter, as `solana vote-authorize-voter-checked` does. The
/// change takes effect two epochs later.
pub fn authorize_voter(cluster: &Cluster, new_voter: &Keypair) -> Result<(), Failure> {
    let (voter, account) = (cluster.keypair("validator-keypair")?, cluster.vote_account);
    let kind = if cluster.spec.is_alpenglow() { with_bls_key(new_voter, &account)? } else { VoteAuthorize::Voter };
    send(&cluster.reference().rpc(), |hash| {
        let change = authorize(&account, &voter.pubkey(), &new_voter.pubkey(), kind);
        Transaction::new_signed_with_payer(&[change], Some(&voter.pubkey()), &[&voter], hash)
    })
}

/// Derives the voter's BLS key, and adds the proof of its possession (SIMD-0387).
fn with_bls_key(voter: &Keypair, account: &Pubkey) -> Result<VoteAuthorize, Failure> {
    let key = solana_bls_signatures::Keypair::derive_from_signer(voter, b"alpenglow").map_err(Failure::failed)?;
    let proof = key.proof_of_possession(Some(&[b"ALPENGLOW".as_slice(), account.as_ref()].concat()));
    Ok(VoteAuthorize::VoterWithBLS(VoterWithBLSArgs {
        bls_pubkey: key.public.to_bytes_compressed(),
        bls_proof_of_possession: proof.to_bytes_compressed(),
    }))
}
