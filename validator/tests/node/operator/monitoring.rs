//! Tests the output of `validator monitoring` with a real Prometheus that scrapes a running node.

use {super::*, tandem_lab::harness::etcd::Etcd};

#[test]
fn each_panel_of_the_dashboard_shows_something_of_a_running_node() {
    let etcd = Etcd::alone(1).unwrap();
    let mut bench = bench();
    bench.store = etcd.flags();
    bench.make_genesis("ledger", "");
    // The next port after JSON-RPC's is WebSocket's.
    let (rpc, port) = (bench.port(40), bench.port(42));
    let mut node = bench.start(&format!("+ --rpc-port {rpc} --accounts-db-read-cache-limit 290MiB,300MiB"));
    node.wait_until("it has a root", || bench.status().is_some_and(|status| status.root > 2));

    fs::write(bench.path("rules.yml"), bench.text("monitoring alerts")).unwrap();
    let config = format!(
        "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\nrule_files: [rules.yml]\n\
         scrape_configs: [{{ job_name: tandem, static_configs: [{{ targets: ['127.0.0.1:{rpc}'] }}] }}]\n"
    );
    fs::write(bench.path("prometheus.yml"), config).unwrap();
    let mut command = Command::new("prometheus");
    command.arg(format!("--config.file={}", bench.path("prometheus.yml").display()));
    command.arg(format!("--storage.tsdb.path={}", bench.path("series").display()));
    command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let mut prometheus = Process::spawn("prometheus", command, &bench.path("prometheus.log")).unwrap();
    let finds = |expression: &str| {
        let mut query = Command::new("promtool");
        query.args(["query", "instant", &format!("http://127.0.0.1:{port}"), expression]);
        let found = query.output().unwrap();
        found.status.success() && found.stdout.contains(&b'@')
    };

    let dashboard: Value = serde_json::from_str(&bench.text("monitoring dashboard")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let drawn = targets.map(|target| target["expr"].as_str().unwrap().replace("$instance", ".*"));
    // The metrics of solana-exporter's dashboards and the slot timings must have data.
    let message = [
        "tandem_vote_seconds_count{stage='record'} > 2",
        "tandem_vote_seconds_count{stage='send'} > 2",
        "tandem_block_seconds_count{stage='build'} > 2",
        "tandem_etcd_transaction_seconds_count > 2",
        "solana_validator_leader_slots_total{status='valid'} > 2",
        "solana_validator_active_stake > 0 and solana_validator_delinquent == 0",
        "tandem_disk_free_bytes{disk='accounts'} > 0",
        "tandem_disk_size_bytes{disk='etcd'} > tandem_disk_free_bytes{disk='etcd'}",
        "tandem_accounts_read_cache_limit_bytes == 300 * 1024 * 1024",
        "tandem_accounts_read_cache_hits_total > 0",
        "solana_node_is_healthy == 1",
        "solana_node_slot_height > 0",
        "ALERTS{alertname='TandemNoStandby'}",
    ];
    for expression in drawn.chain(message.map(str::to_owned)) {
        prometheus.wait_until(&expression, || finds(&expression));
    }
}
