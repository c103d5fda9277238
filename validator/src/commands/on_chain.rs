//! What the chain says of a vote account, by JSON-RPC: of a named node, or of the validator that runs here.

use {
    serde_json::{Value, json},
    std::{fs, net::SocketAddr, path::Path, time::Duration},
    tandem_admin::rpc_client::{RpcClient, RpcError},
    tandem_admin::{client::AdminClient, status::NodeStatus},
    tandem_env::exit::Failure,
    tandem_node::config::OPERATOR_RPC_PATH_FILE,
    tandem_types::{Pubkey, Slot},
};

pub struct OnChain {
    pub vote_account: Pubkey,
    /// The identity of the vote account.
    pub node: Pubkey,
    pub last_vote: Option<Slot>,
}

/// A node to ask: the one named, or the one whose ledger this is.
pub fn rpc(ledger: &Path, url: Option<&str>) -> Result<RpcClient, Failure> {
    if let Some(url) = url {
        return RpcClient::at(url).map_err(|reason| {
            Failure::usage(format!("--url {url}: {reason}")).remedy("write it as http://HOST:8899 or https://HOST")
        });
    }
    let address: Option<SocketAddr> =
        AdminClient::connect_within(ledger, ADMIN_PATIENCE)?.call("rpcAddress", json!([]))?;
    let Some(address) = address else {
        return Err(Failure::failed("the validator here has no JSON-RPC port")
            .remedy("name another node with --url http://HOST:8899, or start it with --rpc-port"));
    };
    Ok(local_rpc(ledger, address))
}

/// Returns a client for the validator that runs in `ledger`. It gets every method, even under `--minimal-rpc-api`.
pub fn local_rpc(ledger: &Path, address: SocketAddr) -> RpcClient {
    let operator_path = fs::read_to_string(ledger.join(OPERATOR_RPC_PATH_FILE)).ok();
    let client = operator_path.filter(|path| path.starts_with('/')).map(|path| format!("http://{address}{path}"));
    client.and_then(|url| RpcClient::at(&url).ok()).unwrap_or_else(|| RpcClient::new(address))
}

/// The vote account: the one named, or the running validator's, or the only one of the identity.
pub fn ask(
    ledger: &Path,
    url: Option<&str>,
    vote_account: Option<Pubkey>,
    identity: Option<&Pubkey>,
) -> Result<OnChain, Failure> {
    let rpc = rpc(ledger, url)?;
    let named = vote_account.or_else(|| running(ledger)?.vote_account?.parse().ok());
    let accounts: Value = rpc.call("getVoteAccounts", json!([])).map_err(|error: RpcError| Failure::failed(error))?;
    let all = ["current", "delinquent"].into_iter().filter_map(|kind| accounts[kind].as_array()).flatten();
    let matching = all.filter_map(read).find(|found| match named {
        Some(named) => found.vote_account == named,
        None => Some(&found.node) == identity,
    });
    matching.ok_or_else(|| {
        let whom = named.map_or_else(|| "that identity".to_owned(), |named| format!("vote account {named}"));
        Failure::failed(format!("the cluster has no staked {whom}")).remedy("check --vote-account and the node asked")
    })
}

/// The status of the validator here, if one answers.
pub fn running(ledger: &Path) -> Option<NodeStatus> {
    AdminClient::connect_within(ledger, ADMIN_PATIENCE).ok()?.call("tandemStatus", json!([])).ok()
}

fn read(account: &Value) -> Option<OnChain> {
    Some(OnChain {
        vote_account: account["votePubkey"].as_str()?.parse().ok()?,
        node: account["nodePubkey"].as_str()?.parse().ok()?,
        // An account that never voted says 0.
        last_vote: account["lastVote"].as_u64().filter(|slot| *slot > 0),
    })
}

const ADMIN_PATIENCE: Duration = Duration::from_secs(5);
