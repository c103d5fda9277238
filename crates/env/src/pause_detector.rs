//! Detects that the whole process was paused by SIGSTOP, a frozen cgroup or a suspended machine, because a standby may
//! have taken over the validator identity meanwhile. An ordinary thread cannot tell such a pause from its own harmless
//! wait for a disk or a lock, so a dedicated thread does nothing but read the clock.

use {
    crate::MonotonicClock,
    std::{
        io,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        thread,
        time::Duration,
    },
    tandem_types::MonoTime,
};

#[derive(Clone, Default)]
pub struct PauseDetector(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The monotonic time in nanoseconds at which the detector's thread last ran, or 0 if it has not run yet.
    last: AtomicU64,
    /// The time at which the detector's thread last ran before the newest pause of the process, or 0 without a pause.
    paused_at: AtomicU64,
}

/// A caller's marker of the last process pause that it was told about, so that each pause is reported to it once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SeenPause(u64);

impl PauseDetector {
    /// Starts the thread that watches the clock for pauses. It runs until the last clone of the detector is dropped.
    pub fn start(clock: MonotonicClock) -> io::Result<Self> {
        let pulse = Self::default();
        pulse.heartbeat(clock.now());
        let inside = Arc::downgrade(&pulse.0);
        thread::Builder::new().name("pulse".into()).spawn(move || {
            while let Some(inside) = inside.upgrade() {
                Self(inside).heartbeat(clock.now());
                thread::sleep(HEARTBEAT_EVERY);
            }
        })?;
        Ok(pulse)
    }

    /// Records that the process is running at `now`. A gap of over a second since the last call is recorded as a pause.
    pub fn heartbeat(&self, now: MonoTime) {
        let last = self.0.last.load(Ordering::Acquire);
        if last > 0 && now.since(MonoTime(last)) > PAUSE_MIN {
            self.0.paused_at.store(last, Ordering::Release);
        }
        // Store this last, so that a thread that sees the heartbeat also sees the pause.
        self.0.last.store(now.0.max(1), Ordering::Release);
    }

    /// Returns whether the process was paused since the last call with `seen`. The caller may resume before the
    /// detector's thread has recorded the pause, so it also counts as a pause if that thread has not run for a second.
    pub fn slept(&self, now: MonoTime, seen: &mut SeenPause) -> bool {
        let last = self.0.last.load(Ordering::Acquire);
        let stands_still = last > 0 && now.since(MonoTime(last)) > PAUSE_MIN;
        let pause = if stands_still { last } else { self.0.paused_at.load(Ordering::Acquire) };
        let is_new = pause > seen.0;
        *seen = SeenPause(pause.max(seen.0));
        is_new
    }
}

const HEARTBEAT_EVERY: Duration = Duration::from_millis(50);
/// The process counts as paused if the detector's thread does not run for longer than this, even if only from overload.
const PAUSE_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonoTime {
        MonoTime::from_millis(ms)
    }

    #[test]
    fn a_thread_that_waited_has_not_slept() {
        let (pulse, mut seen) = (PauseDetector::default(), SeenPause::default());
        for ms in (100..5_000).step_by(50) {
            pulse.heartbeat(at(ms));
        }
        assert!(!pulse.slept(at(4_960), &mut seen), "five seconds away, but the process ran");
        assert!(!pulse.slept(at(5_900), &mut seen));
    }

    #[test]
    fn a_pause_is_seen_once_whoever_wakes_up_first() {
        for reader_first in [true, false] {
            let (pulse, mut seen, mut other) = (PauseDetector::default(), SeenPause::default(), SeenPause::default());
            for round in 1..4u64 {
                let wakes = round * 10_000;
                pulse.heartbeat(at(wakes - 4_000));
                assert!(!pulse.slept(at(wakes - 3_990), &mut seen));
                if reader_first {
                    assert!(pulse.slept(at(wakes), &mut seen), "round {round}");
                    assert!(!pulse.slept(at(wakes + 1), &mut seen), "once");
                }
                pulse.heartbeat(at(wakes + 2));
                assert_eq!(pulse.slept(at(wakes + 3), &mut seen), !reader_first, "round {round}");
                assert!(!pulse.slept(at(wakes + 4), &mut seen));
                assert!(pulse.slept(at(wakes + 5), &mut other), "everybody has to know");
                pulse.heartbeat(at(wakes + 900));
                pulse.heartbeat(at(wakes + 1_800));
                pulse.heartbeat(at(wakes + 2_700));
                pulse.heartbeat(at(wakes + 3_600));
                pulse.heartbeat(at(wakes + 4_500));
                pulse.heartbeat(at(wakes + 5_400));
            }
        }
    }

    #[test]
    fn without_a_pulse_nobody_sleeps() {
        assert!(!PauseDetector::default().slept(at(1 << 40), &mut SeenPause::default()));
    }
}
