//! Provides the clock that times the vote store's retries, and the nonces of its writes. The simulator replaces both.

use {
    rustix::rand::{GetRandomFlags, getrandom},
    std::{
        thread,
        time::{Duration, Instant},
    },
    tandem_fence::{client::RetryClock, records::Nonce},
};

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
