//! Sets up the validator's log, and writes a first line with its version, identity and cluster.

use {
    crate::args::{PublicCluster, version},
    tandem_env::exit::Failure,
    tandem_genesis::Genesis,
    tandem_node::config::Config,
    tandem_telemetry::logging,
};

/// Starts the log and writes the warnings about the configuration.
pub fn start_log(config: &Config) -> Result<(), Failure> {
    logging::start(config.log.as_deref(), &first_line(config))?;
    config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(())
}

fn first_line(config: &Config) -> String {
    let vote_account = config.vote_account.map_or("none".to_owned(), |account| account.to_string());
    let identity = config.keys.identity.pubkey();
    format!("Tandem {}, identity {identity}, vote account {vote_account}, cluster {}", version(), cluster(config))
}

fn cluster(config: &Config) -> String {
    let stored = || Genesis::load(&config.ledger).ok().map(|genesis| genesis.hash);
    match (config.expected_genesis_hash.or_else(stored), config.network.entrypoints.first()) {
        (Some(hash), _) => match PublicCluster::with_genesis_hash(&hash.to_string()) {
            Some(cluster) => format!("{} (genesis hash {hash})", cluster.settings().name),
            None => format!("with genesis hash {hash}"),
        },
        (None, Some(entrypoint)) => format!("of entrypoint {entrypoint}"),
        (None, None) => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::config::tests::Bench};

    #[test]
    fn the_first_line_names_the_cluster_as_far_as_it_is_known() {
        let bench = Bench::new();
        let line = |more| {
            let flags = format!("-l @l -i @identity.json --entrypoint 127.0.0.1:8001 {more}");
            first_line(&bench.config(&flags).unwrap())
        };
        assert!(line("--cluster testnet").contains("cluster testnet (genesis hash 4uhcVJ"));
        assert!(line("").ends_with("cluster of entrypoint 127.0.0.1:8001"));
    }
}
