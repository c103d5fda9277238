//! The scenarios in which the network fails between running processes.

use {
    super::{machine::taken_over, scenario::RESUME_TIME_MAX},
    crate::{
        faults::{
            lab::{CATCH_UP, END, FIRST_MEMBER, Lab},
            round::Round,
        },
        harness::{
            cities::PRIMARY_CITY,
            cluster::{PRIMARY, SECONDARY, VOTER_A, VOTER_B},
            etcd::MEMBERS,
            network::Cut,
        },
        interrupt,
        measure::slot_of_shred,
    },
    std::time::{Duration, Instant},
    tandem_audit::{Record, RecordKind, read_log},
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
};

/// The `--etcd-write-timeout`, plus time for the process to exit.
const WRITE_TIMEOUT_AND_END: Duration = Duration::from_secs(10);
/// How many slots beyond its tip a node may have reserved leader slots in etcd. These are six leader windows: it
/// reserves four ahead, the reserved window is the fifth, and the sixth allows for a slightly stale reading of the tip.
const CLAIMED_AHEAD_SLOTS: u64 = 6 * 4;

/// Rejects the voting node's packets to etcd. The voting node must exit, and the secondary takes over.
pub fn etcd_refused(lab: &mut Lab) -> Result<Round, Failure> {
    lab.cut_from_etcd(PRIMARY, Cut::Refused)?;
    replace_owner_without_etcd(lab)
}

/// Silently drops the voting node's packets to etcd. The voting node must exit, and the secondary takes over.
pub fn etcd_dropped(lab: &mut Lab) -> Result<Round, Failure> {
    lab.cut_from_etcd(PRIMARY, Cut::Dropped)?;
    replace_owner_without_etcd(lab)
}

/// Drops only etcd's answers to the voting node, so a write may take effect without that node learning of it.
pub fn etcd_answers_dropped(lab: &mut Lab) -> Result<Round, Failure> {
    let network = lab.network.as_ref().ok_or_else(|| Failure::failed("no network namespaces"))?;
    (0..usize::from(MEMBERS)).try_for_each(|member| network.cut_one_way(FIRST_MEMBER + member, PRIMARY))?;
    replace_owner_without_etcd(lab)
}

/// Lets the secondary take over from a primary that is cut off from etcd. After that, the primary may send no votes,
/// and blocks only for the leader slots that it had reserved in etcd before.
fn replace_owner_without_etcd(lab: &mut Lab) -> Result<Round, Failure> {
    // The admin socket must answer while the owner waits for the vote store.
    let asked = Instant::now();
    let status = lab.cluster.status(PRIMARY)?;
    if asked.elapsed() > Duration::from_secs(1) {
        return Err(Failure::failed(format!("the cut off owner took {:?} to answer", asked.elapsed())));
    }
    let since = unix_nanos();
    let round = taken_over(lab, since)?;
    lab.cluster.gone(PRIMARY, &[Status::StoreLost, Status::Fenced], lab.with_store_delay(WRITE_TIMEOUT_AND_END))?;
    // After the takeover, the old owner may only make the blocks that it had claimed before the cut. The audit of the
    // round checks that the new owner made none for the same slots.
    let last_claimed = status.tip.max(status.cluster_tip) + CLAIMED_AHEAD_SLOTS;
    let was_claimed = |record: &Record| {
        record.kind == RecordKind::Shred && slot_of_shred(&record.bytes).is_some_and(|slot| slot <= last_claimed)
    };
    let taken_at = since + (round.ms * 1e6) as u64;
    let log = read_log(&lab.cluster.nodes[PRIMARY].release_log).map_err(Failure::failed)?;
    match log.iter().filter(|record| record.unix_nanos > taken_at && !was_claimed(record)).count() {
        0 => Ok(round),
        late => {
            Err(Failure::failed(format!("the old owner released {late} votes or unclaimed shreds after the takeover")))
        }
    }
}

/// Cuts the voting node off from etcd's leader. It must keep voting through another member.
pub fn one_member_dropped(lab: &mut Lab) -> Result<Round, Failure> {
    let leader = lab.etcd.leader()?;
    let since = unix_nanos();
    let started = Instant::now();
    lab.cut(PRIMARY, FIRST_MEMBER + leader, Cut::Dropped)?;
    if !lab.round_trip.is_zero() {
        // In two cities the owner talks to the member beside it, and would not notice the first cut.
        lab.cut(PRIMARY, FIRST_MEMBER + PRIMARY_CITY, Cut::Dropped)?;
    }
    let limit = lab.with_store_delay(RESUME_TIME_MAX);
    lab.wait_vote(PRIMARY, limit)?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    lab.wait_vote(PRIMARY, limit)?;
    interrupt::pause(Duration::from_secs(2))?;
    lab.round(since, PRIMARY, ms)
}

/// Hands over while the two machines can reach etcd but not each other.
pub fn nodes_cut(lab: &mut Lab) -> Result<Round, Failure> {
    lab.cut(PRIMARY, SECONDARY, Cut::Dropped)?;
    let since = unix_nanos();
    let round = taken_over(lab, since)?;
    lab.cluster.gone(PRIMARY, &[Status::Fenced], END)?;
    Ok(round)
}

/// Cuts the voting node off from all hosts, lets the secondary take over, and heals the network.
pub fn isolated(lab: &mut Lab) -> Result<Round, Failure> {
    for other in [VOTER_A, VOTER_B, SECONDARY] {
        lab.cut(PRIMARY, other, Cut::Dropped)?;
    }
    lab.cut_from_etcd(PRIMARY, Cut::Dropped)?;
    let since = unix_nanos();
    let round = taken_over(lab, since)?;
    if let Some(network) = &lab.network {
        network.heal()?;
    }
    lab.cluster.gone(PRIMARY, &[Status::StoreLost, Status::Fenced], END)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    Ok(round)
}
