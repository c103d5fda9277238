//! Starts the threads that notify operators when the node's health or the identity's owner changes.

use {
    crate::config::Config, std::sync::Arc, tandem_env::exit::Failure, tandem_node_state::NodeState, tandem_notify::Node,
};

/// Starts the threads that alert operators. If no alert destination is configured, health changes are only logged.
pub fn start(config: &Config, node_state: &NodeState) -> Result<(), Failure> {
    let node = Node {
        status: Arc::downgrade(&node_state.status),
        inputs: node_state.metrics.health_inputs.clone(),
        // The machine's name in the store is `HOSTNAME:LEDGER_PATH`.
        host: config.roles.host.split(':').next().unwrap_or_default().to_owned(),
        sent_file: config.ledger.join("notified.json"),
    };
    tandem_notify::start(&config.notify, node)
        .map_err(|error| Failure::failed(format!("starting the threads for notifications: {error}")))
}
