//! Measures the heap memory and limits the CPU time that testing one fuzz input takes.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    ptr,
    sync::{
        Once,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

/// The system's allocator, with a count of the bytes in use.
pub struct CountingAllocator;

static IN_USE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

// SAFETY: Every method passes its arguments to `System` and returns its result unchanged.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: The caller upholds the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: The caller upholds the same contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        count(new_size);
        // SAFETY: The caller upholds the same contract.
        unsafe { System.realloc(block, layout, new_size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: The caller upholds the same contract.
        unsafe { System.dealloc(block, layout) }
    }
}

fn count(bytes: usize) {
    PEAK.fetch_max(IN_USE.fetch_add(bytes, Relaxed).saturating_add(bytes), Relaxed);
}

/// Runs `work`, and returns its result and how far the heap of all threads rose meanwhile.
pub(crate) fn measure_heap<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = IN_USE.load(Relaxed);
    PEAK.store(before, Relaxed);
    (work(), PEAK.load(Relaxed) - before)
}

/// A guard that aborts the process if a fuzz input takes too long. It counts CPU time, so load causes no false alarm.
pub(crate) struct ProcessorDeadline;

impl ProcessorDeadline {
    pub(crate) fn start() -> Self {
        static HANDLER: Once = Once::new();
        // SAFETY: The handler calls only async-signal-safe functions.
        HANDLER.call_once(|| _ = unsafe { libc::signal(libc::SIGPROF, abort as *const () as libc::sighandler_t) });
        set_timer(PROCESSOR_SECONDS_MAX);
        Self
    }
}

impl Drop for ProcessorDeadline {
    fn drop(&mut self) {
        set_timer(0);
    }
}

fn set_timer(seconds: libc::time_t) {
    let time = |tv_sec| libc::timeval { tv_sec, tv_usec: 0 };
    let timer = libc::itimerval { it_interval: time(0), it_value: time(seconds) };
    // SAFETY: The timer is a valid value, and the pointer for the previous one may be null.
    unsafe { libc::syscall(libc::SYS_setitimer, libc::ITIMER_PROF, &timer, ptr::null_mut::<libc::itimerval>()) };
}

extern "C" fn abort(_signal: libc::c_int) {
    let text = "one input took too much processor time\n";
    // SAFETY: The pointer and the length describe `text`.
    unsafe { libc::write(libc::STDERR_FILENO, text.as_ptr().cast(), text.len()) };
    std::process::abort();
}

const PROCESSOR_SECONDS_MAX: libc::time_t = 10;
