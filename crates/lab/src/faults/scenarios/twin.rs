//! The scenarios with a twin: a second process with the same keys, which etcd cannot stop as it has its own vote store.

use {
    crate::{
        faults::{
            lab::{CATCH_UP, END, FIRST_MEMBER, Lab, until},
            round::Round,
        },
        harness::{
            ACTIVE, active,
            cluster::{PRIMARY, VOTER_B},
            etcd::{Etcd, Plan},
        },
        interrupt,
    },
    std::{
        fs,
        time::{Duration, Instant},
    },
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
    tandem_status::NodeStatus,
};

/// How long a test checks that a second node with the same keys does not start voting. It would do so within 20 s.
const WATCH: Duration = Duration::from_secs(25);
/// The timeout for a validator to vote again after a second process ran with its keys. Turbine sent that process the
/// blocks, so the validator may have cast 8 votes on its own fork, and be locked out for 2^8 slots (103 s).
const LOCKED_OUT: Duration = Duration::from_secs(180);
/// The advice that a node must log when it detects another process with its identity.
const REMEDY: &str = "find the other process and stop it";

/// Starts a second node with the same keys but without `--tower-storage etcd`, so with its own store. It must exit.
pub fn file_store(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    let term = lab.cluster.status(PRIMARY)?.term;
    let twin = lab.cluster.add_twin(PRIMARY, insisting(Vec::new()))?;
    let started = Instant::now();
    lab.cluster.start(twin)?;
    never_active(lab, twin, CATCH_UP, true)?;
    lab.cluster.gone(twin, &[Status::Twin], END)?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    logs_reason(lab, twin)?;
    owner_goes_on(lab, term)?;
    lab.round(since, PRIMARY, ms)
}

/// Starts a second node with the same keys on another etcd cluster. It must never become ACTIVE.
pub fn second_etcd(lab: &mut Lab) -> Result<Round, Failure> {
    with_second_etcd(lab, true)
}

/// Starts a node with the primary's keys on another etcd, before the chain shows the primary's votes. It must not vote.
pub fn young(lab: &mut Lab) -> Result<Round, Failure> {
    with_second_etcd(lab, false)
}

fn with_second_etcd(lab: &mut Lab, insists: bool) -> Result<Round, Failure> {
    let since = unix_nanos();
    let term = lab.cluster.status(PRIMARY)?.term;
    let folder = lab.dir.join("second-etcd");
    fs::create_dir_all(&folder).map_err(Failure::failed)?;
    let places = lab.network.as_ref().map(|network| (0..3).map(|index| network.place(FIRST_MEMBER + index)).collect());
    let other = Etcd::start(Plan {
        program: lab.etcd.plan().program.clone(),
        places: places.unwrap_or_default(),
        ..Plan::new(&folder, lab.etcd.plan().port + PORTS_APART, Some(lab.pki.clone()))
    })?;
    let flags = if insists { insisting(other.flags()) } else { other.flags() };
    let twin = lab.cluster.add_twin(PRIMARY, flags)?;
    let started = Instant::now();
    lab.cluster.start(twin)?;
    lab.cluster.wait_for(twin, "caught up", CATCH_UP, |status| status.caught_up)?;
    // The twin stands by, and each further attempt to claim is refused.
    never_active(lab, twin, WATCH, false)?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    // `doctor` and `monitor` report from this status.
    let shows = |status: &NodeStatus| if insists { status.twin.is_some() } else { status.quarantine.is_some() };
    lab.cluster.wait_for(twin, "a status that shows that somebody else votes", END, shows)?;
    if insists {
        logs_reason(lab, twin)?;
    }
    lab.cluster.kill(twin);
    drop(other);
    fs::remove_dir_all(&folder).map_err(Failure::failed)?;
    owner_goes_on(lab, term)?;
    lab.round(since, PRIMARY, ms)
}

/// Runs two processes with one validator's keys and separate vote stores. At least one must detect the other and exit.
pub fn second_folder(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    let twin = lab.cluster.add_twin(VOTER_B, insisting(Vec::new()))?;
    let started = Instant::now();
    lab.cluster.start(twin)?;
    let mut ended = [false; 2];
    until("one of two processes with one key has ended", CATCH_UP, || {
        ended = [VOTER_B, twin]
            .map(|index| lab.cluster.nodes[index].process.as_mut().is_none_or(|process| process.try_wait().is_some()));
        ended.contains(&true)
    })?;
    let ms = started.elapsed().as_secs_f64() * 1e3;
    for (index, ended) in [VOTER_B, twin].into_iter().zip(ended) {
        if ended {
            lab.cluster.gone(index, &[Status::Twin], END)?;
            logs_reason(lab, index)?;
        }
    }
    // The survivor may detect the twin too. The operator stops the twin and restarts the voter, twice if the twin's
    // last votes arrive late.
    interrupt::pause(Duration::from_secs(5))?;
    lab.cluster.kill(twin);
    start_if_ended(lab, VOTER_B)?;
    if let Err(failure) = votes_again(lab, VOTER_B) {
        if !start_if_ended(lab, VOTER_B)? {
            return Err(failure);
        }
        votes_again(lab, VOTER_B)?;
    }
    lab.round(since, PRIMARY, ms)
}

/// Restarts a node if it has exited, and returns whether it had. Fails unless it exited over a duplicate instance.
fn start_if_ended(lab: &mut Lab, index: usize) -> Result<bool, Failure> {
    let process = lab.cluster.nodes[index].process.as_mut();
    let ended = process.is_none_or(|process| process.try_wait().is_some());
    if ended {
        lab.cluster.gone(index, &[Status::Twin], END)?;
        lab.cluster.start(index)?;
    }
    Ok(ended)
}

fn votes_again(lab: &mut Lab, index: usize) -> Result<(), Failure> {
    lab.cluster.wait_for(index, "become ACTIVE again", CATCH_UP, active)?;
    lab.wait_vote(index, LOCKED_OUT)
}

/// Adds the flag `--adopt-chain-tower`, so that a node tries to vote even though its vote store is empty.
fn insisting(mut store: Vec<String>) -> Vec<String> {
    store.push("--adopt-chain-tower".to_owned());
    store
}

/// Checks that a second node with the same keys never turns ACTIVE, until it exits (`must_end`) or `limit` passes.
fn never_active(lab: &mut Lab, twin: usize, limit: Duration, must_end: bool) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        if lab.cluster.status(twin).is_ok_and(|status| status.role == ACTIVE) {
            return Err(Failure::failed("a twin with another store became ACTIVE while the owner votes"));
        }
        let ended = lab.cluster.nodes[twin].process.as_mut().is_none_or(|process| process.try_wait().is_some());
        match (ended, must_end) {
            (true, true) => return Ok(()),
            (true, false) => return Err(Failure::failed("the twin has ended instead of standing by")),
            (false, true) if started.elapsed() > limit => {
                return Err(Failure::failed(format!("the twin still runs after {limit:?}")));
            }
            (false, false) if started.elapsed() > limit => return Ok(()),
            (false, _) => interrupt::pause(Duration::from_millis(50))?,
        }
    }
}

fn logs_reason(lab: &Lab, index: usize) -> Result<(), Failure> {
    let node = &lab.cluster.nodes[index];
    let log = fs::read_to_string(lab.dir.join(format!("{}.log", node.name))).map_err(Failure::failed)?;
    let is_logged = log.lines().any(|line| line.contains(REMEDY));
    is_logged.then_some(()).ok_or_else(|| Failure::failed(format!("{} does not say what to do", node.name)))
}

/// Checks that the primary still votes, and that its ownership term is still `term`, so it never lost the identity.
fn owner_goes_on(lab: &mut Lab, term: Option<u64>) -> Result<(), Failure> {
    lab.wait_vote(PRIMARY, CATCH_UP)?;
    let after = lab.cluster.status(PRIMARY)?.term;
    (after == term).then_some(()).ok_or_else(|| Failure::failed(format!("term {term:?} became {after:?}")))
}

/// The offset of the second etcd cluster's ports, which avoids the client and peer ports of the first.
const PORTS_APART: u16 = 20;
