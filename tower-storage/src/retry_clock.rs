//! Provides the clock that times the vote store's retries, and the nonces of its writes. The simulator replaces both.

use {
    rustix::rand::{GetRandomFlags, getrandom},
    std::{
        thread,
        time::{Duration, Instant},
    },
    tandem_fence::records::Nonce,
};

pub trait RetryClock: Send {
    /// Returns the monotonic time since an arbitrary start.
    fn now(&mut self) -> Duration;

    fn pause(&mut self, span: Duration);

    /// Returns a random number that no other process draws, not even a clone of this one.
    fn nonce(&mut self) -> Nonce;
}

pub struct SystemRetryClock {
    start: Instant,
}

impl SystemRetryClock {
    /// Creates a clock that counts from now.
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }
}

impl RetryClock for SystemRetryClock {
    fn now(&mut self) -> Duration {
        self.start.elapsed()
    }

    fn pause(&mut self, span: Duration) {
        thread::sleep(span);
    }

    fn nonce(&mut self) -> Nonce {
        // A generator in our memory would be cloned with the process, so this asks the kernel.
        let mut bytes = [0; 8];
        let filled =
            getrandom(&mut bytes[..], GetRandomFlags::empty()).expect("invariant: the kernel has random numbers");
        assert_eq!(filled, bytes.len(), "the kernel gives 8 bytes at once");
        Nonce(u64::from_le_bytes(bytes))
    }
}
