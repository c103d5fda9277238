//! Keeps log filters working that name a module by the path it had in an earlier release.

use {std::collections::BTreeMap, tracing_subscriber::filter::LevelFilter};

/// Returns each moved module's log level, from the filter target that best matches its current or former path.
pub(super) fn levels(targets: &BTreeMap<String, LevelFilter>) -> Vec<(&'static str, LevelFilter)> {
    let level = |module| {
        let matches = targets.iter().filter_map(|(target, level)| Some((closeness(target, module)?, *level)));
        matches.max_by_key(|(closeness, _)| *closeness).map(|(_, level)| (module, level))
    };
    MOVED_MODULES.iter().filter_map(|(module, _)| level(*module)).collect()
}

/// Returns a sort key for how well a log filter's `target` matches `module`, or `None` if it does not. More path
/// segments rank higher, then a match of the module's current path over its former one, then a longer target.
pub(super) fn closeness(target: &str, module: &str) -> Option<(usize, bool, usize)> {
    let former = MOVED_MODULES.iter().find(|row| row.0 == module).map_or(module, |row| row.1);
    // Only whole segments select a new path, or else `tandem_node` would begin to select `tandem_node_state`.
    let is_current = module.strip_prefix(target).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
    (is_current || former.starts_with(target)).then(|| (target.matches("::").count(), is_current, target.len()))
}

/// The current and the former path of each module that logs and has moved, sorted by the current path.
pub(super) const MOVED_MODULES: &[(&str, &str)] = &[
    ("tandem_accounts::disk::secondary::maintenance", "tandem_accounts::disk::secondary::upkeep"),
    ("tandem_accounts::disk::secondary::section", "tandem_accounts::disk::secondary::saved"),
    ("tandem_admin::term_reporter", "tandem_node::wiring::dashboard::terms"),
    ("tandem_block_processor", "tandem_state"),
    ("tandem_block_processor::create_snapshot", "tandem_state::create_snapshot"),
    ("tandem_block_processor::first_bank", "tandem_state::first"),
    ("tandem_block_processor::stored_state", "tandem_state::kept"),
    ("tandem_bootstrap::gossip_spy", "tandem_bootstrap::listen"),
    ("tandem_dashboard", "tandem_node::wiring::dashboard"),
    ("tandem_failover::leader", "tandem_failover::lead"),
    ("tandem_failover::leader_authority", "tandem_failover::rights"),
    ("tandem_failover::voting", "tandem_failover::promise"),
    ("tandem_failover::voting::votes", "tandem_failover::promise::votes"),
    ("tandem_fence::client", "tandem_tower_storage::store::retry"),
    ("tandem_ledger::blockstore", "tandem_ledger::ledger"),
    ("tandem_ledger::cleanup", "tandem_ledger::limit"),
    ("tandem_node::leader_context", "tandem_node::leading"),
    ("tandem_node::services", "tandem_node::wiring"),
    ("tandem_node::services::disks", "tandem_node::wiring::disks"),
    ("tandem_node::services::grpc", "tandem_node::wiring::grpc"),
    ("tandem_node::services::metrics_port", "tandem_node::wiring::metrics_port"),
    ("tandem_node::services::pair", "tandem_node::wiring::pair"),
    ("tandem_node::services::relay", "tandem_node::wiring::relay"),
    ("tandem_node::services::stranded", "tandem_node::wiring::stranded"),
    ("tandem_node::services::systemd", "tandem_node::wiring::service"),
    ("tandem_node::stages::replay::progress_meter", "tandem_node::stages::replay::pace"),
    ("tandem_node::stages::role::background_requests", "tandem_node::stages::role::errands"),
    ("tandem_node::stages::voting", "tandem_node::stages::promise"),
    ("tandem_node::stages::votor::stage_io", "tandem_node::stages::votor::wires"),
    ("tandem_node::startup", "tandem_node::wiring"),
    ("tandem_node::startup::announce", "tandem_node::wiring::announce"),
    ("tandem_node::startup::chain", "tandem_node::wiring::chain"),
    ("tandem_node::startup::features", "tandem_node::wiring::features"),
    ("tandem_node::startup::file_limits", "tandem_node::wiring::files"),
    ("tandem_node::startup::first_bank", "tandem_node::wiring::start"),
    ("tandem_node::startup::first_bank::accounts", "tandem_node::wiring::start::accounts"),
    ("tandem_node::startup::last_seen_file", "tandem_node::wiring::memory"),
    ("tandem_node::startup::restart", "tandem_node::wiring::restart"),
    ("tandem_node::startup::roles", "tandem_node::wiring::roles"),
    ("tandem_node::startup::runtime", "tandem_node::wiring::runtime"),
    ("tandem_node::startup::store", "tandem_node::wiring::store"),
    ("tandem_node_state::influx", "tandem_views::influx"),
    ("tandem_node_state::leader_slots", "tandem_views::leader_slots"),
    ("tandem_node_state::problems", "tandem_views::problems"),
];
