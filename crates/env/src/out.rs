//! Replaces `println!` and `eprintln!` with versions that do not panic on a closed pipe, so that a command such as
//! `validator set-identity KEY | head -1` still finishes. `#[macro_use] extern crate tandem_env` enables them.

use std::{
    fmt::Arguments,
    io::Write,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Prints a line like `std::println!`, but does not panic if standard output is closed.
#[macro_export]
macro_rules! println {
    () => { $crate::out::line(::core::format_args!("")) };
    ($($text:tt)*) => { $crate::out::line(::core::format_args!($($text)*)) };
}

/// Prints a line like `std::eprintln!`, but does not panic if standard error is closed.
#[macro_export]
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::out::error_line(::core::format_args!($($text)*)) };
}

static CLOSED: AtomicBool = AtomicBool::new(false);

/// Writes a line to standard output. After a failure, `is_closed` returns true.
pub fn line(text: Arguments<'_>) {
    if writeln!(std::io::stdout().lock(), "{text}").is_err() {
        CLOSED.store(true, Relaxed);
    }
}

/// Writes a line to standard error and ignores a failure, since the exit status still reports the error.
pub fn error_line(text: Arguments<'_>) {
    let _nobody_reads = writeln!(std::io::stderr().lock(), "{text}");
}

/// Returns whether a write to standard output has failed, so that a command that only prints can stop.
pub fn is_closed() -> bool {
    CLOSED.load(Relaxed)
}
