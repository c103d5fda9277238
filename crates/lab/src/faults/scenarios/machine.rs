//! The scenarios in which a validator is killed or paused, has a wrong clock, or has a full disk.

use {
    crate::{
        faults::{
            lab::{CATCH_UP, END, Lab},
            round::Round,
        },
        harness::{
            cluster::{PRIMARY, SECONDARY},
            process, standing_by,
        },
        interrupt,
    },
    rustix::process::Signal,
    std::{process::Command, time::Duration},
    tandem_env::{
        exit::{Failure, Status},
        unix_nanos,
    },
};

/// Kills the voting node, and lets the secondary take over.
pub fn kill(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    lab.cluster.kill(PRIMARY);
    taken_over(lab, since)
}

/// Pauses the voting node while the standby takes over. When it resumes, it must notice that and exit.
pub fn pause(lab: &mut Lab) -> Result<Round, Failure> {
    let since = unix_nanos();
    lab.cluster.signal(PRIMARY, Signal::STOP);
    let round = taken_over(lab, since)?;
    lab.cluster.signal(PRIMARY, Signal::CONT);
    lab.cluster.gone(PRIMARY, &[Status::Fenced], END)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    Ok(round)
}

/// Hands over to a secondary whose clock is ten seconds ahead.
pub fn clock_ahead(lab: &mut Lab) -> Result<Round, Failure> {
    skewed(lab, "+10s")
}

/// Hands over to a secondary whose clock is ten seconds behind.
pub fn clock_behind(lab: &mut Lab) -> Result<Round, Failure> {
    skewed(lab, "-10s")
}

/// Hands over to a secondary whose clock is off by `offset`. That must be under 15 s, or gossip ignores the node.
fn skewed(lab: &mut Lab, offset: &str) -> Result<Round, Failure> {
    lab.end(SECONDARY)?;
    // Only the library is used. The `faketime` program would be the validator's parent, and not take it down on exit.
    let mut ask = Command::new("faketime");
    ask.args(["-f", offset, "printenv", "LD_PRELOAD"]);
    let library = process::output(ask, Duration::from_secs(5))?;
    // Only the wall clock is shifted. A shifted monotonic clock would add the offset to every timed wait.
    let library = format!("LD_PRELOAD={}", library.trim());
    lab.cluster.nodes[SECONDARY].place.wrapper =
        vec!["env".to_owned(), library, format!("FAKETIME={offset}"), "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned()];
    lab.cluster.start(SECONDARY)?;
    lab.cluster.wait_for(SECONDARY, "caught up with a wrong clock", CATCH_UP, standing_by)?;
    let report = lab.cluster.take_over(SECONDARY)?;
    lab.cluster.gone(PRIMARY, &[Status::Fenced], END)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    // The release log has the shifted clock, so the time of the first vote is meaningless.
    Ok(Round { ms: report.ms, ..Round::default() })
}

/// Fills the voting node's disk, and lets the secondary take over.
pub fn disk_full(lab: &mut Lab) -> Result<Round, Failure> {
    lab.fill_disk()?;
    // The owner needs a moment to hit the full disk.
    interrupt::pause(Duration::from_secs(3))?;
    let since = unix_nanos();
    let round = taken_over(lab, since)?;
    lab.cluster.kill(PRIMARY);
    Ok(round)
}

/// Lets the secondary take over, waits for its vote, and measures the downtime from `since` (Unix nanoseconds).
pub fn taken_over(lab: &mut Lab, since: u64) -> Result<Round, Failure> {
    let report = lab.cluster.take_over(SECONDARY)?;
    lab.wait_vote(SECONDARY, CATCH_UP)?;
    interrupt::pause(Duration::from_secs(2))?;
    lab.round(since, SECONDARY, report.ms)
}
