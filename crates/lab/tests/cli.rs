//! Tests which command lines `validator dev` refuses, and with which error messages.
#![allow(clippy::unwrap_used)]

use {
    serde_json::Value,
    std::{fs, net::TcpListener},
    tandem_lab::harness::Bench,
};

#[test]
fn a_playground_that_cannot_start_reports_a_failure() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_tandem-lab"));
    fs::write(bench.path("something"), "").unwrap();
    bench.fails("dev --dir .", 2, &["not empty"]);
    let port = bench.port(0);
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let line = format!("dev --failover-demo --json report.json --base-port {port}");
    bench.fails(&line, 1, &["the demonstration failed", &format!("port {port}"), "--base-port"]);
    let report: Value = serde_json::from_slice(&fs::read(bench.path("report.json")).unwrap()).unwrap();
    assert_eq!(report["verdict"], "fail");
    assert!(report["failures"][0].as_str().unwrap().contains(&port.to_string()));
}

#[test]
fn the_distance_benchmark_checks_its_flags_before_it_starts_a_cluster() {
    let bench = Bench::new(env!("CARGO_BIN_EXE_tandem-lab"));
    bench.fails("distance --only mixed", 2, &["--old-validator"]);
    bench.fails("distance --old-validator absent", 2, &["absent", "no such file"]);
    for line in ["distance --only 70-owner", "distance --windows 0", "distance --rounds 0"] {
        assert_eq!(bench.run(line).status.code(), Some(2), "{line}");
    }
}
