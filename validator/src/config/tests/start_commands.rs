//! Checks that `agave-validator` command lines from its documentation and from public guides are accepted unchanged.
//! The test replaces only folders and host names.

use crate::config::tests::Bench;

/// The testnet command from "Available Clusters" on docs.anza.xyz.
const ANZA_TESTNET: &str = "
    --identity validator-keypair.json
    --vote-account vote-account-keypair.json
    --known-validator 5D1fNXzvv5NjV1ysLjirC4WY92RNsVH18vjmcszZd8on
    --known-validator dDzy5SR3AXdYWVqbDEkVFdvSPCtS9ihF5kJkHCtXoFs
    --known-validator Ft5fbkqNa76vnsjYNwjDZUXoTWpP7VYm3mtsaQckQADN
    --only-known-rpc
    --ledger ledger
    --rpc-port 8899
    --dynamic-port-range 8000-8020
    --entrypoint entrypoint.testnet.solana.com:8001
    --entrypoint entrypoint2.testnet.solana.com:8001
    --expected-genesis-hash 4uhcVJyU9pJkvQyS88uRDiswHXSCkY3zQawwpjk2NsNY
    --wal-recovery-mode skip_any_corrupted_record
    --limit-ledger-size";

/// The command from "Validator Guide: Setup Node Failover" on docs.anza.xyz. Both machines start with unstaked keys.
const ANZA_FAILOVER: &str = "
    --identity identity.json
    --authorized-voter validator-keypair.json
    --vote-account vote-account-keypair.json
    --log agave-validator.log
    --ledger ledger
    --accounts accounts
    --rpc-port 8899
    --private-rpc
    --only-known-rpc
    --known-validator 7Np41oeYqPefeNQEHSv1UDhYrehxin3NStELsSKCT4K2
    --entrypoint entrypoint.mainnet-beta.solana.com:8001
    --limit-ledger-size
    --no-check-vote-account";

/// A public guide's command for a testnet node in a cluster restart.
const CLUSTER_RESTART: &str = "
    --identity identity.json
    --vote-account vote-account-keypair.json
    --authorized-voter validator-keypair.json
    --log solana-validator.log
    --accounts accounts
    --ledger ledger
    --snapshots snapshots
    --entrypoint entrypoint.testnet.solana.com:8001
    --known-validator 5D1fNXzvv5NjV1ysLjirC4WY92RNsVH18vjmcszZd8on
    --only-known-rpc
    --rpc-bind-address 127.0.0.1
    --private-rpc
    --expected-genesis-hash 4uhcVJyU9pJkvQyS88uRDiswHXSCkY3zQawwpjk2NsNY
    --dynamic-port-range 8000-8020
    --rpc-port 8899
    --wal-recovery-mode skip_any_corrupted_record
    --wait-for-supermajority 312256121
    --expected-shred-version 64475
    --expected-bank-hash 6A7U1X8WqnWRXWtqaxF15sSYHLT66j1ycBEyFigGwr2Z
    --limit-ledger-size
    --block-production-method central-scheduler
    --block-verification-method unified-scheduler
    --full-rpc-api";

/// A public guide's command for an RPC node.
const RPC_NODE: &str = "
    --identity validator-keypair.json
    --no-voting
    --ledger ledger
    --accounts accounts
    --snapshots snapshots
    --log validator.log
    --entrypoint entrypoint.mainnet-beta.solana.com:8001
    --expected-genesis-hash 5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d
    --known-validator 7Np41oeYqPefeNQEHSv1UDhYrehxin3NStELsSKCT4K2
    --only-known-rpc
    --rpc-port 8899
    --rpc-bind-address 127.0.0.1
    --private-rpc
    --full-rpc-api
    --enable-rpc-transaction-history
    --enable-extended-tx-metadata-storage
    --rpc-pubsub-enable-block-subscription
    --account-index program-id spl-token-owner spl-token-mint
    --account-index-exclude-key kinXdEcpDQeHPEuQnqmUgtYykqKGVFq6CeVX5iAHJq6
    --account-index-exclude-key TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA
    --dynamic-port-range 8000-8020
    --limit-ledger-size
    --wal-recovery-mode skip_any_corrupted_record
    --maximum-snapshot-download-abort 5
    --no-port-check";

#[test]
fn start_commands_of_agave_start_this_node() {
    let bench = Bench::new();
    for (name, key) in
        [("validator-keypair", "identity"), ("vote-account-keypair", "vote"), ("unstaked-identity", "voter")]
    {
        std::fs::copy(bench.path(&format!("{key}.json")), bench.path(&format!("{name}.json"))).expect("writable");
    }
    for command in [ANZA_TESTNET, ANZA_FAILOVER, CLUSTER_RESTART, RPC_NODE] {
        let words = command.split_whitespace().map(|word| match word.rsplit_once(".solana.com:") {
            Some((_, port)) => format!("127.0.0.1:{port}"),
            None if word.contains(".json") || ["ledger", "accounts", "snapshots"].contains(&word) => format!("@{word}"),
            None => word.to_owned(),
        });
        let line = words.collect::<Vec<_>>().join(" ");
        let config = bench.config(&line).unwrap_or_else(|failure| panic!("{line}: {failure}"));
        assert!(config.fetch.snapshots && !config.network.entrypoints.is_empty(), "{line}");
    }
}
