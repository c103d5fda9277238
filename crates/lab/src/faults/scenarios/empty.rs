//! The scenarios in which a machine has an empty ledger, an empty vote store, or no contact with the cluster.

use {
    crate::{
        faults::{
            lab::{CATCH_UP, END, Lab, until},
            round::Round,
        },
        harness::{
            self, ACTIVE, active,
            cluster::{PRIMARY, SECONDARY, VOTER_A, VOTER_B},
            network::Cut,
            standing_by,
        },
        interrupt,
    },
    rustix::process::Signal,
    serde_json::json,
    std::{
        collections::BTreeSet,
        thread,
        time::{Duration, Instant},
    },
    tandem_audit::{RecordKind, read_log, skipped_slot, slot_of_vote},
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
};

/// How long a test checks that a node does not start voting. It is longer than any delay before a node would.
const WATCH: Duration = Duration::from_secs(25);
const MOVES_ON: Duration = Duration::from_secs(5);
/// The most slots that a node may be behind when it starts to vote: its own limit of 8, plus 2 for measuring error.
const NEAR: u64 = 10;

/// Restarts the primary with an empty ledger and an intact vote store. It must catch up before taking the identity.
pub fn ledger(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    lab.end(PRIMARY)?;
    lab.cluster.empty_ledger(PRIMARY)?;
    interrupt::pause(MOVES_ON)?;
    lab.cluster.start(PRIMARY)?;
    let started = Instant::now();
    lab.cluster.wait_for(PRIMARY, "caught up and claimed the identity by itself", CATCH_UP, active)?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    // Another node supplies the cluster's tip, because a node without peers takes its own tip for it.
    let (own, other) = (lab.cluster.status(PRIMARY)?, lab.cluster.status(VOTER_A)?);
    if own.tip + NEAR < other.tip {
        let what = format!("it became ACTIVE at slot {}, and the cluster is at {}", own.tip, other.tip);
        return Err(Failure::failed(what));
    }
    lab.wait_vote(PRIMARY, CATCH_UP)?;
    let skipped = skipped_blocks(lab, since, other.root)?;
    if !skipped.is_empty() {
        return Err(Failure::failed(format!(
            "it says Skip for slots whose blocks the others had made final: {skipped:?}"
        )));
    }
    lab.round(since, PRIMARY, ms)
}

/// Returns the confirmed blocks up to slot `until` that the primary has voted to skip since the time `since`.
fn skipped_blocks(lab: &Lab, since: u64, until: u64) -> Result<Vec<u64>, Failure> {
    let released = read_log(&lab.cluster.nodes[PRIMARY].release_log).map_err(Failure::failed)?;
    let voted = released.iter().filter(|record| record.kind == RecordKind::AlpenglowVote && record.unix_nanos >= since);
    let skipped: BTreeSet<u64> = voted.filter_map(|record| skipped_slot(&record.bytes)).collect();
    let Some(first) = skipped.first().filter(|first| **first <= until) else { return Ok(Vec::new()) };
    let range = json!([first, until, { "commitment": "confirmed" }]);
    let blocks: Vec<u64> = lab.cluster.rpc(VOTER_A).call("getBlocks", range).map_err(Failure::failed)?;
    Ok(blocks.into_iter().filter(|slot| skipped.contains(slot)).collect())
}

/// Stops the failover pair, and wipes etcd and the primary's ledger. With its last vote unknown, it must not vote.
pub fn everything(lab: &mut Lab) -> Result<Round, Failure> {
    lab.end(PRIMARY)?;
    replaced(lab)
}

/// Kills the failover pair, wipes etcd and the primary's ledger, and restarts the primary with `--adopt-chain-tower`.
pub fn everything_adopting(lab: &mut Lab) -> Result<Round, Failure> {
    lab.cluster.kill(PRIMARY);
    lab.cluster.nodes[PRIMARY].changes.insert("--adopt-chain-tower", None);
    replaced(lab)
}

fn replaced(lab: &mut Lab) -> Result<Round, Failure> {
    lab.cluster.kill(SECONDARY);
    let last_vote = last_signed_vote(lab)?;
    lab.etcd.lose_all()?;
    lab.cluster.empty_ledger(PRIMARY)?;
    lab.cluster.start(PRIMARY)?;
    stays_silent(lab)?;
    let started = Instant::now();
    if lab.setup == crate::faults::setup::Setup::Weighty && lab.is_alpenglow {
        // The operator finds the last vote in the monitoring system.
        let last_vote = last_vote.ok_or_else(|| Failure::failed("the release logs have no vote"))?;
        // The command is refused until the node has watched the halted cluster for long enough.
        harness::until("the last vote is believed", END, &mut [], || {
            lab.recover(PRIMARY, &["--last-vote", &last_vote.to_string()]).map_err(|refusal| refusal.to_string())
        })?;
        lab.cluster.take_over(PRIMARY)?;
        lab.wait_vote(PRIMARY, CATCH_UP)?;
        let root = lab.cluster.status(VOTER_A)?.root;
        lab.cluster.wait_for(VOTER_A, "root blocks again", CATCH_UP, |status| status.root > root)?;
    }
    Ok(Round { ms: started.elapsed().as_secs_f64() * 1e3, ..Round::default() })
}

/// Returns the newest slot for which the failover pair has signed an Alpenglow vote, to be passed as `--last-vote`.
///
/// It does not ask the vote store, which after a crash may hold a newer vote that was never signed. Given that slot,
/// the node would never vote in it, and a cluster that needs its stake would halt.
fn last_signed_vote(lab: &Lab) -> Result<Option<u64>, Failure> {
    let mut newest = None;
    for machine in [PRIMARY, SECONDARY] {
        let released = read_log(&lab.cluster.nodes[machine].release_log).map_err(Failure::failed)?;
        let votes = released.iter().filter(|record| record.kind == RecordKind::AlpenglowVote);
        newest = newest.max(votes.filter_map(|record| slot_of_vote(&record.bytes)).max());
    }
    Ok(newest)
}

fn stays_silent(lab: &mut Lab) -> Result<(), Failure> {
    let started = Instant::now();
    while started.elapsed() < WATCH {
        let status = lab.cluster.status(PRIMARY);
        if status.is_ok_and(|status| status.role == ACTIVE) {
            return Err(Failure::failed("it votes, and nobody knows what its identity has voted before"));
        }
        if lab.cluster.nodes[PRIMARY].process.as_mut().is_none_or(|process| process.try_wait().is_some()) {
            return Err(Failure::failed("it has ended instead of standing by"));
        }
        interrupt::pause(Duration::from_millis(50))?;
    }
    if !lab.has_logged(PRIMARY, "failover recover") && !lab.has_logged(PRIMARY, "earlier votes may be unknown") {
        return Err(Failure::failed("it does not say why it does not vote, and what to do"));
    }
    Ok(())
}

/// Cuts the standby off from all validators. It must report that its distance from the cluster's tip is unknown.
pub fn deaf(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    for other in [VOTER_A, VOTER_B, PRIMARY] {
        lab.cut(SECONDARY, other, Cut::Dropped)?;
    }
    let ms = until("the standby says that it does not know where the cluster is", END, || {
        lab.cluster.status(SECONDARY).is_ok_and(|status| status.slots_behind.is_none() && !status.caught_up)
    })?;
    interrupt::pause(MOVES_ON)?;
    if let Some(network) = &lab.network {
        network.heal()?;
    }
    lab.cluster.wait_for(SECONDARY, "caught up again", CATCH_UP, standing_by)?;
    lab.round(since, PRIMARY, ms)
}

/// Pauses the voting node, lets the standby take over, and sends `set-identity` to the paused node as it resumes. That
/// node must notice the takeover and exit, instead of answering that it is still ACTIVE.
pub fn woken_by_set_identity(lab: &mut Lab) -> Result<Round, Failure> {
    let term = lab.cluster.status(PRIMARY)?.term;
    let since = unix_nanos();
    lab.cluster.signal(PRIMARY, Signal::STOP);
    let round = super::machine::taken_over(lab, since)?;
    let cluster = &lab.cluster;
    let asked = thread::scope(|scope| {
        let asked = scope.spawn(|| cluster.set_identity(PRIMARY, "validator-keypair", &[]));
        thread::sleep(Duration::from_millis(500));
        cluster.signal(PRIMARY, Signal::CONT);
        asked.join()
    });
    if let Ok(Ok(report)) = asked
        && report.role == ACTIVE
        && report.term <= term
    {
        return Err(Failure::failed("it said that it is ACTIVE, by a term that was over"));
    }
    lab.cluster.gone(PRIMARY, &[Status::Fenced], END)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    Ok(round)
}
