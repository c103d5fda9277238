//! Runs `config convert`, `config show` and `--config SCRIPT`. The parser's cases are in `testdata/start-scripts.txt`.

use {std::fs, tandem_lab::harness::Bench};

const USAGE: i32 = 2;

const SCRIPT: &str = "\
export PATH=/opt/solana/bin:$PATH
export SOLANA_METRICS_CONFIG=host=https://metrics.example:8086,db=tds,u=writer,p=secret
L=/mnt/ledger
touch ran
exec taskset -c 2-31 agave-validator --identity id.json --entrypoint one.example:8001 \\
  --ledger \"$L\" --rpc-port 8899 \\";

fn bench_with(name: &str, text: &str) -> Bench {
    let bench = Bench::new(env!("CARGO_BIN_EXE_validator"));
    fs::write(bench.path(name), text).unwrap();
    bench
}

#[test]
fn a_script_is_converted_or_used_in_place_and_what_is_left_out_is_named() {
    let bench = bench_with("start.sh", SCRIPT);
    let run = |line: &str| {
        let output = bench.command(line).env_remove("SOLANA_METRICS_CONFIG").output().unwrap();
        let [printed, message] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert!(output.status.success(), "{message}");
        assert!(
            message.contains("start.sh:2: SOLANA_METRICS_CONFIG")
                && message.contains("start.sh:4: the command `touch`"),
            "{message}"
        );
        assert!(!message.contains("secret") && !printed.contains("secret"), "{message}{printed}");
        printed
    };
    fs::write(bench.path("validator.toml"), run("config convert start.sh")).unwrap();
    let converted = bench.text("config show --config validator.toml");
    assert!(converted.contains("--ledger /mnt/ledger\n") && converted.contains("--minimal-rpc-api"), "{converted}");

    // A script that is used in place goes on answering every method.
    let in_place = run("config show --config start.sh");
    let ledger = in_place.lines().find(|line| line.ends_with("--ledger /mnt/ledger")).unwrap();
    assert!(ledger.starts_with("start.sh:6 ") && !in_place.contains("--minimal-rpc-api"), "{in_place}");
    assert!(!bench.path("ran").exists());
}

#[test]
fn only_the_flags_of_agave_get_the_small_rpc_api() {
    let bench = bench_with("flags", "FLAGS=--config own.toml --rpc-port 8899\n");
    fs::write(bench.path("own.toml"), "identity = \"id.json\"\nrpc-port = 1\n").unwrap();
    assert_eq!(bench.text("config convert flags"), "identity = \"id.json\"\nrpc-port = 8899\n");
    assert_eq!(bench.text("config convert -- --rpc-port 8899"), "rpc-port = 8899\n");
    assert!(bench.text("config convert -- /bin/agave-validator --rpc-port 8899").contains("minimal-rpc-api = true"));
}

#[test]
fn whatever_has_an_equivalent_is_converted() {
    let script =
        |flags: &str| format!("#!/bin/bash\nif [[ -d /proc ]]; then S=/a; else S=/b; fi\nagave-validator {flags}\n");
    let firedancer = |keys: &str| format!("[gossip]\nport = 8001\n{keys}\n");
    for (text, parts) in [
        (script("--snapshots /s --incremental-snapshot-archive-path /i"), &["archive-path = \"/i\""][..]),
        (script("--snapshots $S"), &["snapshots = \"/a\"", "`-d /proc` is true on this machine"]),
        (script("--rpc-threads=$(nproc)"), &["`nproc` is ", "\nrpc-threads = "]),
        (script("--rpc-threads $(cat /etc/threads)"), &["rpc-threads = \"auto\""]),
        (script("--rayon-global-threads $(cat /etc/threads)"), &["# rayon-global-threads: "]),
        (script("--rpc-bigtable-timeout 180"), &["# rpc-bigtable-timeout: BigTable is not enabled"]),
        (firedancer("[snapshots]\npath = \"/s\"\nincremental_path = \"/s/\""), &["snapshots = \"/s\"\n"]),
        (firedancer("[paths]\naccounts = \"/mnt/accounts/accounts.db\""), &["accounts = [\"/mnt/accounts\"]"]),
        (firedancer("[tiles.gui]\ngui_listen_port = 80"), &["dashboard-port = 18080", "in place of 80"]),
    ] {
        let converted = bench_with("old", &text).text("config convert old");
        assert!(parts.iter().all(|part| converted.contains(part)), "{text}: {converted}");
    }
}

#[test]
fn convert_and_show_refuse_what_no_start_could_use() {
    for (flags, named) in [
        ("--enable-bigtable-ledger-upload", "--enable-bigtable-ledger-upload"),
        ("--dynamic-port-range 8000-8004", "--dynamic-port-range"),
        ("--known-validator nobody", "--known-validator"),
        ("--entrypoint one.example", "--entrypoint"),
        ("--gossip-port 8899 --rpc-port 8899", "--gossip-port"),
        ("--failover auto --known-validator nobody", "--known-validator"),
        ("--failover auto --no-voting", "--failover"),
        ("--turbo --nitro 1", "--turbo"),
    ] {
        let bench =
            bench_with("start.sh", &format!("#!/bin/sh\nexec agave-validator --identity id.json \\\n  {flags}\n"));
        for command in ["config convert start.sh", "config show --config start.sh"] {
            bench.fails(command, USAGE, &["start.sh:3: ", named]);
        }
    }
}

#[test]
fn convert_and_show_warn_about_a_part_of_a_configuration() {
    for (flags, key) in [
        ("--failover auto", "failover"),
        ("--failover auto --vote-account vote.json", "failover"),
        ("--tower-storage etcd", "tower-storage"),
        ("--tower-storage etcd --etcd-endpoint https://one.example:2379", "etcd-endpoint"),
        ("--etcd-endpoint one.example:2379 --etcd-domain-name etcd.example", "etcd-endpoint"),
        ("--etcd-cert-file cert.pem", "etcd-cert-file"),
        ("--full-snapshot-interval-slots 100", "full-snapshot-interval-slots"),
        ("--vote-account vote.json --block-engine-url https://engine.example", "block-engine-url"),
    ] {
        let bench = bench_with("start.sh", &format!("#!/bin/sh\nexec agave-validator {flags}\n"));
        for command in
            [&format!("config convert -- {flags}"), "config convert start.sh", "config show --config start.sh"]
        {
            let output = bench.run(command);
            let [printed, message] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
            assert!(output.status.success() && printed.contains(key), "{flags}: {command}: {printed}{message}");
            assert!(message.contains("warning: a start needs more flags"), "{flags}: {command}: {message}");
        }
    }
}

#[test]
fn a_start_names_all_unknown_flags_at_once() {
    let bench = bench_with("own.toml", "turbo = true\nrpc-port = 1\nnitro = 1\n");
    bench.fails("--turbo --identity id.json --nitro 1", USAGE, &["--turbo", "--nitro"]);
    bench.fails("--config own.toml", USAGE, &["own.toml:1: ", "`turbo`", "own.toml:3: ", "`nitro`"]);
}
