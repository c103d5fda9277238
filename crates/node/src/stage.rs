//! Runs the node's pipeline stages. Each is a thread that works until it is idle, then sleeps until woken or due.

use {
    std::{
        io,
        sync::{
            Arc, Condvar, Mutex, PoisonError,
            atomic::{AtomicBool, Ordering},
        },
        thread::{self, JoinHandle},
        time::Duration,
    },
    tandem_env::{Doorbell, MonotonicClock, exit::Failure},
    tandem_types::MonoTime,
};

/// The result of one step of a stage, which says when to step again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The stage may have more work, and is stepped again at once.
    Busy,
    /// The stage has no work until this deadline, if any, or until another thread wakes it.
    Idle(Option<MonoTime>),
}

/// A thread of the node's pipeline. It feeds channel input to state machines, and performs the I/O they ask for.
pub trait Stage: Send {
    fn step(&mut self, now: MonoTime) -> Result<Progress, Failure>;

    /// Cleans up after the last step when the node stops.
    fn stop(&mut self) {}
}

/// A shared latch through which any thread can ask the node to exit. The first reason wins.
#[derive(Clone, Default)]
pub struct ExitLatch(Arc<Latch>);

#[derive(Default)]
struct Latch {
    stopping: AtomicBool,
    reason: Mutex<Option<Failure>>,
    changed: Condvar,
}

impl ExitLatch {
    /// Asks the node to exit. `reason` is dropped if an earlier one is pending.
    pub fn request(&self, reason: Failure) {
        let mut first = self.0.reason.lock().unwrap_or_else(PoisonError::into_inner);
        if first.is_none() {
            *first = Some(reason);
        }
        self.0.changed.notify_all();
    }

    /// Waits at most `limit` for an exit request, and takes its reason.
    pub fn wait(&self, limit: Duration) -> Option<Failure> {
        let reason = self.0.reason.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut reason, _) = self
            .0
            .changed
            .wait_timeout_while(reason, limit, |reason| reason.is_none())
            .unwrap_or_else(PoisonError::into_inner);
        reason.take()
    }

    /// Tells all stages to stop after their current step.
    pub fn stop_stages(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }

    /// Returns whether `stop_stages` has been called.
    pub fn stopping(&self) -> bool {
        self.0.stopping.load(Ordering::Acquire)
    }
}

pub struct StageThread {
    pub name: &'static str,
    bell: Doorbell,
    thread: JoinHandle<()>,
}

/// The longest time that a stage sleeps, so that it notices a shutdown even if nothing wakes it.
const PARK_MAX: Duration = Duration::from_millis(200);

impl StageThread {
    /// Runs `stage` on a new thread. An error or a panic in the stage makes the node exit.
    pub fn spawn(
        name: &'static str,
        mut stage: Box<dyn Stage>,
        bell: Doorbell,
        clock: MonotonicClock,
        exit: ExitLatch,
    ) -> io::Result<Self> {
        let own_bell = bell.clone();
        let thread = thread::Builder::new().name(name.into()).spawn(move || {
            let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                while !exit.stopping() {
                    let now = clock.now();
                    match stage.step(now) {
                        Ok(Progress::Busy) => {}
                        Ok(Progress::Idle(deadline)) => {
                            let latest = now + PARK_MAX;
                            bell.wait_until(&clock, Some(deadline.map_or(latest, |deadline| deadline.min(latest))));
                        }
                        Err(failure) => {
                            tracing::error!(stage = name, "{failure}");
                            exit.request(failure);
                            return;
                        }
                    }
                }
                stage.stop();
            }));
            if ended.is_err() {
                // The panic hook has logged the location. The node must not run on without the stage.
                exit.request(Failure::failed(format!("the {name} stage panicked; see the log")));
            }
        })?;
        Ok(Self { name, bell: own_bell, thread })
    }

    /// Wakes the stage and waits for its thread. Call `ExitLatch::stop_stages` first.
    pub fn join(self) {
        tracing::debug!(stage = self.name, "ending");
        self.bell.ring();
        // A panic has been reported through the latch already.
        let _ = self.thread.join();
    }
}
