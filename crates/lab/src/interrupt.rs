//! Makes waits fail after Ctrl-C, SIGTERM or SIGHUP, so that the playground stops its processes and cleans up.

use {
    std::{
        sync::atomic::{AtomicBool, Ordering},
        thread,
        time::{Duration, Instant},
    },
    tandem_env::exit::Failure,
};

static STOP: AtomicBool = AtomicBool::new(false);

/// Installs the handler that notes SIGINT, SIGTERM and SIGHUP.
pub fn catch_signals() {
    extern "C" fn stop(_: libc::c_int) {
        STOP.store(true, Ordering::Relaxed);
    }
    let handler: extern "C" fn(libc::c_int) = stop;
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
        // SAFETY: the handler only stores to an atomic, which is async-signal-safe.
        unsafe { libc::signal(signal, handler as libc::sighandler_t) };
    }
}

/// Returns whether a termination signal has arrived.
pub fn interrupted() -> bool {
    STOP.load(Ordering::Relaxed)
}

/// Fails if a termination signal has arrived.
pub fn check() -> Result<(), Failure> {
    if interrupted() { Err(Failure::failed("interrupted")) } else { Ok(()) }
}

/// Sleeps for `span`. Fails early if a termination signal arrives.
pub fn pause(span: Duration) -> Result<(), Failure> {
    let until = Instant::now() + span;
    loop {
        check()?;
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        thread::sleep(left.min(Duration::from_millis(50)));
    }
}
