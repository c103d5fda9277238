//! Waits for a condition on child processes, with a timeout.

use {
    super::process::Process,
    crate::{REPORT_EVERY, interrupt},
    std::time::{Duration, Instant},
    tandem_env::exit::Failure,
};

/// Polls `probe` until it returns `Ok`; its `Err` describes the current state. Fails after `limit`, or if a process in
/// `watched` exits. A failure names `what` and prints the ends of the logs.
pub fn until<T>(
    what: &str,
    limit: Duration,
    watched: &mut [&mut Process],
    mut probe: impl FnMut() -> Result<T, String>,
) -> Result<T, Failure> {
    let started = Instant::now();
    let mut logged_at = started;
    loop {
        let seen = match probe() {
            Ok(found) => return Ok(found),
            Err(seen) if seen.is_empty() => what.to_owned(),
            Err(seen) => format!("{what} ({seen})"),
        };
        for process in watched.iter_mut() {
            if let Some(status) = process.try_wait() {
                println!("{}", process.log_tail(LOG_LINES));
                return Err(Failure::failed(format!("{} ended with {status}, waited for: {what}", process.name)));
            }
        }
        if started.elapsed() >= limit {
            watched.iter().for_each(|process| println!("{}", process.log_tail(LOG_LINES)));
            return Err(Failure::failed(format!("not so after {limit:?}: {seen}")));
        }
        if logged_at.elapsed() >= REPORT_EVERY {
            logged_at = Instant::now();
            println!("  not yet after {:.0} s: {seen}", started.elapsed().as_secs_f64());
        }
        // A probe costs both sides processor time, so a long wait looks less often. That lengthens it by 2 % at most.
        interrupt::pause((started.elapsed() / 50).clamp(PAUSE_MIN, PAUSE_MAX))?;
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);
const LOG_LINES: usize = 30;

/// The longest that a test waits for anything. Only a broken cluster or a very busy machine gets near it.
pub const LIMIT: Duration = Duration::from_secs(180);

#[cfg(test)]
mod tests {
    use {super::*, std::process::Command};

    #[test]
    fn a_failure_says_what_was_waited_for() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let sh = |script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            Process::spawn("sh", command, &folder.path().join("log")).expect("starts")
        };
        let never = || Err::<(), _>("clouds".to_owned());
        let mut sleeper = sh("exec sleep 60");
        let failure = until("the sun", Duration::from_millis(50), &mut [&mut sleeper], never).expect_err("never");
        assert_eq!(failure.to_string(), "not so after 50ms: the sun (clouds)");
        let mut gone = sh("exit 3");
        let failure = until("the sun", Duration::from_secs(10), &mut [&mut sleeper, &mut gone], never);
        let failure = failure.expect_err("one ends").to_string();
        assert!(failure.contains("exit status: 3") && failure.contains("the sun"), "{failure}");
        let mut days = 0..3;
        let third = || days.next().filter(|day| *day == 2).ok_or_else(String::new);
        assert_eq!(until("the third day", Duration::from_secs(10), &mut [], third).expect("it comes"), 2);
    }
}
