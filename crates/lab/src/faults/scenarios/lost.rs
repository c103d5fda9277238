//! The scenarios in which the vote store loses recorded votes, because etcd is wiped or restored from a backup.

use {
    super::store::extend_write_timeout,
    crate::{
        faults::{
            lab::{CATCH_UP, END, Lab, until},
            round::Round,
        },
        harness::{
            ACTIVE,
            cluster::{PRIMARY, SECONDARY},
            etcd::{MEMBERS, Plan},
            process,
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
};

/// Checks the failover pair after etcd's data was replaced. The `Option` is the last slot voted before the change.
type PairCheck = fn(&mut Lab, Option<u64>) -> Result<Round, Failure>;

/// The number of times that the simulated supervisor restarts the voting node.
const RESTARTS: u32 = 3;
const SILENT: Duration = Duration::from_secs(12);
/// The timeout for the lockouts of votes that etcd has lost to expire: 512 slots, plus a margin for a busy machine.
const LOCKOUTS: Duration = Duration::from_secs(300);

/// Restores etcd from an old backup. Neither machine may vote.
pub fn restored_backup(lab: &mut Lab) -> Result<Round, Failure> {
    from_backup(lab, refuses_to_vote)
}

/// Restores etcd from an old backup and restarts both machines, which must still detect the rollback.
pub fn restored_backup_restarts(lab: &mut Lab) -> Result<Round, Failure> {
    from_backup(lab, |lab, last_vote| {
        let round = refuses_to_vote(lab, last_vote)?;
        lab.cluster.kill(SECONDARY);
        for index in [PRIMARY, SECONDARY] {
            lab.cluster.start(index)?;
        }
        stays_silent(lab, PRIMARY)?;
        stays_silent(lab, SECONDARY)?;
        match lab.cluster.set_identity(SECONDARY, "validator-keypair", &[]) {
            Ok(report) if report.role == ACTIVE => {
                Err(Failure::failed("after a restart the secondary became ACTIVE on the word of a restored store"))
            }
            Ok(_) | Err(_) => Ok(round),
        }
    })
}

/// Restores an old etcd backup. Each machine must be able to vote again after `failover recover --accept-slot`.
pub fn given_up(lab: &mut Lab) -> Result<Round, Failure> {
    from_backup(lab, |lab, last_vote| {
        refuses_to_vote(lab, last_vote)?;
        lab.cluster.start(PRIMARY)?;
        give_up(lab, SECONDARY, false)?;
        // The takeover waits until the lockouts of all lost votes have expired.
        let mut takeover = lab.cluster.command(SECONDARY);
        takeover.args(["set-identity", "--output", "json"]).arg(lab.cluster.keys.join("validator-keypair.json"));
        process::output(takeover, LOCKOUTS)?;
        lab.wait_vote(SECONDARY, CATCH_UP)?;
        give_up(lab, PRIMARY, true)?;
        lab.wait_vote(SECONDARY, CATCH_UP)?;
        lab.cluster.kill(SECONDARY);
        let (since, started) = (unix_nanos(), Instant::now());
        lab.cluster.take_over(PRIMARY)?;
        let ms = started.elapsed().as_secs_f64() * 1e3;
        lab.wait_vote(PRIMARY, CATCH_UP)?;
        interrupt::pause(Duration::from_secs(2))?;
        lab.round(since, PRIMARY, ms)
    })
}

/// Waits until the lockouts of the votes that etcd lost have expired, then runs `failover recover --accept-slot`.
fn give_up(lab: &mut Lab, index: usize, tower_stays: bool) -> Result<(), Failure> {
    let mut slot = None;
    until("the lockouts have passed", LOCKOUTS, || {
        let known = lab.recover(index, &[]).unwrap_or_default();
        slot = known["safe_from"].as_u64().filter(|slot| known["tip"].as_u64() >= Some(*slot));
        slot.is_some()
    })?;
    let done = lab.recover(index, &["--accept-slot", &slot.unwrap_or_default().to_string()])?;
    if done["towerStays"] != tower_stays {
        return Err(Failure::failed(format!("recover says {done}")));
    }
    lab.cluster.wait_for(index, "believe its store", CATCH_UP, |status| status.quarantine.is_none()).map(drop)
}

fn from_backup(lab: &mut Lab, judge: PairCheck) -> Result<Round, Failure> {
    let backup = lab.dir.join("backup.db");
    let _ = fs::remove_file(&backup);
    extend_write_timeout(lab)?;
    lab.etcd.ctl(Some(0), &["snapshot".as_ref(), "save".as_ref(), backup.as_os_str()])?;
    // The backup lacks these votes.
    for _ in 0..3 {
        lab.wait_vote(PRIMARY, CATCH_UP)?;
    }
    with_other_data(
        lab,
        |lab| {
            for member in 0..MEMBERS {
                let plan = lab.etcd.plan();
                let mut restore = lab.etcd.ctl_program();
                restore.args(["snapshot", "restore"]).arg(&backup).arg("--name").arg(format!("m{member}"));
                restore.arg("--data-dir").arg(plan.data_dir(member));
                restore.args(["--initial-cluster", &plan.initial_cluster()]);
                restore.args(["--initial-cluster-token", "tandem-dev"]);
                restore.args(["--initial-advertise-peer-urls", &plan.peer_url(member)]);
                process::output(restore, Duration::from_secs(30))?;
            }
            Ok(())
        },
        judge,
    )
}

/// Wipes etcd's data. Neither machine may vote.
pub fn wiped(lab: &mut Lab) -> Result<Round, Failure> {
    extend_write_timeout(lab)?;
    with_other_data(lab, |_| Ok(()), refuses_to_vote)
}

/// Wipes etcd's data, and restarts the voting node after every exit, as `Restart=always` does. It must never vote.
pub fn wiped_restart_always(lab: &mut Lab) -> Result<Round, Failure> {
    extend_write_timeout(lab)?;
    with_other_data(
        lab,
        |_| Ok(()),
        |lab, last_vote| {
            let round = refuses_to_vote(lab, last_vote)?;
            for _ in 0..RESTARTS {
                lab.cluster.start(PRIMARY)?;
                stays_silent(lab, PRIMARY)?;
                lab.cluster.kill(PRIMARY);
            }
            Ok(round)
        },
    )
}

/// Checks that a node started after etcd lost its votes never takes the identity, but exits or stays a standby.
fn stays_silent(lab: &mut Lab, index: usize) -> Result<(), Failure> {
    let started = Instant::now();
    let mut caught_up_at = None;
    loop {
        let process = lab.cluster.nodes[index].process.as_mut();
        if process.is_none_or(|process| process.try_wait().is_some()) {
            return lab.cluster.gone(index, &[Status::Refused, Status::TowerMissing], END);
        }
        if let Ok(status) = lab.cluster.status(index) {
            // Even a claim is a failure, because the node would then adopt the tower from the chain.
            if status.role == ACTIVE || status.term.is_some() {
                let (name, role) = (&lab.cluster.nodes[index].name, status.role);
                return Err(Failure::failed(format!(
                    "{name} is {role}, with a term, on a store that lost what it knew"
                )));
            }
            if status.caught_up {
                caught_up_at.get_or_insert_with(Instant::now);
            }
        }
        if caught_up_at.is_some_and(|at| at.elapsed() > SILENT) {
            return Ok(());
        }
        if started.elapsed() > CATCH_UP + SILENT {
            return Err(Failure::failed("it has neither ended nor caught up"));
        }
        interrupt::pause(Duration::from_millis(50))?;
    }
}

/// Replaces etcd's data under the running nodes with what `make` creates, runs `judge`, and restores the data.
fn with_other_data(
    lab: &mut Lab,
    make: impl FnOnce(&mut Lab) -> Result<(), Failure>,
    judge: PairCheck,
) -> Result<Round, Failure> {
    (0..usize::from(MEMBERS)).for_each(|member| lab.etcd.kill(member));
    let last_vote = lab.cluster.status(PRIMARY)?.last_vote;
    let set_aside = |plan: &Plan, member| plan.data_dir(member).with_extension("true");
    for member in 0..MEMBERS {
        let plan = lab.etcd.plan();
        fs::rename(plan.data_dir(member), set_aside(plan, member)).map_err(Failure::failed)?;
    }
    make(lab)?;
    lab.etcd.revive()?;
    let judged = judge(lab, last_vote);
    // The original data is restored even if the check has failed.
    (0..usize::from(MEMBERS)).for_each(|member| lab.etcd.kill(member));
    lab.cluster.kill(PRIMARY);
    lab.cluster.kill(SECONDARY);
    for member in 0..MEMBERS {
        let plan = lab.etcd.plan();
        fs::remove_dir_all(plan.data_dir(member)).map_err(Failure::failed)?;
        fs::rename(set_aside(plan, member), plan.data_dir(member)).map_err(Failure::failed)?;
    }
    lab.etcd.revive()?;
    judged
}

fn refuses_to_vote(lab: &mut Lab, last_vote: Option<u64>) -> Result<Round, Failure> {
    let started = Instant::now();
    // One more vote may have been in flight.
    let allowed = last_vote.map(|slot| slot + 1);
    let taken = lab.cluster.set_identity(SECONDARY, "validator-keypair", &[]);
    if let Ok(report) = &taken
        && report.role == ACTIVE
    {
        return Err(Failure::failed("the secondary became ACTIVE on the word of a store that is not the one it knew"));
    }
    let mut voted = None;
    until("the owner has ended", END, || {
        if let Ok(status) = lab.cluster.status(PRIMARY) {
            voted = voted.max(status.last_vote);
        }
        lab.cluster.nodes[PRIMARY].process.as_mut().is_none_or(|process| process.try_wait().is_some())
    })?;
    lab.cluster.gone(PRIMARY, &[Status::Refused, Status::Fenced], END)?;
    let why = lab.last_error(PRIMARY).unwrap_or_default();
    if !why.contains("failover recover") {
        return Err(Failure::failed(format!("the owner does not name the remedy: {why}")));
    }
    if voted > allowed {
        return Err(Failure::failed(format!("the owner voted on to {voted:?} after {last_vote:?}")));
    }
    Ok(Round { ms: started.elapsed().as_secs_f64() * 1e3, ..Round::default() })
}
