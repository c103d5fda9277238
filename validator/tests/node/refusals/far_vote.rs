//! Tests that one validly signed vote for a slot far in the future does not move our estimate of the cluster's tip.

use {
    super::*,
    tandem_identity::read_keypair_file,
    tandem_lab::harness::small_voter::SmallVoter,
    tandem_types::{Signer, Slot},
};

const FAR: Slot = 400;

#[test]
fn one_signed_vote_for_a_far_slot_changes_nothing() {
    let bench = empty_bench();
    // A small voter, whose node never runs, has its tenth of the stake.
    bench.make_genesis(
        "ledger",
        "--tower-bft --bootstrap-validator @si.json @sv.json @ss.json \
         --bootstrap-validator-stake-lamports 9000000000000 --bootstrap-validator-stake-lamports 1000000000000",
    );
    let mut node = bench.start("");
    node.wait_until("it confirms blocks", || confirmed(&bench) > Some(1));
    let small = SmallVoter {
        node: read_keypair_file(&bench.path("si.json")).unwrap(),
        account: read_keypair_file(&bench.path("sv.json")).unwrap().pubkey(),
    };
    let contact = bench.json("-l @ledger contact-info");
    let address = |name: &str| -> SocketAddr { contact[name].as_str().unwrap().parse().unwrap() };

    let received = |name: &str| counter(&bench, name).unwrap_or_default();
    small.send_to_vote_ports(FAR, &[address("tpu_vote")]).unwrap();
    let version = contact["shred_version"].as_u64().and_then(|version| u16::try_from(version).ok()).unwrap();
    small.gossip(FAR + 1, version, &[address("gossip")]).unwrap();
    node.wait_until("the vote has reached it by gossip", || received("gossip_votes") > 0);
    // The node sends its own votes to that port too.
    node.wait_until("the vote has reached its port", || received("vote_port_received") > received("votes_released"));

    // The node updates the cluster's tip many times per second.
    for _ in 0..10 {
        let status = bench.status().unwrap();
        let (tip, cluster) = (status.tip, status.cluster_tip);
        assert!(
            cluster < FAR && cluster <= tip + 8,
            "a tenth of the stake named slot {FAR}: tip {tip}, cluster {cluster}"
        );
        assert!(status.caught_up, "{status:?}");
        thread::sleep(Duration::from_millis(200));
    }
    let window = bench.run(
        "-l @ledger wait-for-restart-window --min-idle-time 0 --max-delinquent-stake 50 --timeout 3 --output json",
    );
    let message = String::from_utf8_lossy(&window.stdout);
    assert!(!message.contains("not healthy"), "{message}");
}
