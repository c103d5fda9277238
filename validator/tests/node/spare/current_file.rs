//! Tests that an owner with a file store keeps agave's file current, which other people's switching tools rely on.

use {
    super::*,
    tandem_audit::{RecordKind, read_log},
    tandem_bls::Message,
    tandem_fence::tower::StoredTower,
    tandem_types::VersionedTransaction,
    tandem_wire::vote_tx::ParsedVote,
};

/// Reads what machine `a` has sent, and then checks that its file covers all of that. Returns the number of votes.
fn check_copy(cluster: &Cluster) -> usize {
    let mut sent = read_log(&cluster.node("a").release_log).unwrap();
    let copy = fs::read(file(cluster, "a")).unwrap();
    sent.retain(|record| record.kind != RecordKind::Shred);
    if cluster.spec.is_alpenglow() {
        let history = VoteHistory::read(&copy, &cluster.pair_identity).unwrap();
        for record in &sent {
            let shred_version = u16::from_le_bytes(*record.bytes.last_chunk().unwrap());
            let Ok(Message::Vote { vote, .. }) = Message::read(&record.bytes, shred_version) else { panic!("no vote") };
            let is_listed = history.votes.get(&vote.slot()).is_some_and(|votes| votes.contains(&vote));
            assert!(is_listed || vote.slot() < history.root, "{vote:?} is not in {history:?}");
        }
    } else {
        let last: VersionedTransaction = bincode::deserialize(&sent.last().unwrap().bytes).unwrap();
        let tower = StoredTower::decode(copy, &cluster.pair_identity).unwrap();
        assert!(tower.last_slot() >= ParsedVote::of(&last).unwrap().last_slot());
    }
    sent.len()
}

fn copy_from_a_running_and_a_killed_owner(spec: ClusterSpec) -> Result<(), Failure> {
    let spec = with_spare(spec).with("a", |node| node.log_filter("tandem_node::stages::store::vote_file=debug"));
    let mut cluster = spec.start()?;
    wait_for_votes(&mut cluster, "a")?;
    cluster.until("it has sent 60 votes", |cluster| Ok((check_copy(cluster) >= 60).then_some(())))?;
    cluster.kill("a");
    check_copy(&cluster);
    fs::copy(file(&cluster, "a"), file(&cluster, "b")).unwrap();
    take_over(&mut cluster, "b", "--require-tower")?;

    let log = cluster.node("a").read_log();
    let micros = |line: &str| line.split_once("agave's file took ")?.1.split(' ').next()?.parse::<u64>().ok();
    let mut costs = Vec::from_iter(log.lines().filter_map(micros));
    costs.sort_unstable();
    let [median, high] = [5, 9].map(|tenths| costs[costs.len() * tenths / 10]);
    println!("the file delayed {} writes: median {median} us, 90th percentile {high} us", costs.len());
    cluster.finish()
}

#[test]
fn a_copy_has_every_vote_that_was_sent() -> Result<(), Failure> {
    copy_from_a_running_and_a_killed_owner(ClusterSpec::new(VALIDATOR))
}

#[test]
fn a_copy_has_every_vote_that_was_sent_under_tower_bft() -> Result<(), Failure> {
    copy_from_a_running_and_a_killed_owner(ClusterSpec::new(VALIDATOR).tower_bft())
}
