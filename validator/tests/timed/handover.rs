//! Tests moving the identity to the standby during its own leader window, with 80 ms of latency between etcd members.

use {
    crate::VALIDATOR,
    std::time::Duration,
    tandem_env::exit::{Failure, Status},
    tandem_lab::harness::{ClusterSpec, LIMIT, Slots, Stake, Store, until},
};

#[test]
fn the_old_owner_finishes_its_window_while_the_new_one_votes() -> Result<(), Failure> {
    let spec = ClusterSpec::new(VALIDATOR).voter("voter", Stake::percent(81)).pair(Stake::percent(19));
    let mut cluster = spec.store(Store::Cities(Duration::from_millis(80))).start()?;
    cluster.wait_for_counted_vote("primary", Slots(100))?;
    let (observer, soon) = (cluster.observer("voter"), cluster.node("voter").tip()? + 8);
    let first = observer.leader_slots(soon..soon + 1_000)?.into_iter().find(|slot| slot % 4 == 0).unwrap();
    // The command and its two calls to etcd take about two slots.
    let is_near = || cluster.node("voter").tip().ok().filter(|tip| tip + 3 >= first).ok_or_else(String::new);
    until("the window is near", LIMIT, &mut [], is_near)?;
    cluster.take_over("secondary")?;
    cluster.gone("primary", &[Status::Fenced], LIMIT)?;

    let counts = observer.count(first - 4..first + 12)?;
    assert!(counts.leader_slots_lost.is_empty() && counts.rewards_lost.is_empty(), "{counts:?}");
    let log = cluster.node("primary").read_log();
    let (_, after_handover) = log.split_once("ACTIVE -> HALT_LEAD").unwrap();
    let (while_unlocked, _) = after_handover.split_once("-> LOCKED").unwrap();
    assert!(while_unlocked.contains(&format!("bank frozen slot={} ", first + 3)), "{after_handover}");
    let history = cluster.text("secondary", "failover history")?;
    assert!(history.contains("asked for the identity (set-identity)"), "{history}");
    cluster.finish()
}
