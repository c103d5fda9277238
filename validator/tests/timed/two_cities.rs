//! Tests a failover pair with 80 ms between the etcd members, and etcd's leader at the standby's site.

use {
    serde_json::Value,
    std::{fs, path::Path, process::Command, time::Duration},
    tandem_lab::harness::process,
};

/// Despite 80 ms of etcd latency, a failover pair must produce its blocks, earn vote rewards and hand over. That
/// requires reserving leader slots before ParentReady. The limits are loose; `tandem-lab distance` measures exactly.
#[test]
fn a_pair_in_two_cities_makes_its_blocks_is_rewarded_and_hands_over() {
    let folder = tempfile::tempdir().unwrap();
    let json = folder.path().join("distance.json");
    let mut command = Command::new(Path::new(crate::VALIDATOR).with_file_name("tandem-lab"));
    command.args("distance --only 80-standby,handover-80 --windows 10 --rounds 1 --json".split(' ')).arg(&json);
    let output = process::run(command, Duration::from_secs(400)).unwrap();
    println!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "a row could not be measured, or the audit found a conflict");

    let report: Value = serde_json::from_slice(&fs::read(json).unwrap()).unwrap();
    let number = |value: &Value| value.as_u64().unwrap();
    let steady = &report["rows"][0]["figures"];
    assert_eq!(steady["chain"]["leader_slots"], 40);
    assert!(number(&steady["blocks_made"]) >= 28, "{steady}");
    let rewardable = number(&steady["chain"]["rewardable_slots"]);
    assert!(rewardable >= 28 && number(&steady["votes_rewarded"]) * 100 >= rewardable * 75, "{steady}");

    let handover = &report["rows"][1]["figures"]["handovers"][0];
    assert_eq!(handover["to"], "secondary");
    let rewards_lost = handover["chain"]["rewards_lost"].as_array().unwrap().len() as u64;
    assert!(number(&handover["chain"]["rewardable_slots"]) >= rewards_lost + 6, "{handover}");
    assert!(number(&report["rows"][1]["audit"]["shreds_checked"]) > 0);
}
