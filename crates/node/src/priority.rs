//! Lowers the scheduling priority of background threads.

/// Sets the niceness of the calling thread only, which Linux allows. A failure is harmless, and is only logged.
pub(crate) fn lower_priority(niceness: i8, who: &str) {
    // SAFETY: the call takes numbers and touches no memory of ours.
    let refused = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, niceness.into()) } != 0;
    if refused {
        tracing::warn!(niceness, "cannot lower the priority of {who}: {}", std::io::Error::last_os_error());
    }
}

/// Returns the calling thread's niceness (proc(5): field 19 of `stat`, the 17th after the name).
#[cfg(test)]
pub(crate) fn niceness() -> i8 {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    stat.rsplit_once(')').unwrap().1.split_whitespace().nth(16).unwrap().parse().unwrap()
}

/// The niceness of background threads, so that replay, voting and block production run first.
pub(crate) const NICENESS: i8 = 10;
