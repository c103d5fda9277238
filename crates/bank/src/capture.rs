//! Captures the writes of each transaction for the gRPC stream, within a memory limit.

use {
    solana_account::{AccountSharedData, ReadableAccount},
    std::sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    tandem_types::Pubkey,
};

/// The bytes of captured account writes that the gRPC stream has not consumed yet. It is unset without a stream.
#[derive(Default)]
pub(crate) struct WriteCapture(OnceLock<Arc<AtomicUsize>>);

/// The accounts that one transaction wrote, for the gRPC stream. They count against its memory limit until dropped.
#[derive(Clone, Debug)]
pub struct CapturedWrites {
    pub accounts: Vec<(Pubkey, AccountSharedData)>,
    _charge: Arc<Charge>,
}

#[derive(Debug)]
struct Charge {
    bytes: usize,
    in_flight: Arc<AtomicUsize>,
}

impl WriteCapture {
    pub(crate) fn turn_on(&self) {
        self.0.get_or_init(Arc::default);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.get().is_some()
    }

    /// Groups a batch's account writes by transaction for the gRPC stream; `ends` has each group's end index. Returns
    /// nothing if the stream's memory limit is exceeded, as when a block writes one large account many times.
    pub(crate) fn take(&self, accounts: Vec<(Pubkey, AccountSharedData)>, ends: &[usize]) -> Vec<CapturedWrites> {
        let Some(in_flight) = self.0.get() else { return Vec::new() };
        let bytes = accounts.iter().map(|(_, account)| WRITE_BYTES + account.data().len()).sum();
        let charge = Arc::new(Charge { bytes, in_flight: in_flight.clone() });
        if in_flight.fetch_add(bytes, Relaxed) + bytes > IN_FLIGHT_BYTES_MAX {
            return Vec::new();
        }
        let (mut accounts, mut taken) = (accounts.into_iter(), 0);
        let of_transaction = |end: &usize| CapturedWrites {
            accounts: accounts.by_ref().take(end - std::mem::replace(&mut taken, *end)).collect(),
            _charge: charge.clone(),
        };
        ends.iter().map(of_transaction).collect()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(self.bytes, Relaxed);
    }
}

const IN_FLIGHT_BYTES_MAX: usize = 256 << 20;
const WRITE_BYTES: usize = 160;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capture_pauses_at_the_limit_until_the_stream_has_taken_the_writes() {
        let (capture, large) = (WriteCapture::default(), AccountSharedData::new(1, 10 << 20, &Pubkey::default()));
        let take = |count| capture.take(vec![(Pubkey::default(), large.clone()); count], &[1, 1, count]);
        assert!(take(3).is_empty());
        capture.turn_on();
        let waiting = take(20);
        assert_eq!(Vec::from_iter(waiting.iter().map(|writes| writes.accounts.len())), [1, 0, 19]);
        assert!(take(6).is_empty() && !take(5).is_empty());
        drop(waiting);
        assert!(!take(25).is_empty());
    }
}
